//! The links of one replica or one client after the handshake (`net.switchboard`).
//!
//! Other compiled code uses a `Switchboard` without Python: `receive`, then `send`, then `flush`. Handshakes, timers and
//! reasons are Python's.

mod cipher;
mod directory;
mod encryption;
mod link;
mod meter;
mod python;
mod routes;
mod stream;
mod tls;

use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::TcpStream;
use std::time::Instant;

use pyo3::prelude::*;

use crate::links::directory::Directory;
use crate::links::encryption::Encryption;
use crate::links::link::{Counters, End, Limits, Link};
pub use crate::links::link::{Peer, Role};
use crate::links::meter::Rate;
use crate::links::routes::BROADCAST_MAX;
use crate::poller::Poller;
use crate::wire::{Digest, REPLY};

/// So much is read of a link at once.
const READ_BYTES: usize = 256 << 10;

/// What Python has to know or do about a link.
enum News {
    /// Read it again after so many seconds.
    Paused(f64),
    Ended(End),
}

#[pyclass]
pub struct Switchboard {
    /// Open only while there are links, so that a closed client holds no descriptor until it is collected.
    poller: Poller,
    /// By their numbers. A link that has ended stays until Python lets it go.
    links: HashMap<u64, Link>,
    directory: Directory,
    /// The links that may have frames, in the order in which they get their turn.
    line: VecDeque<u64>,
    /// The links with something that nobody has tried to write yet.
    unsent: Vec<u64>,
    news: Vec<(u64, News)>,
    last_number: u64,
    buffer: Vec<u8>,
    began: Instant,
}

impl Switchboard {
    /// Takes over a connected socket that does not block. Returns the number of its link.
    fn add(
        &mut self,
        peer: Peer,
        socket: TcpStream,
        encryption: Option<Encryption>,
        limits: Limits,
        rate: Rate,
    ) -> io::Result<u64> {
        if self.links.is_empty() {
            self.poller = Poller::open()?;
        }
        self.last_number += 1;
        self.poller.add(&socket, self.last_number)?;
        self.links.insert(self.last_number, Link::new(peer, socket, encryption, limits));
        self.directory.add(peer, self.last_number, rate);
        Ok(self.last_number)
    }

    /// Hands over what has come: about `frames_max` frames, with the link and the peer of each. A link with many frames gets
    /// no more than its share. Its other frames stay where they are until the next call, and it goes behind the others.
    pub fn receive(&mut self, frames_max: usize, mut deliver: impl FnMut(u64, &Peer, &[u8])) {
        self.poll();
        let now = self.began.elapsed().as_secs_f64();
        let share = (frames_max / self.line.len().max(1)).max(1);
        let mut left = frames_max as u64;
        for _ in 0..self.line.len() {
            if left == 0 {
                break;
            }
            let Some(number) = self.line.pop_front() else { break };
            let Some(link) = self.links.get_mut(&number) else { continue };
            let (before, records_before) = (link.counters, link.records_received());
            let mut routes = self.directory.routes.get_mut(&link.peer);
            let result = link.receive(share, &mut self.buffer, |peer, frame| {
                if let Some(routes) = &mut routes {
                    routes.learn(frame, number);
                }
                deliver(number, peer, frame)
            });
            let frames = link.counters.frames_in - before.frames_in;
            left = left.saturating_sub(frames);
            // A record costs about as much as a frame, and a peer may send a large frame in records of one byte.
            let charged = frames.max(link.records_received() - records_before);
            let seconds = self.directory.charge(&link.peer, link.counters.bytes_in - before.bytes_in, charged, now);
            if let Some(seconds) = seconds.filter(|_| !link.is_paused) {
                link.is_paused = true;
                self.news.push((number, News::Paused(seconds)));
            }
            link.is_in_line = link.may_have_frames();
            if link.is_in_line {
                self.line.push_back(number);
            }
            if let Err(end) = result {
                self.end(number, end);
            }
        }
    }

    /// Notes which sockets can be read, and which have room again. `receive` does it too. Who cannot receive just now has
    /// to call this, or the event loop calls again and again.
    pub fn poll(&mut self) {
        for event in self.poller.events() {
            let Some(link) = self.links.get_mut(&event.number) else { continue };
            link.is_readable = true;
            link.has_last |= event.is_last;
            if link.has_unsent() {
                self.unsent.push(event.number);
            }
            self.line_up(event.number);
        }
    }

    /// Queues a frame, which `flush` writes. Returns false if it was dropped, as the queue was full or the link closed.
    pub fn send(&mut self, link: u64, frame: &[u8]) -> bool {
        let Some(one) = self.links.get_mut(&link) else { return false };
        let had_unsent = one.has_unsent();
        let is_queued = one.send(frame);
        if is_queued && !had_unsent {
            self.unsent.push(link);
        }
        is_queued
    }

    /// Writes what is queued: once for each link. What a socket does not take waits until it has room.
    pub fn flush(&mut self) {
        let mut unsent = std::mem::take(&mut self.unsent);
        for number in unsent.drain(..) {
            self.write(number);
        }
        self.unsent = unsent;
    }

    /// The same. Returns whether links have ended or sent too fast, and whether frames wait for their link's next share.
    pub fn flush_all(&mut self) -> (bool, bool) {
        self.flush();
        (!self.news.is_empty(), !self.line.is_empty())
    }

    fn write(&mut self, number: u64) {
        let Some(link) = self.links.get_mut(&number) else { return };
        if let Err(end) = link.write(&self.poller, number) {
            self.end(number, end);
        }
    }

    fn line_up(&mut self, number: u64) {
        let Some(link) = self.links.get_mut(&number) else { return };
        if !link.is_in_line && link.may_have_frames() {
            link.is_in_line = true;
            self.line.push_back(number);
        }
    }

    fn end(&mut self, number: u64, end: End) {
        let Some(link) = self.links.get_mut(&number) else { return };
        let Some(socket) = link.end() else { return };
        let _ = self.poller.remove(&socket); // it fails only for a socket that is gone
        self.directory.remove(link.peer, number);
        self.news.push((number, News::Ended(end)));
    }
}

/// Sending to members, whatever their links are.
impl Switchboard {
    pub fn has_replica(&self, id: u64) -> bool {
        self.directory.replicas.contains_key(&id)
    }

    /// Queues a frame for one replica. Returns false if there is no link, or the frame was dropped.
    pub fn send_to_replica(&mut self, id: u64, frame: &[u8]) -> bool {
        self.directory.replicas.get(&id).copied().is_some_and(|link| self.send(link, frame))
    }

    /// Queues a frame for all connected replicas `but` one. Returns how many of them will not get it.
    pub fn send_to_replicas(&mut self, frame: &[u8], but: Option<u64>) -> usize {
        let others = self.directory.replicas.iter().filter(|(id, _)| Some(**id) != but);
        let links: Vec<u64> = others.map(|(_, link)| *link).collect();
        links.into_iter().filter(|link| !self.send(*link, frame)).count()
    }
}

impl Switchboard {
    /// `Roster.origin`.
    fn route(&mut self, key: &Digest, is_request: bool, number: u64) -> Option<u64> {
        let link = self.directory.routes.get_mut(&Peer::Client(*key))?.find(is_request, number)?;
        self.links.contains_key(&link).then_some(link)
    }

    /// Queues a reply for `Roster.receivers`. Returns how many drop it.
    pub fn send_to_client(&mut self, key: &Digest, frame: &[u8]) -> usize {
        if let Some(link) = routes::header(frame).and_then(|(kind, number)| self.route(key, kind == REPLY, number)) {
            return usize::from(!self.send(link, frame));
        }
        if self.directory.client(key).len() > BROADCAST_MAX {
            return 0;
        }
        let links = self.directory.client(key).to_vec();
        let looks_on = |link: &u64| self.links.get(link).is_some_and(|link| link.role == Role::Onlooker);
        let links: Vec<u64> = links.into_iter().filter(|link| !looks_on(link)).collect();
        links.into_iter().filter(|link| !self.send(*link, frame)).count()
    }

    /// Notes what came by the link of a client: `runtime.open_links.Roster.looks_on` and `takes_part`. Returns whether that
    /// is news.
    pub fn note(&mut self, link: u64, role: Role) -> bool {
        let Some(link) = self.links.get_mut(&link).filter(|link| link.role < role) else { return false };
        link.role = role;
        true
    }
}
