//! What remembers beyond the end of the process which batch was being executed (GUARD-4): `core.guard.Attempts`.

use pyo3::buffer::PyBuffer;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::known::PythonCore;
use crate::headroom::Headroom;
use crate::python::{call, get};
use crate::wire::{Digest, DIGEST_BYTES};

/// Places in the file of `runtime.disk.attempts`.
const PRESENT_AT: usize = 24;
const DONE_AT: usize = 64;
const OPERATION_AT: usize = 152;
const LAST_WORDS_AT: usize = 408;
const POSITION_AT: usize = 664;
const BEFORE_BOOT_AT: usize = 680;
const BATCH_BYTES: usize = 8 + DIGEST_BYTES;

/// `messages.skips.NOWHERE`.
pub const NOWHERE: i64 = -2;
/// `messages.skips.QUERY`.
const QUERY: i64 = -3;

/// An operation, a tick or a query.
#[derive(Clone, Copy, PartialEq)]
pub struct Running {
    number: i64,
    position: i64,
    /// `Attempts.is_replay` (STUCK-2).
    pub is_replay: bool,
}

/// The call that the file names. This needs no lock, as the file stands still while a call is stuck.
pub fn running_call(file: &PyBuffer<u8>) -> Option<Running> {
    assert!(file.len_bytes() >= BEFORE_BOOT_AT + 8, "the file of the attempts is whole");
    // SAFETY: the places are aligned, and mapped as long as the buffer lives.
    let read = |place| unsafe { file.buf_ptr().byte_add(place).cast::<i64>().read_volatile() };
    let (number, position) = (read(PRESENT_AT), read(POSITION_AT));
    let is_replay = position != QUERY && number <= read(DONE_AT).max(read(BEFORE_BOOT_AT));
    (position != NOWHERE).then_some(Running { number, position, is_replay })
}

/// `Attempts.position`: which operation of the batch is running.
#[derive(Default)]
pub struct Position(Option<Headroom>);

impl Position {
    pub fn read(python: &PythonCore, py: Python<'_>) -> PyResult<Self> {
        let attempts = get!(python.objects.guard.bind(py), attempts);
        Ok(Position(Some(Headroom::of(&get!(attempts, position))?)))
    }

    pub fn set(&self, py: Python<'_>, position: i64) {
        if let Some(cell) = &self.0 {
            cell.set(py, position);
        }
    }
}

#[derive(Default)]
pub enum Attempts {
    /// Nobody remembers anything.
    #[default]
    None,
    /// Nothing speaks against any batch. This is the file.
    Quiet(PyBuffer<u8>),
    /// The process died lately, or an operator had a batch skipped.
    Watchful(Py<PyAny>),
}

impl Attempts {
    pub fn read(python: &PythonCore, py: Python<'_>) -> PyResult<Self> {
        let attempts = get!(python.objects.guard.bind(py), attempts);
        if attempts.get_type().is(&python.known.no_attempts) {
            return Ok(Attempts::None);
        }
        let file = attempts.getattr_opt(intern!(py, "quiet_file"))?.filter(|file| !file.is_none());
        Ok(match file {
            Some(file) => Attempts::Quiet(PyBuffer::get(&file)?),
            None => Attempts::Watchful(attempts.unbind()),
        })
    }

    /// Whether a batch is executed only once it is decided.
    pub fn are_backing_off(&self, py: Python<'_>, number: u64) -> PyResult<bool> {
        match self {
            Attempts::Watchful(attempts) => call!(attempts.bind(py), is_backing_off, number).is_truthy(),
            _ => Ok(false),
        }
    }

    /// A batch is executed from now on. False: it may not be, or it has to be skipped.
    pub fn begin(&self, py: Python<'_>, number: u64, digest: &Digest) -> PyResult<bool> {
        match self {
            Attempts::None => (),
            Attempts::Quiet(file) => {
                fill(file, OPERATION_AT, &[0; LAST_WORDS_AT - OPERATION_AT]);
                fill(file, PRESENT_AT, &batch(number, digest));
            }
            Attempts::Watchful(attempts) => {
                let (attempts, digest) = (attempts.bind(py), PyBytes::new(py, digest));
                if !call!(attempts, objection, number, &digest).is_none()
                    || call!(attempts, is_skipped, number, &digest).is_truthy()?
                {
                    return Ok(false);
                }
                call!(attempts, begin, number, digest);
            }
        }
        Ok(true)
    }

    /// The process survived the batch.
    pub fn end(&self, py: Python<'_>, number: u64, digest: &Digest) -> PyResult<()> {
        match self {
            Attempts::None => (),
            Attempts::Quiet(file) => {
                if number >= done(file) {
                    fill(file, DONE_AT, &batch(number, digest));
                }
                fill(file, PRESENT_AT, &[0; BATCH_BYTES]);
            }
            Attempts::Watchful(attempts) => {
                call!(attempts.bind(py), end, true);
            }
        }
        Ok(())
    }
}

fn batch(number: u64, digest: &Digest) -> [u8; BATCH_BYTES] {
    let mut bytes = [0; BATCH_BYTES];
    bytes[..8].copy_from_slice(&number.to_le_bytes());
    bytes[8..].copy_from_slice(digest);
    bytes
}

fn done(file: &PyBuffer<u8>) -> u64 {
    u64::from_le_bytes(std::array::from_fn(|place| bytes_of(file)[DONE_AT + place]))
}

fn fill(file: &PyBuffer<u8>, place: usize, bytes: &[u8]) {
    bytes_of(file)[place..place + bytes.len()].copy_from_slice(bytes);
}

/// The caller has Python's lock.
#[allow(clippy::mut_from_ref)]
fn bytes_of(file: &PyBuffer<u8>) -> &mut [u8] {
    assert!(!file.readonly() && file.len_bytes() > LAST_WORDS_AT, "the file of the attempts is whole");
    // SAFETY: the file is mapped as long as the buffer lives. Nobody else writes there, as that needs Python's lock, and
    // nobody here holds on to the slice.
    unsafe { std::slice::from_raw_parts_mut(file.buf_ptr().cast(), file.len_bytes()) }
}
