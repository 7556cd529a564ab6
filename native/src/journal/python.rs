//! The journal as Python sees it.

use std::borrow::Cow;
use std::os::fd::RawFd;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::record::Record;
use super::votes::{Extent, Location, Manner};
use super::writer::Journal;

/// `zlib.crc32`, with the processor's instructions for it.
#[pyfunction]
pub fn crc32(data: Cow<'_, [u8]>) -> u32 {
    crc32fast::hash(&data)
}

#[pyclass(frozen)]
pub struct VotesWriter {
    /// For other compiled code.
    pub journal: Journal,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[pymethods]
impl VotesWriter {
    #[new]
    fn new(
        paths: (PathBuf, PathBuf),
        header: Vec<u8>,
        room: u64,
        records: Vec<Vec<u8>>,
        is_synced: bool,
        seconds: (f64, f64),
    ) -> PyResult<Self> {
        let (path, new) = paths;
        let location = Location { path, new, header, room };
        let (quick_sync, retry) = (Duration::from_secs_f64(seconds.0), Duration::from_secs_f64(seconds.1));
        let manner = Manner { is_synced, quick_sync, retry };
        let (journal, thread) = Journal::new(location, manner, read_all(records)?)?;
        Ok(VotesWriter { journal, thread: Mutex::new(Some(thread)) })
    }

    fn fileno(&self) -> RawFd {
        self.journal.descriptor()
    }

    fn commit(&self, py: Python<'_>, records: Vec<Vec<u8>>) -> PyResult<(u64, bool)> {
        let records = read_all(records)?;
        Ok(py.detach(|| self.journal.commit(records)))
    }

    fn news(&self) -> (u64, i32, u64) {
        let news = self.journal.news();
        (news.finished, news.trouble, news.stable)
    }

    fn announce_state(&self) {
        self.journal.announce_state();
    }

    fn state_written(&self) {
        self.journal.state_written();
    }

    fn rewrite(&self) {
        self.journal.rewrite();
    }

    fn extent(&self, py: Python<'_>) -> Option<Extent> {
        py.detach(|| self.journal.extent())
    }

    fn records<'py>(&self, py: Python<'py>) -> Vec<Bound<'py, PyBytes>> {
        let records = py.detach(|| self.journal.records());
        records.iter().map(|record| PyBytes::new(py, record)).collect()
    }

    fn close(&self, py: Python<'_>) {
        py.detach(|| self.end());
    }
}

impl VotesWriter {
    fn end(&self) {
        if let Some(thread) = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take() {
            self.journal.close();
            let _ = thread.join(); // whoever uses the journal is told if it has failed
        }
    }
}

impl Drop for VotesWriter {
    fn drop(&mut self) {
        self.end();
    }
}

fn read_all(records: Vec<Vec<u8>>) -> PyResult<Vec<Record>> {
    let read = |data| Record::read(data).ok_or_else(|| PyValueError::new_err("this is no record"));
    records.into_iter().map(read).collect()
}
