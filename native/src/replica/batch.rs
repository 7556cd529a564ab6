//! Requests and batches as the rules hold them: `core.log.OpenBatch` and `core.log.Slim`.

use std::sync::Arc;

use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::PyBytes;
use sha2::{Digest as _, Sha256};

use crate::state::sha256;
use crate::wire::{self, Digest, Envelope, Writer, DIGEST_BYTES};

/// The session of a client.
pub type Session = (Digest, u64);

/// REQUEST, with its frame.
pub struct Request {
    pub client: Digest,
    pub session: u64,
    pub timestamp: u64,
    pub digest: Digest,
    pub frame: Bytes,
    pub payload: Bytes,
    pub operations: usize,
    /// The object that owns the frame, unless that is a part of a proposal. So Python and Rust hold one copy together.
    owner: Option<Py<PyBytes>>,
}

impl Request {
    /// It is hashed unless its digest is known. None: Python has to read it.
    pub fn read(frame: Bound<'_, PyBytes>, digest: Option<Digest>) -> Option<Arc<Self>> {
        Self::new(Bytes::from_owner(PyBackedBytes::from(frame.clone())), digest, Some(frame.unbind()))
    }

    fn new(frame: Bytes, digest: Option<Digest>, owner: Option<Py<PyBytes>>) -> Option<Arc<Self>> {
        let envelope = Envelope::read(&frame)?;
        let request = wire::Request::read(envelope.payload)?;
        if !envelope.attachments.is_empty() || frame.len() == DIGEST_BYTES {
            return None;
        }
        let wire::Request { client, session, timestamp, operations } = &request;
        Some(Arc::new(Request {
            client: **client,
            session: *session,
            timestamp: *timestamp,
            operations: operations.len(),
            digest: digest.unwrap_or_else(|| request_digest(envelope.payload)),
            payload: frame.slice_ref(envelope.payload),
            frame: frame.clone(),
            owner,
        }))
    }

    pub fn frame_in_python<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        self.owner.as_ref().map_or_else(|| PyBytes::new(py, &self.frame), |owner| owner.bind(py).clone())
    }

    /// `waiting.key_of`.
    pub fn key(&self) -> Session {
        (self.client, if self.operations > 0 { self.session } else { wire::place_of(self.session, self.timestamp) })
    }
}

/// What one sequence number orders, with all its requests.
pub struct Batch {
    pub digest: Digest,
    pub time: u64,
    pub requests: Vec<Arc<Request>>,
    pub size: usize,
}

impl Batch {
    pub fn new(digest: Digest, time: u64, requests: Vec<Arc<Request>>) -> Self {
        let size = batch_size(time, requests.iter().map(|request| request.frame.len()));
        Batch { digest, time, requests, size }
    }

    /// Appends the bytes of `messages.protocol.Batch`.
    pub fn write(&self, writer: &mut Writer) {
        let requests = self.requests.iter().map(|request| &request.frame[..]).collect();
        wire::Batch { time: self.time, requests }.append_to(writer);
    }
}

/// `codec.batch_bytes`.
fn batch_size(time: u64, frames: impl ExactSizeIterator<Item = usize>) -> usize {
    let number = match time {
        0..=0x7f => 1,
        0x80..=0xff => 2,
        0x100..=0xffff => 3,
        0x1_0000..=0xffff_ffff => 5,
        _ => 9,
    };
    let header = if frames.len() < 16 { 1 } else { 3 };
    1 + number + header + frames.map(|size| size + header_bytes(size)).sum::<usize>()
}

fn header_bytes(size: usize) -> usize {
    match size {
        0..=0xff => 2,
        0x100..=0xffff => 3,
        _ => 5,
    }
}

/// A request beside a PRE-PREPARE, or its digest if it travels apart (SEP-1).
#[derive(Clone)]
pub enum Entry {
    Here(Arc<Request>),
    Apart(Digest),
}

impl Entry {
    pub fn digest(&self) -> &Digest {
        match self {
            Entry::Here(request) => &request.digest,
            Entry::Apart(digest) => digest,
        }
    }
}

/// What travels beside a PRE-PREPARE.
pub struct Proposal {
    pub digest: Digest,
    pub time: u64,
    pub entries: Vec<Entry>,
    pub data: Bytes,
}

impl Proposal {
    /// `log.open_proposal`. None: Python has to read it.
    pub fn read(data: Bytes) -> Option<Self> {
        let batch = wire::Batch::read(&data)?;
        let mut entries = Vec::with_capacity(batch.requests.len());
        for entry in batch.requests {
            entries.push(match Digest::try_from(entry) {
                Ok(digest) => Entry::Apart(digest),
                Err(_) => Entry::Here(Request::new(data.slice_ref(entry), None, None)?),
            });
        }
        let digest = batch_digest(batch.time, entries.iter().map(Entry::digest));
        Some(Proposal { digest, time: batch.time, entries, data: data.clone() })
    }

    /// The whole batch, if no request travels apart.
    pub fn whole(&self) -> Option<Batch> {
        self.complete(|_| None)
    }

    /// `large_requests.fill_in`: the batch with the requests that were sent here by their clients. None: one is missing.
    pub fn complete(&self, find: impl Fn(&Digest) -> Option<Arc<Request>>) -> Option<Batch> {
        let mut requests = Vec::with_capacity(self.entries.len());
        for entry in &self.entries {
            requests.push(match entry {
                Entry::Here(request) => request.clone(),
                Entry::Apart(digest) => find(digest)?,
            });
        }
        Some(Batch::new(self.digest, self.time, requests))
    }
}

/// `digests.request_digest`.
pub fn request_digest(payload: &[u8]) -> Digest {
    sha256::digest(&[b"quorate request", payload])
}

/// `digests.batch_digest`.
pub fn batch_digest<'a>(time: u64, digests: impl Iterator<Item = &'a Digest>) -> Digest {
    let mut hash = Sha256::new().chain_update(b"quorate batch").chain_update(time.to_be_bytes());
    for digest in digests {
        hash.update(digest);
    }
    hash.finalize().into()
}
