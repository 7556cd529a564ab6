//! `core.waiting`: the requests that wait for their execution.

use std::sync::Arc;

use super::batch::{Request, Session};
use super::ordered::Ordered;
use super::places::Places;
use crate::wire::Digest;

/// A request whose frame is longer travels apart from its PRE-PREPARE (`protocol.SEPARATE_BYTES`).
pub const SEPARATE_BYTES: usize = 1024;

/// `waiting.EARLIER_MAX`.
const EARLIER_MAX: usize = 64;

pub struct Limits {
    pub requests: usize,
    pub per_client: usize,
    pub bytes_per_client: usize,
}

/// `waiting.LargeRequests`.
#[derive(Default)]
pub struct LargeRequests {
    pub by_digest: Ordered<Digest, Arc<Request>>,
    pub earlier: Ordered<Session, Vec<Arc<Request>>>,
    pub bytes: Ordered<Digest, usize>,
}

impl LargeRequests {
    fn add(&mut self, request: &Arc<Request>) {
        if request.frame.len() > SEPARATE_BYTES {
            self.by_digest.insert(request.digest, request.clone());
        }
    }

    fn remove(&mut self, request: &Request) {
        self.by_digest.remove(&request.digest);
    }

    fn keep(&mut self, key: &Session, request: &Arc<Request>, limits: &Limits) {
        let size = request.frame.len();
        if size <= SEPARATE_BYTES || self.by_digest.contains(&request.digest) {
            return;
        }
        while !self.has_room(key, size, limits) {
            let Some(earlier) = self.earlier.get(key) else { return };
            self.drop_until(key, earlier[0].timestamp);
        }
        self.earlier.get_or_insert(key, Vec::new).push(request.clone());
        self.by_digest.insert(request.digest, request.clone());
        *self.bytes.get_or_insert(&key.0, || 0) += size;
    }

    fn drop_until(&mut self, key: &Session, timestamp: u64) {
        let Some(earlier) = self.earlier.get_mut(key) else { return };
        for request in earlier.iter().filter(|request| request.timestamp <= timestamp) {
            self.by_digest.remove(&request.digest);
            subtract(&mut self.bytes, &key.0, request.frame.len());
        }
        earlier.retain(|request| request.timestamp > timestamp);
        if earlier.is_empty() {
            self.earlier.remove(key);
        }
    }

    fn has_room(&self, key: &Session, size: usize, limits: &Limits) -> bool {
        self.by_digest.len() < limits.requests
            && self.earlier.get(key).map_or(0, Vec::len) < EARLIER_MAX
            && self.bytes.get(&key.0).copied().unwrap_or(0) + size <= limits.bytes_per_client
    }
}

/// `waiting.WaitingRequests`.
#[derive(Default)]
pub struct WaitingRequests {
    pub places: Places,
    pub bytes: Ordered<Digest, usize>,
    pub total_bytes: usize,
    pub entries: Ordered<Session, Arc<Request>>,
    pub ready: Ordered<Digest, Ordered<Session, ()>>,
    pub large: LargeRequests,
    pub kept_back: Ordered<Session, i64>,
}

impl WaitingRequests {
    pub fn add(&mut self, request: &Arc<Request>, is_ordered: bool, limits: &Limits) -> bool {
        let key = request.key();
        let present = self.entries.get(&key).cloned();
        if let Some(present) = present.as_ref().filter(|present| present.timestamp >= request.timestamp) {
            if present.timestamp > request.timestamp && !is_ordered {
                self.large.keep(&key, request, limits);
            }
            return false;
        }
        let size = request.frame.len();
        if size > limits.bytes_per_client || present.is_none() && !self.make_place(&key.0, limits) {
            return false;
        }
        self.places.take(&key.0, key.1, request.timestamp);
        if let Some(present) = present {
            self.drop(&key);
            self.large.remove(&present);
            self.large.keep(&key, &present, limits);
        }
        self.entries.insert(key, request.clone());
        *self.bytes.get_or_insert(&key.0, || 0) += size;
        self.total_bytes += size;
        while self.bytes.get(&key.0).is_some_and(|bytes| *bytes > limits.bytes_per_client) {
            let first = self.places.first(&key.0);
            self.remove(&(key.0, first));
        }
        self.large.add(request);
        if !is_ordered {
            self.ready.get_or_insert(&key.0, Ordered::default).insert(key, ());
        }
        true
    }

    /// `WaitingRequests._has_place`.
    fn make_place(&mut self, client: &Digest, limits: &Limits) -> bool {
        let (count, mut loser) = (self.places.count(client), *client);
        if count < limits.per_client {
            if self.entries.len() < limits.requests {
                return true;
            }
            let crowded = self.places.crowded();
            if self.places.count(&crowded) > count + 1 {
                loser = crowded;
            } else if count == 0 {
                return false;
            }
        }
        let first = self.places.first(&loser);
        self.remove(&(loser, first));
        true
    }

    /// Up to `count` requests of at most `size` bytes, but at least one, of each client in turn.
    pub fn take(&mut self, count: usize, size: usize) -> Vec<Arc<Request>> {
        let (mut taken, mut room) = (Vec::new(), size as i64);
        while taken.len() < count {
            let Some((client, sessions)) = self.ready.first() else { break };
            let (client, key) = (*client, *sessions.first().expect("a client that is ready has a session").0);
            let request = self.entries.get(&key).expect("what is ready waits").clone();
            room -= request.frame.len() as i64;
            if room < 0 && !taken.is_empty() {
                break;
            }
            taken.push(request);
            let mut sessions = self.ready.remove(&client).expect("the client is there");
            sessions.remove(&key);
            if !sessions.is_empty() {
                self.ready.insert(client, sessions); // to the back: the other clients come first
            }
        }
        taken
    }

    pub fn mark_ordered(&mut self, request: &Request) {
        let key = request.key();
        if !self.ready.is_empty() && self.entries.get(&key).is_some_and(|held| held.timestamp == request.timestamp) {
            self.unready(&key);
        }
    }

    pub fn executed(&mut self, request: &Request) {
        let key = request.key();
        if self.entries.get(&key).is_some_and(|present| present.timestamp <= request.timestamp) {
            self.remove(&key);
        } else {
            self.places.got_on(&key.0, key.1, request.timestamp);
        }
        self.large.drop_until(&key, request.timestamp);
    }

    pub fn take_kept_back(&mut self, key: &Session) -> bool {
        let was_kept_back = self.kept_back.remove(key).is_some();
        was_kept_back && self.ready.get(&key.0).is_some_and(|sessions| sessions.contains(key))
    }

    pub fn take_kept_back_until(&mut self, then: i64, count: usize) -> Vec<Arc<Request>> {
        let due = self.kept_back.iter().take(count).filter(|(_, since)| **since <= then).map(|(key, _)| *key);
        let due: Vec<Session> = due.collect();
        let mut taken = Vec::new();
        for key in due {
            if self.take_kept_back(&key) {
                taken.extend(self.entries.get(&key).cloned());
            }
        }
        taken
    }

    fn remove(&mut self, key: &Session) {
        self.places.leave(&key.0, key.1);
        if let Some(dropped) = self.drop(key) {
            self.large.remove(&dropped);
            self.large.drop_until(key, dropped.timestamp);
        }
    }

    fn drop(&mut self, key: &Session) -> Option<Arc<Request>> {
        let dropped = self.entries.remove(key)?;
        subtract(&mut self.bytes, &key.0, dropped.frame.len());
        self.total_bytes -= dropped.frame.len();
        self.kept_back.remove(key);
        self.unready(key);
        Some(dropped)
    }

    fn unready(&mut self, key: &Session) {
        let Some(sessions) = self.ready.get_mut(&key.0) else { return };
        if sessions.remove(key).is_some() && sessions.is_empty() {
            self.ready.remove(&key.0);
        }
    }
}

/// Takes so many bytes off a client's. A client without any is not in the table.
fn subtract(table: &mut Ordered<Digest, usize>, client: &Digest, size: usize) {
    let Some(bytes) = table.get_mut(client) else { return };
    *bytes -= size;
    if *bytes == 0 {
        table.remove(client);
    }
}
