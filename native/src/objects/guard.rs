//! The quick part of `quorate.objects.engine.class_values`: whether a call has left the process as it was. Python
//! decides about everything else.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyList, PyString, PyTuple};

/// `class_values.Baseline`.
#[derive(FromPyObject)]
pub struct Baseline {
    views: Py<PyList>,
    seen: Py<PyList>,
    decimal: (Py<PyAny>, Py<PyTuple>, Py<PyTuple>, Py<PyAny>),
    is_complete: bool,
}

pub struct Guard {
    get_context: Py<PyAny>,
    default_context: Py<PyAny>,
    settings: Vec<Py<PyString>>,
}

impl Guard {
    pub fn new(py: Python<'_>) -> PyResult<Self> {
        let module = py.import("quorate.objects.determinism.decimal_context")?;
        Ok(Guard {
            get_context: module.getattr("getcontext")?.unbind(),
            default_context: module.getattr("DefaultContext")?.unbind(),
            settings: module.getattr("SETTINGS")?.extract()?,
        })
    }

    /// Whether the context of `decimal` is still the noted one. If so, the flags of the last call are cleared.
    pub fn resume(&self, py: Python<'_>, baseline: &Baseline) -> PyResult<bool> {
        let context = self.get_context.bind(py).call0()?;
        Ok(context.is(&baseline.decimal.0) && context.call_method0(intern!(py, "clear_flags")).is_ok())
    }

    /// Whether `ClassValues.refuse_changes` would have nothing to do.
    pub fn is_untouched(&self, py: Python<'_>, baseline: &Baseline) -> PyResult<bool> {
        let (context, own, default, _) = &baseline.decimal;
        Ok(baseline.is_complete
            && self.get_context.bind(py).call0()?.is(context)
            && self.has_settings(context.bind(py), own)?
            && self.has_settings(self.default_context.bind(py), default)?
            && shows(baseline.views.bind(py), baseline.seen.bind(py))?)
    }

    fn has_settings(&self, context: &Bound<'_, PyAny>, values: &Py<PyTuple>) -> PyResult<bool> {
        for (name, noted) in self.settings.iter().zip(values.bind(context.py()).iter_borrowed()) {
            let value = context.getattr(name)?;
            if !value.is(noted) && !value.eq(noted)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// `snapshots.Watch.is_untouched`.
fn shows(views: &Bound<'_, PyList>, seen: &Bound<'_, PyList>) -> PyResult<bool> {
    let mut seen = seen.iter();
    for view in views {
        for value in view.try_iter()? {
            let value = value?;
            if !seen.next().is_some_and(|noted| noted.is(&value)) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
