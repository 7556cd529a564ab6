//! `quorate.objects.execution`, for operations that are one call of a simple method (`quorate.objects.direct`).

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyException;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyModule, PyString, PyTuple};

use crate::python::{field, get, set, Object};
use crate::state::leaf::Value;
use crate::state::msgpack::{self, Plain, Reader};
use crate::state::shape::Address;
use crate::state::table::Table;
use crate::state::values::{plain_in_python, write_plain};

/// The places of fields of `core.ports.Context`.
const PREFIXES: usize = 4;
const IS_DISK_FULL: usize = 8;
/// An operation before its only call: an array of two, and the call that says that it has types.
const ONE_CALL: [u8; 8] = [0x92, 0x94, 0xa0, 0xa0, 0xa2, 0x2a, 0x33, 0x90];
/// An answer before the result of its only call: `ReturnedWithTypes` in msgpack.
const RETURNED: [u8; 3] = [0x92, 2, 0x91];
/// None in msgpack.
const NONE: u8 = 0xc0;

/// `objects.direct.Plan`.
#[derive(FromPyObject)]
struct Plan {
    cls: Py<PyAny>,
    prefix: String,
    header: Vec<u8>,
    fields: Vec<(Py<PyString>, Py<PyAny>)>,
    function: Py<PyAny>,
    parameters: Vec<(String, Py<PyAny>, Option<Py<PyAny>>)>,
    write_result: Py<PyAny>,
    only_reads: bool,
    #[pyo3(from_py_with = flag)]
    is_given_up: AtomicBool,
}

fn flag(value: &Bound<'_, PyAny>) -> PyResult<AtomicBool> {
    value.extract::<bool>().map(AtomicBool::new)
}

impl Plan {
    /// Puts the fields of a row into an object. None: they are not simple, or another version has written them.
    fn read_fields(&self, row: &[u8], into: &Bound<'_, PyDict>) -> Option<()> {
        let (py, mut reader) = (into.py(), Reader::new(row.strip_prefix(self.header.as_slice())?));
        if reader.short_map()? != self.fields.len() {
            return None;
        }
        for (name, kind) in &self.fields {
            if reader.plain()? != Plain::Text(name.to_str(py).ok()?) {
                return None;
            }
            into.set_item(name, read_simple(py, &mut reader, kind)?).ok()?;
        }
        reader.is_at_end().then_some(())
    }

    /// The row of an object. None: its fields are not simple, not all there, or not all that it has.
    fn write_fields(&self, fields: &Bound<'_, PyDict>) -> Option<Vec<u8>> {
        if fields.len() != self.fields.len() {
            return None;
        }
        let mut row = Vec::with_capacity(self.header.len() + 64);
        row.extend_from_slice(&self.header);
        msgpack::write_short_map(&mut row, self.fields.len());
        for (name, kind) in &self.fields {
            let value = fields.get_item(name).ok()??;
            if !value.get_type().is(kind)
                || !write_plain(name.bind(fields.py()), &mut row)
                || !write_plain(&value, &mut row)
            {
                return None;
            }
        }
        Some(row)
    }

    /// Appends the arguments of a call. None: they are not simple, not in their order, or not all there.
    fn read_arguments<'py>(&self, py: Python<'py>, written: &[u8], into: &mut Vec<Object<'py>>) -> Option<()> {
        let mut reader = Reader::new(written);
        let mut left = reader.short_map()?;
        for (name, kind, default) in &self.parameters {
            let mut ahead = reader.clone();
            if left > 0 && ahead.plain()? == Plain::Text(name) {
                into.push(read_simple(py, &mut ahead, kind)?);
                (reader, left) = (ahead, left - 1);
            } else {
                into.push(default.as_ref()?.bind(py).clone());
            }
        }
        (left == 0).then_some(())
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
        let mut reader = Reader::new(operation.strip_prefix(&ONE_CALL)?);
        if reader.array()? != 4 {
            return None;
        }
        let mut text = || match reader.plain() {
            Some(Plain::Text(text)) => Some(text),
            _ => None,
        };
        let (class, name, method) = (text()?.rsplit(':').next()?, text()?, text()?);
        let arguments = reader.whole()?;
        (reader.is_at_end() && !name.contains('\0')).then_some(Call { class, name, method, arguments })
    }
}

#[pymethods]
impl DirectCalls {
    #[new]
    fn new(
        table: Py<Table>,
        stored: PyBuffer<u32>,
        host: Py<PyAny>,
        go_on: Py<PyAny>,
        raised: Py<PyAny>,
        py: Python<'_>,
    ) -> PyResult<Self> {
        let surroundings: Bound<'_, PyModule> = py.import("quorate.objects.surroundings")?;
        Ok(DirectCalls {
            table,
            stored,
            host,
            go_on,
            raised,
            new_object: py.import("builtins")?.getattr("object")?.getattr("__new__")?.unbind(),
            surroundings: surroundings.getattr("Surroundings")?.unbind(),
            names: surroundings.dict().unbind(),
            last: Mutex::default(),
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
        visit.call(&self.raised)?;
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
        if plan.is_given_up.load(Ordering::Relaxed)
            || field(context, IS_DISK_FULL)?.is_truthy()?
            || !field(context, PREFIXES)?.cast::<PyTuple>()?.is_empty()
        {
            return Ok(None);
        }
        let key = [plan.prefix.as_str(), call.name].concat();
        let address = self.table.bind(py).borrow().address_of(key.as_bytes());
        let Some(row) = self.row(py, address, key.as_bytes()) else { return Ok(None) };
        let Some((fields, arguments)) = self.prepare(py, plan, &row, call.arguments) else { return Ok(None) };
        let surroundings = self.surroundings_of(context)?;
        let before = self.surround(&surroundings)?;
        let outcome = Self::run(plan, &fields, arguments);
        self.surround(&before)?;
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some(surroundings.unbind());
        if get!(self.host.bind(py), was_needed).is_truthy()? {
            set!(self.host.bind(py), was_needed, false);
            plan.is_given_up.store(true, Ordering::Relaxed);
            return Ok(None);
        }
        match outcome {
            Ok((Some(after), answer)) if after == row => Ok(Some(PyBytes::new(py, &answer).into_any())),
            Ok((Some(after), answer)) if !plan.only_reads && self.table.borrow(py).has_headroom(py, after.len()) => {
                self.table.bind(py).borrow_mut().put_bytes(py, address, key.as_bytes(), &after)?;
                self.note_stored(py, key.as_bytes(), &after)?;
                Ok(Some(PyBytes::new(py, &answer).into_any()))
            }
            Ok(_) => Ok(None),
            Err(error) if error.is_instance_of::<PyException>(py) => {
                self.raised.bind(py).call1((error.into_value(py), context)).map(Some)
            }
            Err(error) => Err(error),
        }
    }

    /// As in `ObjectsService._write`.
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
            if get!(last, context).is(context) {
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
        let target = self.new_object.bind(py).call1((&plan.cls,)).ok()?;
        // Fill its own dictionary: after `PyObject_GenericSetDict`, Python 3.13 reads the defaults of the class.
        let own = target.getattr(intern!(py, "__dict__")).ok()?.cast_into::<PyDict>().ok()?;
        plan.read_fields(row, &own)?;
        let mut arguments = vec![target];
        plan.read_arguments(py, written, &mut arguments)?;
        Some((own, arguments))
    }

    /// Calls the method. Returns the row, if the fields are still simple, and the answer.
    fn run(
        plan: &Plan,
        fields: &Bound<'_, PyDict>,
        arguments: Vec<Object<'_>>,
    ) -> PyResult<(Option<Vec<u8>>, Vec<u8>)> {
        let py = fields.py();
        let result = plan.function.bind(py).call1(PyTuple::new(py, arguments)?)?;
        let mut answer = RETURNED.to_vec();
        if result.is_none() {
            answer.push(NONE);
        } else if !write_plain(&result, &mut answer) {
            answer.extend_from_slice(plan.write_result.bind(py).call1((result,))?.cast::<PyBytes>()?.as_bytes());
        }
        Ok((plan.write_fields(fields), answer))
    }
}
