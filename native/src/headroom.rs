//! `quorate.headroom`: how many bytes the state may still grow.

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;

use crate::python::Object;

pub struct Headroom(PyBuffer<i64>);

impl Headroom {
    pub fn of(array: &Object<'_>) -> PyResult<Self> {
        let buffer = PyBuffer::get(array)?;
        if buffer.readonly() || buffer.item_count() != 1 || !buffer.is_c_contiguous() {
            return Err(PyTypeError::new_err("a headroom is an array of one number"));
        }
        Ok(Headroom(buffer))
    }

    pub fn left(&self, _py: Python<'_>) -> i64 {
        // SAFETY: the buffer is one aligned, writable number, which is only accessed under Python's lock.
        unsafe { self.0.buf_ptr().cast::<i64>().read() }
    }

    pub fn subtract(&self, py: Python<'_>, growth: i64) {
        // SAFETY: as in `left`.
        unsafe { self.0.buf_ptr().cast::<i64>().write(self.left(py) - growth) }
    }
}
