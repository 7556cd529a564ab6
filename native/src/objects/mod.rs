//! `quorate.objects.engine.execution`, for one call of an existing object (`quorate.objects.engine.direct`).

mod entries;
mod guard;
mod outcomes;
mod plan;

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyException;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyFrozenSet, PyTuple};

use self::entries::Changes;
use self::guard::{Baseline, Guard};
use self::outcomes::{Attempt, Keyed};
use self::plan::Plan;
use crate::call_log::checksum_of;
use crate::headroom::Budget;
use crate::python::{get, try_bytes, Object};
use crate::state::leaf::Value;
use crate::state::msgpack::{Plain, Reader};
use crate::state::shape::Address;
use crate::state::table::Table;

/// An operation before its only call: an array of two, and the call that says that it has types.
const ONE_CALL: [u8; 8] = [0x92, 0x94, 0xa0, 0xa0, 0xa2, 0x2a, 0x33, 0x90];
/// An answer before the result of its only call: `ReturnedWithTypes` in msgpack.
const RETURNED: [u8; 3] = [0x92, 2, 0x91];

type Plans = HashMap<String, HashMap<String, Plan>>;

/// `objects.values.converters.have_types_in_python`.
#[pyfunction]
pub fn have_types(values: Object<'_>, types: Bound<'_, PyFrozenSet>) -> PyResult<bool> {
    let mut accepted = std::ptr::null_mut(); // `types` keeps it alive
    for value in values.try_iter()? {
        let value = value?;
        if value.get_type_ptr() != accepted {
            if !types.contains(value.get_type())? {
                return Ok(false);
            }
            accepted = value.get_type_ptr();
        }
    }
    Ok(true)
}

/// Returns a row if the table holds it as encoded bytes.
fn bytes_at<'table>(table: &'table Table, address: Address, key: &[u8]) -> Option<&'table [u8]> {
    match table.find_at(address, key)?.value() {
        Value::Written(written) => Reader::new(written).bytes(),
        Value::Object(_) => None,
    }
}

/// `objects.engine.direct.Request`.
#[derive(FromPyObject)]
struct Request {
    context: Py<PyAny>,
    call_context: Py<PyAny>,
    host: Py<PyAny>,
    prefixes: Vec<Vec<u8>>,
    reply_bytes_max: usize,
    baseline: Baseline,
    refuse_changes: Py<PyAny>,
}

/// An object that is ready for a call.
struct Prepared<'py> {
    /// The object comes first.
    arguments: Bound<'py, PyTuple>,
    fields: Bound<'py, PyDict>,
    /// `objects.engine.direct.Entries`, if it has containers.
    entries: Option<Object<'py>>,
}

/// What a call has come to.
struct Outcome {
    answer: Vec<u8>,
    /// None: the method has raised an exception.
    row: Option<Vec<u8>>,
    /// Whether the baseline of the request still holds.
    is_untouched: bool,
}

#[pyclass(frozen, module = "quorate_native")]
pub struct DirectCalls {
    table: Py<Table>,
    /// The sum of the checksums of the rows that were written.
    stored: PyBuffer<u32>,
    budget: Budget,
    begin: Py<PyAny>,
    slow_path: Py<PyAny>,
    raised: Py<PyAny>,
    /// `object.__new__`, which makes an object without calling the methods of its class.
    new_object: Py<PyAny>,
    /// The names of the module `objects.call_context`.
    names: Py<PyDict>,
    guard: Guard,
    /// That of the last operation, if it was direct and left the process untouched.
    request: Mutex<Option<Request>>,
    plans: Mutex<Arc<Plans>>,
}

/// `objects.wire.calls.Call`.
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
        budget: Object<'_>,
        begin: Py<PyAny>,
        slow_path: Py<PyAny>,
        raised: Py<PyAny>,
    ) -> PyResult<Self> {
        let py = budget.py();
        Ok(DirectCalls {
            table,
            stored,
            budget: Budget::of(&budget)?,
            begin,
            slow_path,
            raised,
            new_object: py.import("builtins")?.getattr("object")?.getattr("__new__")?.unbind(),
            names: py.import("quorate.objects.call_context")?.dict().unbind(),
            guard: Guard::new(py)?,
            request: Mutex::default(),
            plans: Mutex::default(),
        })
    }

    fn learn(&self, plans: Plans) {
        self.replace_request(None);
        *self.plans.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(plans);
    }

    fn execute<'py>(&self, operation: Object<'py>, context: Object<'py>) -> PyResult<Object<'py>> {
        match self.call_directly(&operation, &context)? {
            Some(answer) => Ok(answer),
            None => self.slow_path.bind(operation.py()).call1((operation, context)),
        }
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        if let Ok(Some(request)) = self.request.try_lock().as_deref() {
            visit.call(&request.call_context)?;
            visit.call(&request.host)?;
            visit.call(&request.refuse_changes)?;
        }
        if let Ok(plans) = self.plans.try_lock() {
            plans.values().flat_map(HashMap::values).try_for_each(|plan| plan.traverse(&visit))?;
        }
        visit.call(&self.begin)?;
        visit.call(&self.raised)?;
        visit.call(&self.slow_path)
    }
}

impl DirectCalls {
    /// The answer to an operation. None: nothing has happened, and Python has to execute it.
    fn call_directly<'py>(&self, operation: &Object<'py>, context: &Object<'py>) -> PyResult<Option<Object<'py>>> {
        let (py, last) = (operation.py(), self.replace_request(None));
        let operation = operation.cast::<PyBytes>()?.as_bytes();
        let keyed = Keyed::read(operation);
        let Some(call) = Call::read(keyed.as_ref().map_or(operation, |keyed| keyed.operation)) else { return Ok(None) };
        let plans = Arc::clone(&self.plans.lock().unwrap_or_else(PoisonError::into_inner));
        let plan = plans.get(call.class).and_then(|methods| methods.get(call.method));
        let Some(plan) = plan.filter(|plan| !plan.is_given_up.load(Ordering::Relaxed)) else { return Ok(None) };
        let Some(request) = self.request_of(context, last)? else { return Ok(None) };
        let key = [plan.prefix.as_bytes(), call.name.as_bytes()].concat();
        if !request.prefixes.is_empty() && !request.prefixes.iter().any(|prefix| key.starts_with(prefix)) {
            return Ok(None);
        }
        let table = self.table.bind(py);
        let address = table.borrow().address_of(&key);
        let Some(before) = bytes_at(&table.borrow(), address, &key).map(<[u8]>::to_vec) else { return Ok(None) };
        let attempt = keyed.as_ref().map_or(Ok(None), |keyed| Attempt::begin(keyed, request.host.bind(py), table))?;
        if keyed.is_some() && attempt.is_none() {
            return Ok(None);
        }

        let outer = self.set_call_context(request.call_context.bind(py))?;
        let prepared = self.prepare(py, plan, &key, &before, &call);
        let outcome = prepared.as_ref().map(|prepared| self.run(plan, &request, prepared));
        if prepared.is_none() {
            // Undo what a validator has done to the process. Python runs it again, and reports that.
            let _ = request.refuse_changes.call0(py);
        }
        self.set_call_context(&outer)?;
        if get!(request.host.bind(py), was_needed).is_truthy()? {
            plan.is_given_up.store(true, Ordering::Relaxed);
            return Ok(None);
        }
        let Some((prepared, outcome)) = prepared.zip(outcome) else { return Ok(None) };

        // The charges are those of `Execution.work`.
        let changes = prepared.entries.as_ref().map(|entries| Changes::of(entries, table, plan.charges_net_changes));
        let changes = changes.transpose()?.unwrap_or_default();
        let rows = 1 + changes.charged + usize::from(keyed.is_some());
        let work = plan.row_work * rows as i64 + plan.byte_work * before.len() as i64;
        let outcome = outcome.inspect_err(|_| self.budget.subtract(py, work))?;
        let Some(outcome) = outcome.filter(|one| one.answer.len() <= request.reply_bytes_max) else { return Ok(None) };
        if let Some(row) = &outcome.row {
            let is_changed = *row != before;
            if is_changed || changes.charged > 0 {
                if plan.only_reads || !table.borrow().has_headroom(py, row.len() + changes.size) {
                    return Ok(None);
                }
                let mut checksums = changes.commit(table)?;
                if is_changed {
                    table.borrow_mut().put_bytes(py, address, &key, row)?;
                    checksums = checksums.wrapping_add(checksum_of(&key, row));
                }
                self.note_stored(py, checksums)?;
            }
        }
        if let Some(attempt) = attempt {
            self.note_stored(py, attempt.record(table, &outcome.answer)?)?;
        }
        let store_work = outcome.row.map_or(0, |row| if row == before { plan.rewrite_work } else { plan.row_work });
        self.budget.subtract(py, work + store_work);
        self.replace_request(outcome.is_untouched.then_some(request));
        Ok(Some(try_bytes(py, &outcome.answer)?.into_any()))
    }

    /// The caller drops the old one, as that may run Python code.
    fn replace_request(&self, request: Option<Request>) -> Option<Request> {
        std::mem::replace(&mut self.request.lock().unwrap_or_else(PoisonError::into_inner), request)
    }

    /// Operations that came together have one context, and share a request. None: no call may be direct.
    fn request_of(&self, context: &Object<'_>, last: Option<Request>) -> PyResult<Option<Request>> {
        let py = context.py();
        match last {
            Some(last) if last.context.is(context) && self.guard.resume(py, &last.baseline)? => Ok(Some(last)),
            _ => self.begin.bind(py).call1((context,))?.extract(),
        }
    }

    /// As in `ObjectsService._write`.
    fn note_stored(&self, py: Python<'_>, checksums: u32) -> PyResult<()> {
        let mut stored = [0];
        self.stored.copy_to_slice(py, &mut stored)?;
        self.stored.copy_from_slice(py, &[stored[0].wrapping_add(checksums)])
    }

    /// `call_context.set_call_context`.
    fn set_call_context<'py>(&self, call_context: &Object<'py>) -> PyResult<Object<'py>> {
        let (names, present) = (self.names.bind(call_context.py()), intern!(call_context.py(), "_present"));
        let before = names.as_any().get_item(present)?;
        names.set_item(present, call_context)?;
        Ok(before)
    }

    /// None: an older version of the class has written the row, or the arguments are unusual.
    fn prepare<'py>(&self, py: Python<'py>, plan: &Plan, key: &[u8], row: &[u8], call: &Call) -> Option<Prepared<'py>> {
        let target = self.new_object.bind(py).call1((&plan.cls,)).ok()?;
        // Fill its own dictionary: after `PyObject_GenericSetDict`, Python 3.13 reads the defaults of the class.
        let fields = target.getattr(intern!(py, "__dict__")).ok()?.cast_into::<PyDict>().ok()?;
        plan.read_fields(row, &fields)?;
        let mut arguments = vec![target];
        plan.read_arguments(py, call.arguments, &mut arguments)?;
        let attach = |attach: &Py<PyAny>| attach.bind(py).call1((&self.table, PyBytes::new(py, key), &fields));
        let entries = plan.attach.as_ref().map(attach).transpose().ok()?;
        Some(Prepared { arguments: PyTuple::new(py, arguments).ok()?, fields, entries })
    }

    /// Calls the method. None: Python has to call it again, and tell what is wrong.
    fn run(&self, plan: &Plan, request: &Request, prepared: &Prepared<'_>) -> PyResult<Option<Outcome>> {
        let (py, mut answer) = (prepared.fields.py(), RETURNED.to_vec());
        let row = (plan.function.bind(py).call1(&prepared.arguments))
            .and_then(|result| plan.write_result(result, &mut answer))
            .map(|()| plan.write_fields(&prepared.fields, prepared.entries.as_ref()));
        let is_untouched = self.guard.is_untouched(py, &request.baseline)?;
        if !is_untouched && request.refuse_changes.call0(py).is_err() {
            return Ok(None);
        }
        match row {
            Ok(row) => Ok(row.is_some().then_some(Outcome { answer, row, is_untouched })),
            Err(error) if !error.is_instance_of::<PyException>(py) => Err(error),
            Err(_) if plan.repeats_failures => Ok(None),
            Err(error) => {
                // The methods of an exception are the user's code too, and run after the guard.
                let answer = self.raised.bind(py).call1((error.into_value(py), &request.context))?;
                let answer = answer.cast::<PyBytes>().ok().map(|answer| answer.as_bytes().to_vec());
                Ok(answer.map(|answer| Outcome { answer, row: None, is_untouched: false }))
            }
        }
    }
}
