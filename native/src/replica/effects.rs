//! What the rules want done, in order: `core.effects`.

use std::sync::Arc;

use bytes::Bytes;
use pyo3::prelude::*;

use super::batch::Batch;
use crate::wire::{Digest, Envelope, Vote, Writer, PRE_PREPARE};

pub enum Effect {
    Persist(Record),
    Broadcast(Bytes),
    Send(u64, Bytes),
    Reply(Digest, Bytes),
    Trace(Trace),
    /// An effect of a Python rule.
    Python(Py<PyAny>),
}

/// The records of the normal case: `messages.records`.
pub enum Record {
    Batch { number: u64, batch: Arc<Batch> },
    PrePrepared { number: u64, digest: Digest, view: u64 },
    Prepared { number: u64, digest: Digest, view: u64 },
    Decided { number: u64, digest: Digest },
}

/// An ordinary step, for whoever watches.
pub enum Trace {
    /// Something that happened to a number in a view.
    Step { event: &'static str, view: u64, number: u64, digest: Digest },
    /// A batch was executed for good. Of each request: client, session, timestamp, and the outcome if it was new.
    Executed { number: u64, digest: Digest, requests: Vec<(Digest, u64, u64, i64)> },
}

/// Takes the first effect of a turn out if it is a PRE-PREPARE: `effects.begins_with_proposal`.
pub fn take_proposal(effects: &mut Vec<Effect>) -> Option<Effect> {
    let Effect::Broadcast(frame) = effects.first()? else { return None };
    let kind = Vote::read(Envelope::read(frame)?.payload)?.kind;
    (kind == PRE_PREPARE).then(|| effects.remove(0))
}

impl Record {
    /// The record in msgpack, as it stands in the file.
    pub fn write(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        match self {
            Record::PrePrepared { number, digest, view } => {
                writer.array(5).natural(1).natural(*number).bytes(digest).natural(*view).bytes(b"")
            }
            Record::Prepared { number, digest, view } => {
                writer.array(5).natural(2).natural(*number).bytes(digest).natural(*view).array(0)
            }
            Record::Decided { number, digest } => writer.array(3).natural(3).natural(*number).bytes(digest),
            Record::Batch { number, batch } => {
                writer.array(4).natural(4).natural(*number).bytes(&batch.digest).bytes_header(batch.size);
                writer.data.reserve_exact(batch.size);
                batch.write(&mut writer);
                &mut writer
            }
        };
        writer.data
    }
}
