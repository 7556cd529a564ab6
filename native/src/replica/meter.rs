//! `core.meter`: the time that the service works for each client. The accounts are Python's.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};

use crate::clocks;
use crate::python::{get, Object};
use crate::wire::Digest;

/// `meter.REQUEST` and `meter.READ`.
pub enum Kind {
    Request = 0,
    Read = 1,
}

pub struct Meter(Py<PyAny>);

impl Meter {
    pub fn of(meter: Object<'_>) -> Self {
        Meter(meter.unbind())
    }

    /// Whether `Meter.clock` is set.
    pub fn is_on(&self, py: Python<'_>) -> bool {
        self.0.getattr(py, pyo3::intern!(py, "clock")).is_ok_and(|clock| !clock.is_none(py))
    }

    /// `Meter.charge`.
    pub fn charge(
        &self,
        py: Python<'_>,
        client: &Digest,
        kind: Kind,
        number: u64,
        operations: usize,
        began: i64,
    ) -> PyResult<()> {
        let meter = self.0.bind(py);
        if get!(meter, clock).is_none() {
            return Ok(());
        }
        let charge = (PyBytes::new(py, client), kind as u8, number, operations, clocks::monotonic() - began);
        get!(meter, charges).cast::<PyList>()?.append(charge)
    }

    /// `Meter.throttled`; None: nobody is.
    pub fn throttled<'py>(&self, py: Python<'py>) -> PyResult<Option<Object<'py>>> {
        let throttled = get!(self.0.bind(py), throttled);
        Ok(throttled.is_truthy()?.then_some(throttled))
    }
}
