//! `core.replay`: the notes by which the next process checks its replay (DISK-7). They are only written here. A batch
//! that an earlier process has noted is left to Python, which compares.

use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;

use super::state::ExecutedRequest;
use crate::call_log::CallLog;
use crate::failure::has_failed;
use crate::python::{get, Object};
use crate::wire::Digest;

/// The layout of a note.
const SEED_AT: usize = 8;
const CHECKSUM_AT: usize = 24;
const SEAL_AT: usize = 28;
const NOTE_BYTES: usize = 32;
const NOTHING_STORED: u32 = 1;

#[derive(Default)]
pub struct Replay {
    ring: Option<PyBuffer<u8>>,
    /// The service's sum of its writes.
    stored: Option<PyBuffer<u32>>,
    /// The highest sequence number that an earlier process noted.
    pub until: u64,
    calls: Option<Py<CallLog>>,
}

impl Replay {
    pub fn read(core: &Object<'_>) -> PyResult<Self> {
        let replay = get!(core, replay);
        let ring = get!(replay, ring);
        let ring = if ring.is_none() { None } else { Some(PyBuffer::get(&ring)?) };
        let stored = get!(replay, stored);
        let stored = if stored.is_none() { None } else { Some(PyBuffer::get(&stored)?) };
        Ok(Replay { ring, stored, until: get!(replay, until).extract()?, calls: get!(replay, calls).extract()? })
    }

    /// `Replay.begin`.
    pub fn begin(&self, py: Python<'_>, number: u64, state_format: u64) -> PyResult<()> {
        if let Some(calls) = &self.calls {
            calls.get().begin(number, state_format);
        }
        self.stored.as_ref().map_or(Ok(()), |stored| stored.copy_from_slice(py, &[NOTHING_STORED]))
    }

    /// `Replay.end`.
    pub fn end(&self) {
        if let Some(calls) = &self.calls {
            calls.get().end();
        }
    }

    /// `Replay.note`, for a batch of ordinary requests above `until`.
    pub fn note(&self, py: Python<'_>, number: u64, seed: &Digest, executions: &[ExecutedRequest]) {
        if has_failed() {
            return; // these results may be wrong, and are never answered
        }
        let Some(ring) = self.ring.as_ref().filter(|ring| !ring.readonly()).and_then(PyBuffer::as_slice_ptr) else {
            return;
        };
        let Some(place) = number.checked_rem((ring.len() / NOTE_BYTES) as u64) else { return };
        let mut stored = [0];
        if self.stored.as_ref().is_some_and(|buffer| buffer.copy_to_slice(py, &mut stored).is_err()) {
            return; // no note is better than a wrong one
        }
        let mut checksum = crc32fast::Hasher::new_with_initial(stored[0]);
        for execution in executions {
            checksum.update(&[0x92, execution.outcome as u8]); // msgpack: a pair, and a small number
            checksum.update(&execution.results.written);
        }
        let mut note = [0; NOTE_BYTES];
        note[..SEED_AT].copy_from_slice(&number.to_le_bytes());
        note[SEED_AT..CHECKSUM_AT].copy_from_slice(&seed[..CHECKSUM_AT - SEED_AT]);
        note[CHECKSUM_AT..SEAL_AT].copy_from_slice(&checksum.finalize().to_le_bytes());
        let seal = crc32fast::hash(&note[..SEAL_AT]);
        note[SEAL_AT..].copy_from_slice(&seal.to_le_bytes());
        // SAFETY: the buffer is held and writable, a whole note fits at `place`, and this thread has Python's lock.
        unsafe { ring.cast::<[u8; NOTE_BYTES]>().add(place as usize).write(note) };
    }
}
