//! `quorate.services.objects.ObjectsService`, for operations that are one call of an ordinary method.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyException;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyModule, PyString, PyTuple};

use crate::python::{field, get, Object};
use crate::state::leaf::Value;
use crate::state::msgpack::{self, Plain, Reader};
use crate::state::shape::Address;
use crate::state::table::Table;
use crate::state::values::{plain_in_python, write_plain};

/// The place of a field of `core.ports.Context`.
const PREFIXES: usize = 4;
/// An answer before the result of its only call: `Returned` in msgpack.
const RETURNED: [u8; 3] = [0x92, 0, 0x91];
/// None in msgpack.
const NONE: u8 = 0xc0;

/// `objects.classes.Plan`.
#[derive(FromPyObject)]
struct Plan {
    cls: Py<PyAny>,
    read: Py<PyAny>,
    size: usize,
    is_plain: bool,
    simple_fields: Option<Vec<(Py<PyString>, Py<PyAny>)>>,
    write: Py<PyAny>,
    function: Py<PyAny>,
    read_arguments: Py<PyAny>,
    simple_arguments: Option<Vec<Py<PyAny>>>,
    write_result: Py<PyAny>,
    refuse_change: Option<Py<PyAny>>,
}

impl Plan {
    /// The fields of an object. None: they are not simple, or another version of the class has written them.
    fn read_simple_fields<'py>(&self, py: Python<'py>, row: &[u8]) -> Option<Bound<'py, PyDict>> {
        let (types, mut reader, fields) = (self.simple_fields.as_ref()?, Reader::new(row), PyDict::new(py));
        for _ in 0..reader.short_map()? {
            let Plain::Text(name) = reader.plain()? else { return None };
            let (name, kind) = types.iter().find(|(known, _)| known.to_str(py).is_ok_and(|known| known == name))?;
            fields.set_item(name, read_simple(py, &mut reader, kind)?).ok()?;
        }
        reader.is_at_end().then_some(fields)
    }

    /// The written fields. None: they are not simple, or not those that the class declares.
    fn write_simple_fields(&self, fields: &Bound<'_, PyDict>) -> Option<Vec<u8>> {
        let types = self.simple_fields.as_ref()?;
        if fields.len() != types.len() || types.len() > msgpack::SHORT_MAP_MAX {
            return None;
        }
        let mut written = Vec::with_capacity(64);
        msgpack::write_short_map(&mut written, types.len());
        for (name, value) in fields.iter() {
            let (_, kind) = types.iter().find(|(known, _)| known.is(&name))?;
            let is_written = value.get_type().is(kind) && write_plain(&name, &mut written);
            if !is_written || !write_plain(&value, &mut written) {
                return None;
            }
        }
        Some(written)
    }

    /// The arguments of a call. None: they are not simple, or not all there.
    fn read_simple_arguments<'py>(&self, py: Python<'py>, written: &[u8]) -> Option<Vec<Object<'py>>> {
        let (types, mut reader) = (self.simple_arguments.as_ref()?, Reader::new(written));
        if reader.array()? != types.len() {
            return None;
        }
        types.iter().map(|kind| read_simple(py, &mut reader, kind)).collect()
    }
}

/// A value of this type. None: there is something else.
fn read_simple<'py>(py: Python<'py>, reader: &mut Reader<'_>, kind: &Py<PyAny>) -> Option<Object<'py>> {
    plain_in_python(py, reader.plain()?).ok().filter(|value| value.get_type().is(kind))
}

type Plans = HashMap<String, HashMap<String, Plan>>;

#[pyclass(frozen, module = "quorate_native")]
pub struct DirectCalls {
    table: Py<Table>,
    /// The sum of the checksums of the rows that were written.
    stored: PyBuffer<u32>,
    host: Py<PyAny>,
    go_on: Py<PyAny>,
    raised: Py<PyAny>,
    /// `object.__new__`, which makes an object without calling the methods of its class.
    new_object: Py<PyAny>,
    surroundings: Py<PyAny>,
    /// The names of the module `objects.surroundings`.
    names: Py<PyDict>,
    /// The surroundings of the last operation.
    last: Mutex<Option<Py<PyAny>>>,
    /// msgspec's functions.
    encode: Py<PyAny>,
    astuple: Py<PyAny>,
    plans: Mutex<Arc<Plans>>,
}

/// `objects.calls.Call`.
struct Call<'data> {
    class: &'data str,
    name: &'data str,
    method: &'data str,
    arguments: &'data [u8],
}

impl<'data> Call<'data> {
    /// The only call of an operation. None: it is something else.
    fn read(operation: &'data [u8]) -> Option<Self> {
        let mut reader = Reader::new(operation);
        if reader.array()? != 1 || reader.array()? != 4 {
            return None;
        }
        let mut text = || match reader.plain() {
            Some(Plain::Text(text)) => Some(text),
            _ => None,
        };
        let (class, name, method) = (text()?, text()?, text()?);
        let arguments = reader.whole()?;
        (reader.is_at_end() && !name.contains('\0')).then_some(Call { class, name, method, arguments })
    }
}

#[pymethods]
impl DirectCalls {
    #[new]
    fn new(table: Py<Table>, host: Py<PyAny>, go_on: Py<PyAny>, raised: Py<PyAny>, py: Python<'_>) -> PyResult<Self> {
        let surroundings: Bound<'_, PyModule> = py.import("quorate.objects.surroundings")?;
        Ok(DirectCalls {
            table,
            stored: PyBuffer::get(get!(host.bind(py), stored_checksums).as_any())?,
            host,
            go_on,
            raised,
            new_object: py.import("builtins")?.getattr("object")?.getattr("__new__")?.unbind(),
            surroundings: surroundings.getattr("Surroundings")?.unbind(),
            names: surroundings.dict().unbind(),
            last: Mutex::default(),
            encode: py.import("quorate.objects.calls")?.getattr("encode_plain")?.unbind(),
            astuple: py.import("msgspec.structs")?.getattr("astuple")?.unbind(),
            plans: Mutex::default(),
        })
    }

    fn learn(&self, plans: Plans) {
        *self.plans.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(plans);
    }

    fn execute<'py>(&self, operation: Object<'py>, context: Object<'py>) -> PyResult<Object<'py>> {
        match self.call_directly(&operation, &context)? {
            Some(answer) => Ok(answer),
            None => self.go_on.bind(operation.py()).call1((operation, context)),
        }
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.host)?;
        if let Ok(last) = self.last.try_lock() {
            visit.call(&*last)?;
        }
        visit.call(&self.go_on)
    }
}

impl DirectCalls {
    /// The answer to an operation. None: nothing has happened, and Python has to execute it.
    fn call_directly<'py>(&self, operation: &Object<'py>, context: &Object<'py>) -> PyResult<Option<Object<'py>>> {
        let py = operation.py();
        let Some(call) = Call::read(operation.cast::<PyBytes>()?.as_bytes()) else { return Ok(None) };
        let plans = Arc::clone(&self.plans.lock().unwrap_or_else(PoisonError::into_inner));
        let Some(plan) = plans.get(call.class).and_then(|methods| methods.get(call.method)) else { return Ok(None) };
        if !field(context, PREFIXES)?.cast::<PyTuple>()?.is_empty() {
            return Ok(None);
        }
        let key = [call.class, "/", call.name].concat();
        let address = self.table.bind(py).borrow().address_of(key.as_bytes());
        let Some(row) = self.row(py, address, key.as_bytes()) else { return Ok(None) };
        let Some((fields, arguments)) = self.prepare(py, plan, &row, call.arguments) else { return Ok(None) };
        let surroundings = self.surroundings_of(context)?;
        let before = self.surround(&surroundings)?;
        let outcome = self.run(plan, &fields, arguments, &row);
        self.surround(&before)?;
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some(surroundings.unbind());
        match outcome {
            Ok((after, answer)) => {
                if let Some(after) = after {
                    self.table.bind(py).borrow_mut().put_bytes(address, key.as_bytes(), &after);
                    self.note_stored(py, key.as_bytes(), &after)?;
                }
                Ok(Some(PyBytes::new(py, &answer).into_any()))
            }
            Err(error) if error.is_instance_of::<PyException>(py) => {
                self.raised.bind(py).call1((error.into_value(py), 0)).map(Some)
            }
            Err(error) => Err(error),
        }
    }

    /// As in `_Rows.write`.
    fn note_stored(&self, py: Python<'_>, key: &[u8], row: &[u8]) -> PyResult<()> {
        let mut checksum = crc32fast::Hasher::new();
        checksum.update(key);
        checksum.update(row);
        let mut stored = [0];
        self.stored.copy_to_slice(py, &mut stored)?;
        self.stored.copy_from_slice(py, &[stored[0].wrapping_add(checksum.finalize())])
    }

    /// The written fields of an object. None: there is no such object.
    fn row(&self, py: Python<'_>, address: Address, key: &[u8]) -> Option<Vec<u8>> {
        match self.table.bind(py).borrow().find_at(address, key)?.value() {
            Value::Written(written) => Reader::new(written).bytes().map(<[u8]>::to_vec),
            Value::Object(_) => None,
        }
    }

    /// The surroundings of an operation. Those of the last one serve again if they are the same: operations that came
    /// together have one context.
    fn surroundings_of<'py>(&self, context: &Object<'py>) -> PyResult<Object<'py>> {
        let py = context.py();
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(last) = last.map(|last| last.into_bound(py)) {
            if get!(last, context).is(context) && get!(last, generator).is_none() {
                return Ok(last);
            }
        }
        self.surroundings.bind(py).call1((context, &self.host))
    }

    /// `surroundings.surround`.
    fn surround<'py>(&self, surroundings: &Object<'py>) -> PyResult<Object<'py>> {
        let (names, present) = (self.names.bind(surroundings.py()), intern!(surroundings.py(), "_present"));
        let before = names.as_any().get_item(present)?;
        names.set_item(present, surroundings)?;
        Ok(before)
    }

    /// The fields of an object, and the arguments of a call behind an object with these fields. None: an older version of
    /// the class has written it, or the arguments are wrong. Python tells what is wrong.
    fn prepare<'py>(
        &self,
        py: Python<'py>,
        plan: &Plan,
        row: &[u8],
        written: &[u8],
    ) -> Option<(Bound<'py, PyDict>, Vec<Object<'py>>)> {
        let fields = match plan.read_simple_fields(py, row) {
            Some(fields) => fields,
            None => plan.read.bind(py).call1((PyBytes::new(py, row),)).ok()?.cast_into().ok()?,
        };
        if fields.len() != plan.size {
            return None;
        }
        let target = self.new_object.bind(py).call1((&plan.cls,)).ok()?;
        // Fill its own dictionary: after `PyObject_GenericSetDict`, Python 3.13 reads the defaults of the class.
        let own = target.getattr(pyo3::intern!(py, "__dict__")).ok()?.cast_into::<PyDict>().ok()?;
        own.update(fields.as_mapping()).ok()?;
        let mut arguments = vec![target];
        match plan.read_simple_arguments(py, written) {
            Some(simple) => arguments.extend(simple),
            None => {
                let read = plan.read_arguments.bind(py).call1((PyBytes::new(py, written),)).ok()?;
                arguments.extend(self.astuple.bind(py).call1((read,)).ok()?.cast_into::<PyTuple>().ok()?.iter());
            }
        }
        Some((own, arguments))
    }

    /// Calls the method. Returns the written fields, if they have changed, and the answer.
    fn run(
        &self,
        plan: &Plan,
        fields: &Bound<'_, PyDict>,
        arguments: Vec<Object<'_>>,
        row: &[u8],
    ) -> PyResult<(Option<Vec<u8>>, Vec<u8>)> {
        let py = fields.py();
        let result = plan.function.bind(py).call1(PyTuple::new(py, arguments)?)?;
        let after = match plan.write_simple_fields(fields) {
            Some(written) => written,
            None => self.write(plan, fields)?.as_bytes().to_vec(),
        };
        let after = Some(after).filter(|after| after != row);
        if let (Some(refuse_change), Some(_)) = (&plan.refuse_change, &after) {
            refuse_change.bind(py).call0()?;
        }
        let mut answer = RETURNED.to_vec();
        if result.is_none() {
            answer.push(NONE);
        } else if !write_plain(&result, &mut answer) {
            answer.extend_from_slice(plan.write_result.bind(py).call1((result,))?.cast::<PyBytes>()?.as_bytes());
        }
        Ok((after, answer))
    }

    /// The written fields of an object.
    fn write<'py>(&self, plan: &Plan, fields: &Bound<'py, PyDict>) -> PyResult<Bound<'py, PyBytes>> {
        let py = fields.py();
        if plan.is_plain {
            if let Ok(written) = self.encode.bind(py).call1((fields,)) {
                if plan.read.bind(py).call1((&written,)).is_ok() {
                    return Ok(written.cast_into()?);
                }
            }
        }
        Ok(plan.write.bind(py).call1((fields,))?.cast_into()?)
    }
}
