//! `runtime.routes`: which of a client's links gets a reply (SESS-5).

use std::collections::HashMap;

use crate::wire::{place_of, Envelope, Reader, AWAIT, READ, REPLY, REQUEST};

/// `routes.BROADCAST_MAX`.
pub const BROADCAST_MAX: usize = 64;
/// `routes.SESSION_ROUTES`.
const SESSION_ROUTES: usize = 32_768;
/// `routes.READ_ROUTES`.
const READ_ROUTES: usize = 8192;
/// `routes.AWAIT_ROUTES`.
const AWAIT_ROUTES: usize = 32_768;

#[derive(Default)]
struct Recent<const SIZE: usize> {
    new: HashMap<u64, u64>,
    old: HashMap<u64, u64>,
}

impl<const SIZE: usize> Recent<SIZE> {
    fn put(&mut self, key: u64, link: u64) {
        if self.new.len() >= SIZE {
            self.old = std::mem::take(&mut self.new);
        }
        self.new.insert(key, link);
    }

    fn get(&mut self, key: u64) -> Option<u64> {
        self.new.get(&key).copied().or_else(|| self.old.get(&key).copied().inspect(|link| self.put(key, *link)))
    }
}

#[derive(Default)]
pub struct Routes {
    sessions: Recent<SESSION_ROUTES>,
    reads: Recent<READ_ROUTES>,
    awaits: Recent<AWAIT_ROUTES>,
}

impl Routes {
    /// The frame is not verified yet, but the link's handshake has proved the key whose routes these are.
    pub fn learn(&mut self, frame: &[u8], link: u64) {
        match header(frame) {
            Some((REQUEST, place)) => self.sessions.put(place, link),
            Some((READ, nonce)) => self.reads.put(nonce, link),
            Some((AWAIT, nonce)) => self.awaits.put(nonce, link),
            _ => (),
        }
    }

    pub fn find(&mut self, is_request: bool, number: u64) -> Option<u64> {
        if is_request {
            self.sessions.get(number)
        } else {
            self.reads.get(number).or_else(|| self.awaits.get(number))
        }
    }
}

/// The kind of a message, and the number that a request has in common with its reply.
pub fn header(frame: &[u8]) -> Option<(u64, u64)> {
    let mut reader = Reader::new(Envelope::read(frame)?.payload);
    reader.array(usize::MAX)?;
    let kind = reader.natural()?;
    if kind == REPLY {
        reader.natural()?; // the view
    }
    reader.digest()?;
    let number = reader.natural()?;
    Some((kind, if matches!(kind, REQUEST | REPLY) { place_of(number, reader.natural()?) } else { number }))
}
