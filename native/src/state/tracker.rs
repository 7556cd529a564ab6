//! `quorate.contract.tracking.Tracker`, as a table uses it. It runs no Python code.

use pyo3::prelude::*;
use pyo3::types::PySet;

use crate::headroom::Flag;
use crate::python::{get, Object};

/// `tracking.EVERYTHING`, `tracking.KEY_SET` and `tracking.UNTRACKED`.
pub const EVERYTHING: i64 = -1;
pub const KEY_SET: i64 = -2;
pub const UNTRACKED: i64 = -3;

pub struct Tracker {
    pub python: Py<PyAny>,
    reads: Py<PySet>,
    watched: Py<PySet>,
    changed: Py<PySet>,
    was_written: Flag,
}

impl Tracker {
    pub fn new(py: Python<'_>) -> PyResult<Self> {
        Self::of(&py.import("quorate.contract.tracking")?.getattr("Tracker")?.call0()?)
    }

    pub fn of(tracker: &Object<'_>) -> PyResult<Self> {
        Ok(Tracker {
            python: tracker.clone().unbind(),
            reads: get!(tracker, reads).cast_into()?.unbind(),
            watched: get!(tracker, watched).cast_into()?.unbind(),
            changed: get!(tracker, changed).cast_into()?.unbind(),
            was_written: Flag::of(&get!(tracker, was_written))?,
        })
    }

    pub fn read(&self, dependency: i64) {
        if !self.bind(&self.reads).is_empty() {
            self.add(&self.reads, dependency);
        }
    }

    pub fn read_key(&self, key: &[u8]) {
        if !self.bind(&self.reads).is_empty() {
            self.add(&self.reads, crc32fast::hash(key).into());
        }
    }

    pub fn change(&self, dependency: i64) {
        let watched = self.bind(&self.watched);
        self.was_written.set(watched.py(), 1);
        if !watched.is_empty() && watched.contains(dependency).unwrap_or(true) {
            self.add(&self.changed, dependency);
        }
    }

    pub fn change_key(&self, key: &[u8]) {
        let watched = self.bind(&self.watched);
        self.was_written.set(watched.py(), 1);
        if !watched.is_empty() {
            self.change(crc32fast::hash(key).into());
        }
    }

    /// An error, such as a lack of memory, must not reach a replicated result. It only delays a watch until its renewal.
    fn add(&self, set: &Py<PySet>, dependency: i64) {
        let _ = self.bind(set).add(dependency);
    }

    fn bind<'a>(&'a self, set: &'a Py<PySet>) -> &'a Bound<'a, PySet> {
        // SAFETY: a tracker belongs to a table, which is only borrowed under Python's lock.
        set.bind(unsafe { Python::assume_attached() })
    }
}
