//! How the fields, arguments and result of a method are read and written. `int`, `str` and `bytes` are handled here, and
//! other types by the codecs in Python.

use std::sync::atomic::AtomicBool;

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyString};

use crate::python::{try_bytes, Object};
use crate::state::msgpack::{self, Plain, Reader};
use crate::state::values::{plain_in_python, write_plain};

/// None in msgpack.
const NONE: u8 = 0xc0;

/// A name, a type, and the default if that is simple.
type Parameter = (String, Py<PyAny>, Option<Py<PyAny>>);

/// `objects.engine.direct.Plan`.
#[derive(FromPyObject)]
pub struct Plan {
    pub cls: Py<PyAny>,
    pub prefix: String,
    header: Vec<u8>,
    simple_fields: Option<Vec<(Py<PyString>, Py<PyAny>)>>,
    read_fields: Py<PyAny>,
    write_fields: Py<PyAny>,
    pub attach: Option<Py<PyAny>>,
    simple_parameters: Option<Vec<Parameter>>,
    read_arguments: Py<PyAny>,
    pub function: Py<PyAny>,
    write_result: Py<PyAny>,
    pub only_reads: bool,
    pub row_work: i64,
    pub rewrite_work: i64,
    pub byte_work: i64,
    pub charges_net_changes: bool,
    pub repeats_failures: bool,
    #[pyo3(from_py_with = flag)]
    pub is_given_up: AtomicBool,
}

fn flag(value: &Bound<'_, PyAny>) -> PyResult<AtomicBool> {
    value.extract::<bool>().map(AtomicBool::new)
}

impl Plan {
    /// Shows the garbage collector what may lead back to the service.
    pub fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        let codecs = [&self.read_fields, &self.write_fields, &self.read_arguments, &self.write_result];
        codecs.into_iter().chain([&self.cls, &self.function]).chain(&self.attach).try_for_each(|one| visit.call(one))
    }

    /// Puts the fields of a row into an object. None: they are unusual, or another version has written them.
    pub fn read_fields(&self, row: &[u8], into: &Bound<'_, PyDict>) -> Option<()> {
        let (py, written) = (into.py(), row.strip_prefix(self.header.as_slice())?);
        let Some(fields) = &self.simple_fields else {
            return into.update(read_in_python(py, &self.read_fields, written)?.as_mapping()).ok();
        };
        let mut reader = Reader::new(written);
        if reader.short_map()? != fields.len() {
            return None;
        }
        for (name, kind) in fields {
            if reader.plain()? != Plain::Text(name.to_str(py).ok()?) {
                return None;
            }
            into.set_item(name, read_simple(py, &mut reader, kind)?).ok()?;
        }
        reader.is_at_end().then_some(())
    }

    /// The row of an object. None: its fields are unusual, not all there, or not all that it has.
    pub fn write_fields(&self, values: &Bound<'_, PyDict>, entries: Option<&Object<'_>>) -> Option<Vec<u8>> {
        let py = values.py();
        let Some(fields) = &self.simple_fields else {
            let written = self.write_fields.bind(py).call1((values, entries)).ok()?;
            return Some([self.header.as_slice(), written.cast::<PyBytes>().ok()?.as_bytes()].concat());
        };
        if values.len() != fields.len() {
            return None;
        }
        let mut row = Vec::with_capacity(self.header.len() + 64);
        row.extend_from_slice(&self.header);
        msgpack::write_short_map(&mut row, fields.len());
        for (name, kind) in fields {
            let value = values.get_item(name).ok()??;
            if !value.get_type().is(kind) || !write_plain(name.bind(py), &mut row) || !write_plain(&value, &mut row) {
                return None;
            }
        }
        Some(row)
    }

    /// Appends what `function` takes after the object. None: the arguments are unusual, or not all there.
    pub fn read_arguments<'py>(&self, py: Python<'py>, written: &[u8], into: &mut Vec<Object<'py>>) -> Option<()> {
        let Some(parameters) = &self.simple_parameters else {
            into.push(read_in_python(py, &self.read_arguments, written)?.into_any());
            return Some(());
        };
        let mut reader = Reader::new(written);
        let mut left = reader.short_map()?;
        for (name, kind, default) in parameters {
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

    pub fn write_result(&self, result: Object<'_>, into: &mut Vec<u8>) -> PyResult<()> {
        if result.is_none() {
            into.push(NONE);
        } else if !write_plain(&result, into) {
            into.extend_from_slice(self.write_result.bind(result.py()).call1((result,))?.cast::<PyBytes>()?.as_bytes());
        }
        Ok(())
    }
}

/// A value of this type. None: there is something else.
fn read_simple<'py>(py: Python<'py>, reader: &mut Reader<'_>, kind: &Py<PyAny>) -> Option<Object<'py>> {
    plain_in_python(py, reader.plain()?).ok().filter(|value| value.get_type().is(kind))
}

/// Values by name. None: they need `objects.engine.execution`.
fn read_in_python<'py>(py: Python<'py>, read: &Py<PyAny>, written: &[u8]) -> Option<Bound<'py, PyDict>> {
    read.bind(py).call1((try_bytes(py, written).ok()?,)).ok()?.cast_into().ok()
}
