//! The first failure of the native extension in a replica's process (`runtime.crashes`).
//!
//! A failure may leave the state half changed, and its exception may never reach the top: a service can catch it, and so
//! can a task that only wanted a report. So it is noted here, and no turn begins or sends anything afterwards.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::OnceLock;

use pyo3::exceptions::{PyException, PyMemoryError, PyRuntimeError};
use pyo3::prelude::*;

static IS_WATCHED: AtomicBool = AtomicBool::new(false);
static FIRST: OnceLock<String> = OnceLock::new();

/// From now on failures are noted, and each panic in any thread is one. This is for a process that runs one replica.
#[pyfunction]
pub fn watch_for_failures() {
    if !IS_WATCHED.swap(true, Ordering::Relaxed) {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            note_failure(panic.to_string());
            print(panic);
        }));
    }
}

/// Notes a failure. Returns the first one, as later ones may only follow from it.
#[pyfunction]
pub fn note_failure(reason: String) -> String {
    if IS_WATCHED.load(Ordering::Relaxed) {
        FIRST.get_or_init(|| reason).clone()
    } else {
        reason
    }
}

#[pyfunction]
pub fn raise_if_failed() -> PyResult<()> {
    FIRST.get().map_or(Ok(()), |reason| Err(PyRuntimeError::new_err(reason.clone())))
}

pub fn has_failed() -> bool {
    FIRST.get().is_some()
}

/// Panics if native commands have raised. The exception would become the result of an operation (GUARD-1), and replicas
/// in Python would have another one. Too little memory is no defect (GUARD-2).
pub fn unless_defect<T>(py: Python<'_>, result: PyResult<T>) -> PyResult<T> {
    match result {
        Err(error) if error.is_instance_of::<PyException>(py) && !error.is_instance_of::<PyMemoryError>(py) => {
            panic!("a native command raised {error}")
        }
        result => result,
    }
}
