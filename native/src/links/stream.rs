//! Frames on the stream of bytes of one link, in each direction.

use std::io::{self, ErrorKind};

use crate::framing::{frame_bytes, PREFIX_BYTES};

/// An empty buffer keeps so much memory at most. There may be thousands of links.
const KEPT_BYTES: usize = 64 << 10;

/// What has come and was not handed over yet.
pub struct Input {
    data: Vec<u8>,
    /// Where the next frame begins.
    start: usize,
    frame_bytes_max: usize,
}

impl Input {
    pub fn new(frame_bytes_max: usize) -> Self {
        Input { data: Vec::new(), start: 0, frame_bytes_max }
    }

    pub fn add(&mut self, data: &[u8]) {
        self.data.drain(..self.start);
        self.start = 0;
        self.data.extend_from_slice(data);
    }

    /// How many bytes are held that `next` has not given out.
    pub fn pending_bytes(&self) -> usize {
        self.data.len() - self.start
    }

    /// Whether `next` has something to say.
    pub fn has_next(&self) -> bool {
        let rest = &self.data[self.start..];
        frame_bytes(rest, self.frame_bytes_max) //
            .map_or(true, |size| size.is_some_and(|size| rest.len() >= PREFIX_BYTES + size))
    }

    /// The next whole frame. Err: the size of a frame that is too large. What follows on the stream cannot be read.
    pub fn next(&mut self) -> Result<Option<&mut [u8]>, usize> {
        if self.start == self.data.len() {
            clear(&mut self.data);
            self.start = 0;
        }
        let Some(size) = frame_bytes(&self.data[self.start..], self.frame_bytes_max)? else { return Ok(None) };
        let begin = self.start + PREFIX_BYTES;
        let frame = self.data.get_mut(begin..begin + size);
        if frame.is_some() {
            self.start = begin + size;
        }
        Ok(frame)
    }
}

/// What waits to be written.
pub struct Output {
    data: Vec<u8>,
    /// So much of `data` is written.
    written: usize,
    bytes_max: usize,
    /// The frames that were queued since the queue was empty.
    pub frames: u64,
}

impl Output {
    pub fn new(bytes_max: usize) -> Self {
        Output { data: Vec::new(), written: 0, bytes_max, frames: 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.data.is_empty()
    }

    pub fn unsent_bytes(&self) -> usize {
        self.data.len() - self.written
    }

    /// Queues a frame. False: there is no room. One frame may always wait, however large.
    pub fn add(&mut self, frame: &[u8]) -> bool {
        let waiting = self.unsent_bytes();
        if waiting > 0 && waiting + PREFIX_BYTES + frame.len() > self.bytes_max {
            return false;
        }
        self.data.extend_from_slice(&(frame.len() as u32).to_be_bytes());
        self.data.extend_from_slice(frame);
        self.frames += 1;
        true
    }

    /// Writes as much as `write` takes. Returns how many bytes that was.
    pub fn write(&mut self, mut write: impl FnMut(&[u8]) -> io::Result<usize>) -> io::Result<usize> {
        let before = self.written;
        while self.written < self.data.len() {
            match write(&self.data[self.written..]) {
                Ok(size) => self.written += size,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        let size = self.written - before;
        if self.written == self.data.len() {
            clear(&mut self.data);
            (self.written, self.frames) = (0, 0);
        } else if self.written > self.data.len() / 2 {
            self.data.drain(..self.written);
            self.written = 0;
        }
        Ok(size)
    }
}

pub fn clear(data: &mut Vec<u8>) {
    data.clear();
    data.shrink_to(KEPT_BYTES);
}
