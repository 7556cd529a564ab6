//! `quorate.runtime.logged_service.OperationRunner`: runs an operation, and notes it before.

use std::sync::{Mutex, PoisonError};

use pyo3::buffer::PyBuffer;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};

use crate::call_log::{self, CallLog};
use crate::python::{field, Object};

#[pyclass(frozen, module = "quorate_native")]
pub struct OperationRunner {
    /// The service's method `execute`.
    execute: Py<PyAny>,
    /// Where the operation is noted, in case that the process dies of it.
    words: Option<PyBuffer<u8>>,
    on_trouble: Py<PyAny>,
    calls: Option<Py<CallLog>>,
    /// The operation that is being executed, and its context. Another thread reads it. Both threads hold Python's lock
    /// before they take this one, and never let it go in between.
    present: Mutex<Option<Py<PyTuple>>>,
}

#[pymethods]
impl OperationRunner {
    #[new]
    #[pyo3(signature = (execute, words, on_trouble, calls=None))]
    fn new(execute: Py<PyAny>, words: Option<PyBuffer<u8>>, on_trouble: Py<PyAny>, calls: Option<Py<CallLog>>) -> Self {
        OperationRunner { execute, words, on_trouble, calls, present: Mutex::new(None) }
    }

    fn execute<'py>(&self, operation: Object<'py>, context: Object<'py>) -> PyResult<Object<'py>> {
        let py = operation.py();
        let client = field(&context, 0)?.cast_into::<PyBytes>()?;
        let bytes = operation.cast::<PyBytes>()?.as_bytes();
        self.note(py, client.as_bytes(), bytes)?;
        call_log::add(&self.calls, call_log::OPERATION, b"", bytes);
        let call = PyTuple::new(py, [&operation, &context])?;
        self.set_present(Some(call.clone().unbind()));
        let result = self.execute.bind(py).call1(call);
        self.set_present(None);
        match result {
            Ok(result) if result.is_exact_instance_of::<PyBytes>() => {
                call_log::add(&self.calls, call_log::RESULT, b"", result.cast::<PyBytes>()?.as_bytes());
                Ok(result)
            }
            Ok(result) => {
                self.on_trouble.bind(py).call1((&result, operation, context))?;
                Ok(result)
            }
            Err(error) => {
                let error = error.into_value(py);
                self.on_trouble.bind(py).call1((&error, operation, context))?;
                Err(PyErr::from_value(error.into_bound(py).into_any()))
            }
        }
    }

    #[getter]
    fn present(&self, py: Python<'_>) -> Option<Py<PyTuple>> {
        let present = self.present.lock().unwrap_or_else(PoisonError::into_inner);
        present.as_ref().map(|call| call.clone_ref(py))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.execute)?;
        visit.call(&self.on_trouble)
    }
}

impl OperationRunner {
    /// An operation is about to be executed.
    pub fn note(&self, py: Python<'_>, client: &[u8], operation: &[u8]) -> PyResult<()> {
        self.words.as_ref().map_or(Ok(()), |words| words.copy_from_slice(py, &words_of(client, operation)))
    }

    fn set_present(&self, call: Option<Py<PyTuple>>) {
        let mut present = self.present.lock().unwrap_or_else(PoisonError::into_inner);
        let before = std::mem::replace(&mut *present, call);
        drop(present);
        drop(before); // whatever that does, it does without the lock
    }
}

/// The client, the length of the operation, and its first bytes, as `attempts.Executing.operation` notes them.
fn words_of(client: &[u8], operation: &[u8]) -> [u8; 256] {
    const LENGTH: usize = 32;
    const OPERATION: usize = LENGTH + 4;
    let mut words = [0; 256];
    let (client, first) = (&client[..client.len().min(LENGTH)], &operation[..operation.len().min(256 - OPERATION)]);
    words[..client.len()].copy_from_slice(client);
    words[LENGTH..OPERATION].copy_from_slice(&(operation.len() as u32).to_le_bytes());
    words[OPERATION..OPERATION + first.len()].copy_from_slice(first);
    words
}
