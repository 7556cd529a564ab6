//! `quorate.contract.headroom`: how many bytes the state may still grow. A `quorate.contract.budget` is shared in the same way.

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;

use crate::python::Object;

pub struct Headroom(PyBuffer<i64>);

pub type Budget = Headroom;
pub type Flag = Headroom;

impl Headroom {
    pub fn of(array: &Object<'_>) -> PyResult<Self> {
        let buffer = PyBuffer::get(array)?;
        if buffer.readonly() || buffer.item_count() != 1 || !buffer.is_c_contiguous() {
            return Err(PyTypeError::new_err("a headroom or a budget is an array of one number"));
        }
        Ok(Headroom(buffer))
    }

    pub fn left(&self, _py: Python<'_>) -> i64 {
        // SAFETY: the buffer is one aligned, writable number, which is only accessed under Python's lock.
        unsafe { self.0.buf_ptr().cast::<i64>().read() }
    }

    pub fn subtract(&self, py: Python<'_>, growth: i64) {
        self.set(py, self.left(py) - growth);
    }

    pub fn set(&self, _py: Python<'_>, left: i64) {
        // SAFETY: as in `left`.
        unsafe { self.0.buf_ptr().cast::<i64>().write(left) }
    }
}
