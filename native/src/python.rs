//! Working with Python objects by the names of their attributes.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyTuple};

pub type Object<'py> = Bound<'py, PyAny>;

/// An attribute.
macro_rules! get {
    ($object:expr, $name:ident) => {
        $object.getattr(pyo3::intern!($object.py(), stringify!($name)))?
    };
}

/// An attribute that is a whole number.
macro_rules! number {
    ($object:expr, $name:ident) => {
        get!($object, $name).extract::<i64>()?
    };
}

/// An attribute that is a dictionary.
macro_rules! dict {
    ($object:expr, $name:ident) => {
        get!($object, $name).cast_into::<pyo3::types::PyDict>()?
    };
}

macro_rules! set {
    ($object:expr, $name:ident, $value:expr) => {
        $object.setattr(pyo3::intern!($object.py(), stringify!($name)), $value)?
    };
}

/// Calls a method.
macro_rules! call {
    ($object:expr, $name:ident $(, $argument:expr)*) => {
        $object.call_method1(pyo3::intern!($object.py(), stringify!($name)), ($($argument,)*))?
    };
}

pub(crate) use {call, dict, get, number, set};

/// A field of a NamedTuple, by its place.
pub fn field<'py>(tuple: &Object<'py>, place: usize) -> PyResult<Object<'py>> {
    // SAFETY is PyO3's: `cast` has checked that it is a tuple.
    tuple.cast::<PyTuple>()?.get_item(place)
}

/// A copy of data of any size. Where `PyBytes::new` would panic, this raises `MemoryError` (GUARD-2).
pub fn try_bytes<'py>(py: Python<'py>, data: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    PyBytes::new_with(py, data.len(), |into| {
        into.copy_from_slice(data);
        Ok(())
    })
}

/// `dict.setdefault(key, {})`.
pub fn nested<'py>(dict: &Bound<'py, PyDict>, key: &Object<'py>) -> PyResult<Bound<'py, PyDict>> {
    if let Some(present) = dict.get_item(key)? {
        return Ok(present.cast_into()?);
    }
    let fresh = PyDict::new(dict.py());
    dict.set_item(key, &fresh)?;
    Ok(fresh)
}

/// `next(iter(dict))` and its value; None if the dictionary is empty.
pub fn first<'py>(dict: &Bound<'py, PyDict>) -> Option<(Object<'py>, Object<'py>)> {
    dict.iter().next()
}

pub fn broken_invariant(py: Python<'_>, message: String) -> PyErr {
    error(py, "quorate.errors", "InvariantViolation", message)
}

/// An exception of a Python module.
pub fn error(py: Python<'_>, module: &str, name: &str, message: String) -> PyErr {
    match py.import(module).and_then(|errors| errors.getattr(name)?.call1((message,))) {
        Ok(error) => PyErr::from_value(error),
        Err(error) => error,
    }
}
