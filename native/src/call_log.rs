//! `quorate.contract.call_log.CallLog`: what the recent batches have executed, written and returned.

use std::sync::{Mutex, MutexGuard, PoisonError};

use pyo3::prelude::*;
use pyo3::types::PyBytes;

pub const OPERATION: u8 = 0;
const WRITE: u8 = 2;
pub const RESULT: u8 = 3;
const HEADER_BYTES: usize = 13;
const VALUE_BYTES_MAX: usize = 16 << 10;
const PREFIX_BYTES: usize = 256;
/// `features.NET_CHANGES`.
const NET_CHANGES: u64 = 5;

#[derive(Clone, Default)]
struct Batch {
    number: u64,
    is_net: bool,
    checksum: u32,
    is_truncated: bool,
    records: Vec<u8>,
}

struct Batches {
    slots: Vec<Batch>,
    current: Option<usize>,
}

#[pyclass(frozen, module = "quorate_native")]
pub struct CallLog {
    batches: Mutex<Batches>,
    window: u64,
    batch_bytes: usize,
    #[pyo3(get)]
    sums_writes: bool,
}

#[pymethods]
impl CallLog {
    #[new]
    fn new(window: u64, batch_bytes: usize, sums_writes: bool) -> Self {
        let batches = Mutex::new(Batches { slots: vec![Batch::default(); window as usize], current: None });
        CallLog { batches, window, batch_bytes, sums_writes }
    }

    pub fn begin(&self, sequence_number: u64, state_format: u64) {
        let (mut batches, slot) = (self.lock(), (sequence_number % self.window) as usize);
        batches.current = Some(slot);
        let batch = &mut batches.slots[slot];
        (batch.number, batch.checksum, batch.is_truncated) = (sequence_number, 0, false);
        batch.is_net = state_format >= NET_CHANGES;
        batch.records.clear();
    }

    pub fn end(&self) {
        self.lock().current = None;
    }

    pub fn change(&self, key: &[u8], before: &[u8], after: &[u8]) {
        let mut batches = self.lock();
        let Some(slot) = batches.current else { return };
        let batch = &mut batches.slots[slot];
        if batch.is_net && before == after {
            return;
        }
        if self.sums_writes {
            let replaced = if batch.is_net { checksum_of(key, before) } else { 0 };
            batch.checksum = batch.checksum.wrapping_add(checksum_of(key, after)).wrapping_sub(replaced);
        }
        drop(batches);
        self.add(WRITE, key, after);
    }

    fn add(&self, kind: u8, key: &[u8], value: &[u8]) {
        let mut batches = self.lock();
        let Some(slot) = batches.current else { return };
        let batch = &mut batches.slots[slot];
        let (kept, rest) = value.split_at(if value.len() > VALUE_BYTES_MAX { PREFIX_BYTES } else { value.len() });
        let size = HEADER_BYTES + key.len() + kept.len();
        batch.is_truncated = batch.is_truncated
            || batch.records.len() + size > self.batch_bytes
            || batch.records.try_reserve(size).is_err();
        if !batch.is_truncated {
            batch.records.push(kind);
            for number in [key.len() as u32, kept.len() as u32, if rest.is_empty() { 0 } else { crc32fast::hash(rest) }]
            {
                batch.records.extend_from_slice(&number.to_le_bytes());
            }
            batch.records.extend_from_slice(key);
            batch.records.extend_from_slice(kept);
        }
    }

    fn checksum(&self, sequence_number: u64) -> Option<u32> {
        self.read(sequence_number, |batch| batch.checksum)
    }

    fn records<'py>(&self, py: Python<'py>, sequence_number: u64) -> (Bound<'py, PyBytes>, bool) {
        self.read(sequence_number, |batch| (PyBytes::new(py, &batch.records), !batch.is_truncated))
            .unwrap_or_else(|| (PyBytes::new(py, b""), false))
    }
}

impl CallLog {
    fn lock(&self) -> MutexGuard<'_, Batches> {
        self.batches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read<T>(&self, number: u64, read: impl FnOnce(&Batch) -> T) -> Option<T> {
        let batches = self.lock();
        let batch = &batches.slots[(number % self.window) as usize];
        (batch.number == number).then(|| read(batch))
    }
}

/// The CRC-32 of a key and its value.
pub fn checksum_of(key: &[u8], value: &[u8]) -> u32 {
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(key);
    checksum.update(value);
    checksum.finalize()
}

/// `CallLog.add`, if there is a log.
pub fn add(log: &Option<Py<CallLog>>, kind: u8, key: &[u8], value: &[u8]) {
    if let Some(log) = log {
        log.get().add(kind, key, value);
    }
}
