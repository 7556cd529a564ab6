//! One connection that carries frames.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;

use crate::links::cipher::Cipher;
use crate::links::encryption::Encryption;
use crate::links::stream::{Input, Output};
use crate::poller::Poller;
use crate::wire::Digest;

/// Maximum number of reads per link and turn, so that it cannot hold up the others.
const SOCKET_READS_MAX: usize = 8;

/// Who is at the other end, as the handshake has proved.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Peer {
    /// The id of a replica.
    Replica(u64),
    /// The public key of a client.
    Client(Digest),
}

/// What is known of a client's link by what it has brought. What comes later in this list outweighs what comes earlier.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Unknown,
    /// It has only asked how this replica is.
    Onlooker,
    User,
}

/// What a link may cost. The rates are the peer's.
#[derive(Clone, Copy)]
pub struct Limits {
    pub frame_bytes_in_max: usize,
    pub frame_bytes_out_max: usize,
    /// So many bytes may wait for a slow peer.
    pub queue_bytes_max: usize,
}

/// Why a link has ended.
pub enum End {
    /// Python wanted it.
    Here,
    There,
    /// A frame of this size was announced, above the limit.
    FrameTooLarge(usize, usize),
    Failed(io::Error),
}

/// `net.connection.LinkCounters`.
#[derive(Clone, Copy, Default)]
pub struct Counters {
    pub frames_in: u64,
    pub frames_out: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub dropped: u64,
    pub refused: u64,
}

pub struct Link {
    pub peer: Peer,
    /// None: the link has ended.
    socket: Option<TcpStream>,
    /// None: the peer has release 0.6, and there is no TLS.
    encryption: Option<Encryption>,
    limits: Limits,
    input: Input,
    output: Output,
    pub counters: Counters,
    pub role: Role,
    /// Whether the socket may have something to read. The kernel says so once for each arrival.
    pub is_readable: bool,
    /// Whether the last thing that the socket has to read is an end.
    pub has_last: bool,
    /// Whether the poller says when the socket has room.
    waits_for_room: bool,
    /// Whether the peer sent too fast, and is not read for a while.
    pub is_paused: bool,
    /// Whether the link ends as soon as what is queued is written.
    pub is_closing: bool,
    /// Whether it is in the queue of links that may have frames.
    pub is_in_line: bool,
}

impl Link {
    pub fn new(peer: Peer, socket: TcpStream, encryption: Option<Encryption>, limits: Limits) -> Self {
        Link {
            peer,
            socket: Some(socket),
            encryption,
            limits,
            input: Input::new(limits.frame_bytes_in_max),
            output: Output::new(limits.queue_bytes_max),
            counters: Counters::default(),
            role: Role::Unknown,
            is_readable: false,
            has_last: false,
            waits_for_room: false,
            is_paused: false,
            is_closing: false,
            is_in_line: false,
        }
    }

    /// Whether frames may still come and go.
    pub fn is_open(&self) -> bool {
        self.socket.is_some() && !self.is_closing
    }

    /// Whether `receive` may have something to do.
    pub fn may_have_frames(&self) -> bool {
        self.is_open() && (self.is_readable && !self.is_paused || self.input.has_next())
    }

    pub fn pending_bytes(&self) -> usize {
        self.input.pending_bytes()
    }

    pub fn unsent_bytes(&self) -> usize {
        self.output.unsent_bytes()
    }

    fn cipher(&self) -> Option<&Cipher> {
        self.encryption.as_ref().and_then(Encryption::cipher)
    }

    pub fn records_received(&self) -> u64 {
        self.cipher().map_or(0, Cipher::records_received)
    }

    /// Takes the bytes that came together with the end of the handshake. TLS has decrypted them already.
    pub fn put_back(&mut self, data: &[u8]) -> Result<(), End> {
        if self.cipher().is_some() {
            return self.take_in(data).map_err(End::Failed);
        }
        self.counters.bytes_in += data.len() as u64;
        self.input.add(data);
        Ok(())
    }

    /// Hands over up to `frames_max` frames. The socket is read only if nothing is left of earlier reads, and only until a
    /// frame is complete.
    pub fn receive(
        &mut self,
        frames_max: usize,
        buffer: &mut [u8],
        mut deliver: impl FnMut(&Peer, &[u8]),
    ) -> Result<(), End> {
        if !self.is_open() {
            return Ok(());
        }
        let left = self.hand_over(frames_max, &mut deliver)?;
        // With one read a turn, a large request would fall turns behind its PRE-PREPARE, and be fetched (SEP-3).
        for _ in 0..SOCKET_READS_MAX {
            if left == 0 || !self.is_readable || self.is_paused || self.input.has_next() {
                break;
            }
            self.read(buffer)?;
        }
        self.hand_over(left, &mut deliver).map(|_| ())
    }

    /// Reads the socket once.
    fn read(&mut self, buffer: &mut [u8]) -> Result<(), End> {
        let Some(socket) = self.socket.as_mut() else { return Ok(()) };
        if self.encryption.as_ref().is_some_and(Encryption::is_over) {
            return Err(End::There);
        }
        match socket.read(buffer) {
            Ok(0) => return Err(End::There),
            Ok(size) => {
                self.is_readable = self.has_last || size == buffer.len();
                self.take_in(&buffer[..size]).map_err(|error| self.fail(error))?;
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_readable = false,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(End::Failed(error)),
        }
        Ok(())
    }

    /// Takes bytes as the socket has brought them.
    fn take_in(&mut self, data: &[u8]) -> io::Result<()> {
        let mut add = |plain: &[u8]| {
            self.counters.bytes_in += plain.len() as u64;
            self.input.add(plain);
        };
        let Some(encryption) = &mut self.encryption else {
            add(data);
            return Ok(());
        };
        encryption.decrypt(data, add)?;
        self.is_readable |= encryption.is_over(); // the end is noticed when the frames before it are handed over
        Ok(())
    }

    /// The link ends with this error. TLS tells the other side first.
    fn fail(&self, error: io::Error) -> End {
        End::Failed(self.end_encryption().err().unwrap_or(error))
    }

    fn end_encryption(&self) -> io::Result<()> {
        self.encryption.as_ref().zip(self.socket.as_ref()).map_or(Ok(()), |(encryption, socket)| encryption.end(socket))
    }

    /// Returns how many more frames there might have been.
    fn hand_over(&mut self, frames_max: usize, deliver: &mut impl FnMut(&Peer, &[u8])) -> Result<usize, End> {
        for left in (1..=frames_max).rev() {
            match self.input.next() {
                Ok(Some(frame)) => deliver(&self.peer, frame),
                Ok(None) => return Ok(left),
                Err(size) => return Err(End::FrameTooLarge(size, self.limits.frame_bytes_in_max)),
            }
            self.counters.frames_in += 1;
        }
        Ok(0)
    }

    /// Queues a frame. Returns false if it was dropped or refused.
    pub fn send(&mut self, frame: &[u8]) -> bool {
        if frame.len() > self.limits.frame_bytes_out_max {
            self.counters.refused += 1;
            return false;
        }
        let is_queued = self.is_open() && self.output.add(frame);
        self.counters.dropped += u64::from(!is_queued);
        is_queued
    }

    pub fn has_unsent(&self) -> bool {
        !self.output.is_empty()
    }

    /// Writes what is queued, as far as the socket takes it. The poller says when there is room for the rest.
    pub fn write(&mut self, poller: &Poller, number: u64) -> Result<(), End> {
        let Some(mut socket) = self.socket.as_ref() else { return Ok(()) };
        let frames = self.output.frames;
        let written = match &mut self.encryption {
            Some(encryption) => self.output.write(|data| encryption.write(socket, data)),
            None => self.output.write(|data| socket.write(data)),
        };
        self.counters.bytes_out += written.map_err(|error| self.fail(error))? as u64;
        let is_rest = !self.output.is_empty();
        if is_rest != self.waits_for_room {
            self.waits_for_room = is_rest;
            let watched = if is_rest { poller.wait_for_room(socket, number) } else { poller.renew(socket, number) };
            watched.map_err(End::Failed)?;
        }
        if !is_rest {
            self.counters.frames_out += frames;
            if self.is_closing {
                return Err(self.end_encryption().map_or_else(End::Failed, |()| End::Here));
            }
        }
        Ok(())
    }

    /// Forgets what is queued. Returns the socket, which is closed when it is dropped.
    pub fn end(&mut self) -> Option<TcpStream> {
        self.counters.dropped += self.output.frames;
        self.output = Output::new(0);
        self.input = Input::new(0);
        self.encryption = None;
        self.socket.take()
    }
}
