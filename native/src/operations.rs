//! The operations of a client that wait to be sent, with their callers: `client.operation_queue`.

use std::collections::VecDeque;

use pyo3::exceptions::PyIndexError;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};

use crate::clocks;
use crate::python::{field, Object};
use crate::traffic::Answer;

/// `client.request_sizes.OPERATION_HEADER_BYTES`.
const HEADER_BYTES: usize = 5;
const MICROSECONDS: f64 = 1e6;
/// Longer time limits, and those that are no numbers, are left to Python.
const TIMEOUT_SECONDS_MAX: f64 = 1e9;

/// `client.waiting.Waiting`.
struct Waiting {
    operation: Py<PyBytes>,
    receiver: Py<PyAny>,
    deadline: Option<i64>,
}

impl Waiting {
    /// Whether its caller does not wait any more.
    fn is_done(&self, py: Python<'_>) -> PyResult<bool> {
        let receiver = self.receiver.bind(py);
        match receiver.cast_exact::<Answer>() {
            Ok(answer) => Ok(answer.get().done()),
            Err(_) => receiver.call_method0(intern!(py, "done"))?.is_truthy(),
        }
    }

    fn tell(&self, result: &Object<'_>) -> PyResult<()> {
        let receiver = self.receiver.bind(result.py());
        match receiver.cast_exact::<Answer>() {
            Ok(answer) => answer.get().set_result(result.py(), result.cast()?),
            Err(_) => receiver.call_method1(intern!(result.py(), "set_result"), (result,)).map(|_| ()),
        }
    }

    fn size(&self, py: Python<'_>) -> usize {
        self.operation.as_bytes(py).len() + HEADER_BYTES
    }

    fn in_python<'py>(&self, py: Python<'py>, make: &Py<PyAny>) -> PyResult<Object<'py>> {
        make.bind(py).call1((&self.operation, &self.receiver, self.deadline))
    }

    fn visit(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.receiver)
    }
}

#[pyclass]
pub struct OperationQueue {
    /// The most operations and bytes of a message, and of the queue.
    #[pyo3(get)]
    limits: (usize, usize, usize, usize),
    /// `client.waiting.Waiting`.
    make: Py<PyAny>,
    waiting: VecDeque<Waiting>,
    #[pyo3(get)]
    bytes: usize,
    is_open: bool,
    /// The time of no operation that `put` takes is up before this. None: it takes none with a time limit.
    expiry: Option<i64>,
}

#[pymethods]
impl OperationQueue {
    #[new]
    fn new(py: Python<'_>, limits: (usize, usize, usize, usize)) -> PyResult<Self> {
        let make = py.import("quorate.client.waiting")?.getattr("Waiting")?.unbind();
        Ok(OperationQueue { limits, make, waiting: VecDeque::new(), bytes: 0, is_open: false, expiry: None })
    }

    fn open(&mut self, expiry: Option<i64>) {
        (self.is_open, self.expiry) = (true, expiry);
    }

    fn shut(&mut self) {
        self.is_open = false;
    }

    fn put(&mut self, operation: &Object<'_>, receiver: Py<PyAny>, timeout: Option<f64>) -> bool {
        let Ok(operation) = operation.cast_exact::<PyBytes>() else { return false };
        let deadline = match (timeout, self.expiry) {
            (None, _) => None,
            (Some(timeout), Some(expiry)) if timeout < TIMEOUT_SECONDS_MAX => {
                let deadline = clocks::monotonic() + (timeout * MICROSECONDS) as i64;
                if deadline < expiry {
                    return false;
                }
                Some(deadline)
            }
            _ => return false,
        };
        if !self.is_open || !self.has_room(operation.as_bytes().len()) {
            return false;
        }
        self.add(Waiting { operation: operation.clone().unbind(), receiver, deadline }, operation.py());
        true
    }

    fn has_room(&self, size: usize) -> bool {
        let (_, message_bytes_max, waiting_max, waiting_bytes_max) = self.limits;
        let size = size + HEADER_BYTES;
        let is_small = size <= message_bytes_max && self.bytes + size <= waiting_bytes_max;
        is_small && self.waiting.len() < waiting_max
    }

    fn append(&mut self, waiting: &Object<'_>) -> PyResult<()> {
        let operation = field(waiting, 0)?.cast_into::<PyBytes>()?.unbind();
        let (receiver, deadline) = (field(waiting, 1)?.unbind(), field(waiting, 2)?.extract()?);
        self.add(Waiting { operation, receiver, deadline }, waiting.py());
        Ok(())
    }

    #[pyo3(signature = (limit = None))]
    fn take(&mut self, py: Python<'_>, limit: Option<usize>) -> PyResult<Carried> {
        let (operations_max, mut room, ..) = self.limits;
        let operations_max = operations_max.min(limit.unwrap_or(usize::MAX));
        let mut taken = Vec::with_capacity(self.waiting.len().min(operations_max));
        while taken.len() < operations_max {
            let Some(size) = self.waiting.front().map(|first| first.size(py)).filter(|size| *size <= room) else {
                break;
            };
            let Some(first) = self.waiting.pop_front() else { break };
            self.bytes -= size;
            if !first.is_done(py)? {
                taken.push(first);
                room -= size;
            }
        }
        Ok(Carried { waiting: taken, make: self.make.clone_ref(py) })
    }

    fn drop_done(&mut self, py: Python<'_>) -> PyResult<()> {
        for waiting in std::mem::take(&mut self.waiting) {
            self.bytes -= waiting.size(py);
            if !waiting.is_done(py)? {
                self.add(waiting, py);
            }
        }
        Ok(())
    }

    fn clear(&mut self) {
        (self.waiting, self.bytes) = (VecDeque::new(), 0);
    }

    fn __len__(&self) -> usize {
        self.waiting.len()
    }

    fn __getitem__<'py>(&self, py: Python<'py>, place: usize) -> PyResult<Object<'py>> {
        self.waiting.get(place).ok_or_else(|| PyIndexError::new_err(place))?.in_python(py, &self.make)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.waiting.iter().try_for_each(|waiting| waiting.visit(&visit))
    }
}

impl OperationQueue {
    fn add(&mut self, waiting: Waiting, py: Python<'_>) {
        self.bytes += waiting.size(py);
        self.waiting.push_back(waiting);
    }
}

/// The operations that one message carries, and their callers: a sequence of `client.waiting.Waiting`.
#[pyclass(frozen)]
pub struct Carried {
    waiting: Vec<Waiting>,
    make: Py<PyAny>,
}

#[pymethods]
impl Carried {
    fn __len__(&self) -> usize {
        self.waiting.len()
    }

    fn __getitem__<'py>(&self, py: Python<'py>, place: usize) -> PyResult<Object<'py>> {
        self.waiting.get(place).ok_or_else(|| PyIndexError::new_err(place))?.in_python(py, &self.make)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.waiting.iter().try_for_each(|waiting| waiting.visit(&visit))
    }
}

impl Carried {
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    pub fn operations<'a>(&'a self, py: Python<'a>) -> impl Iterator<Item = &'a [u8]> {
        self.waiting.iter().map(move |waiting| waiting.operation.as_bytes(py))
    }

    /// Gives the callers their results, unless they do not wait any more.
    pub fn tell(&self, results: &Bound<'_, PyTuple>) -> PyResult<()> {
        let py = results.py();
        for (waiting, result) in self.waiting.iter().zip(results) {
            if !waiting.is_done(py)? {
                waiting.tell(&result)?;
            }
        }
        Ok(())
    }
}
