//! What `net.switchboard` uses.

use std::net::TcpStream;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};

use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::framing::FrameTooLarge;
use crate::links::cipher::{Cipher, Key};
use crate::links::encryption::{Encryption, Scheme};
use crate::links::tls::Tls;
use crate::links::{Counters, Directory, End, Limits, Link, News, Peer, Rate, Role, Switchboard, READ_BYTES};
use crate::poller::Poller;
use crate::wire::Digest;

/// A link, for how many seconds it is paused, or why it has ended.
type Told<'py> = (u64, Option<f64>, Option<Bound<'py, PyAny>>);

/// A `net.cipher.LinkKeys`, or a `net.tls.Records`.
#[derive(FromPyObject)]
enum KeysOrTls {
    Keys(Key, Key),
    Tls(Py<PyAny>),
}

impl From<KeysOrTls> for Encryption {
    fn from(given: KeysOrTls) -> Self {
        Encryption::new(match given {
            KeysOrTls::Keys(sending, receiving) => Scheme::Cipher(Box::new(Cipher::new(&sending, &receiving))),
            KeysOrTls::Tls(records) => Scheme::Tls(Tls::new(records)),
        })
    }
}

#[pymethods]
impl Switchboard {
    #[new]
    fn new() -> Self {
        Switchboard {
            poller: Poller::default(),
            links: Default::default(),
            directory: Directory::default(),
            line: Default::default(),
            unsent: Vec::new(),
            news: Vec::new(),
            last_number: 0,
            buffer: vec![0; READ_BYTES],
            began: std::time::Instant::now(),
        }
    }

    fn fileno(&self) -> RawFd {
        self.poller.descriptor()
    }

    #[pyo3(signature = (descriptor, replica, key, limits, rate, encryption = None))]
    fn admit(
        &mut self,
        descriptor: RawFd,
        replica: Option<u64>,
        key: Digest,
        limits: (usize, usize, usize),
        rate: (f64, f64, f64),
        encryption: Option<KeysOrTls>,
    ) -> PyResult<u64> {
        if descriptor < 0 {
            return Err(PyOSError::new_err("the socket is closed"));
        }
        // SAFETY: the caller gives away a copy of the descriptor, which is open and which nobody else closes.
        let socket = TcpStream::from(unsafe { OwnedFd::from_raw_fd(descriptor) });
        let peer = replica.map_or(Peer::Client(key), Peer::Replica);
        let (frame_bytes_in_max, frame_bytes_out_max, queue_bytes_max) = limits;
        let limits = Limits { frame_bytes_in_max, frame_bytes_out_max, queue_bytes_max };
        let (bytes_per_second, frames_per_second, burst_seconds) = rate;
        let rate = Rate { bytes_per_second, frames_per_second, burst_seconds };
        Ok(self.add(peer, socket, encryption.map(Encryption::from), limits, rate)?)
    }

    /// Takes bytes that Python has read from a link's socket, and decrypted if there is TLS.
    fn put_back(&mut self, link: u64, data: &[u8]) {
        match self.links.get_mut(&link).map(|one| one.put_back(data)) {
            Some(Err(end)) => self.end(link, end),
            _ => self.line_up(link),
        }
    }

    #[pyo3(name = "receive")]
    fn receive_in_python<'py>(&mut self, py: Python<'py>, frames_max: usize) -> Vec<(u64, Vec<Bound<'py, PyBytes>>)> {
        let mut received: Vec<(u64, Vec<_>)> = Vec::new();
        self.receive(frames_max, |link, _, frame| {
            let frame = PyBytes::new(py, frame);
            match received.last_mut() {
                Some((last, frames)) if *last == link => frames.push(frame),
                _ => received.push((link, vec![frame])),
            }
        });
        received
    }

    #[pyo3(name = "send")]
    fn send_from_python(&mut self, link: u64, frame: &[u8], at_once: bool) -> bool {
        if !self.send(link, frame) {
            return false;
        }
        if at_once {
            self.write(link);
        }
        self.links.get(&link).is_some_and(Link::is_open)
    }

    /// Writes what is queued. Returns whether `take_news` or `receive` has something to do.
    #[pyo3(name = "flush")]
    fn flush_in_python(&mut self) -> bool {
        self.flush();
        !self.news.is_empty() || !self.line.is_empty()
    }

    fn take_news<'py>(&mut self, py: Python<'py>) -> PyResult<Vec<Told<'py>>> {
        let news = std::mem::take(&mut self.news);
        news.into_iter()
            .map(|(link, news)| match news {
                News::Paused(seconds) => Ok((link, Some(seconds), None)),
                News::Ended(end) => Ok((link, None, end.error(py)?)),
            })
            .collect()
    }

    /// Reads a link again that was paused.
    fn resume(&mut self, link: u64) {
        if let Some(one) = self.links.get_mut(&link) {
            one.is_paused = false;
            self.line_up(link);
        }
    }

    /// Ends a link once what is queued is written.
    fn close(&mut self, link: u64) {
        if let Some(one) = self.links.get_mut(&link) {
            one.is_closing = true;
            self.write(link);
        }
    }

    fn abort(&mut self, link: u64) {
        self.end(link, End::Here);
    }

    /// A client has asked by this link how the replica is, or for something else.
    #[pyo3(name = "note")]
    fn note_from_python(&mut self, link: u64, takes_part: bool) {
        self.note(link, if takes_part { Role::User } else { Role::Onlooker });
    }

    #[pyo3(name = "route")]
    fn route_from_python(&mut self, client: &[u8], is_request: bool, number: u64) -> Option<u64> {
        self.route(client.try_into().ok()?, is_request, number)
    }

    fn counters(&self, link: u64) -> (u64, u64, u64, u64, u64, u64) {
        let counters = self.links.get(&link).map(|link| link.counters).unwrap_or_default();
        let Counters { frames_in, frames_out, bytes_in, bytes_out, dropped, refused } = counters;
        (frames_in, frames_out, bytes_in, bytes_out, dropped, refused)
    }

    /// How many bytes have come of a frame that is not complete yet.
    fn pending_bytes(&self, link: u64) -> usize {
        self.links.get(&link).map_or(0, |link| link.pending_bytes())
    }

    /// The bytes that wait to be written.
    fn unsent_bytes(&self, link: u64) -> usize {
        self.links.get(&link).map_or(0, |link| link.unsent_bytes())
    }

    /// Forgets a link, after ending it if that is still to be done.
    fn dismiss(&mut self, link: u64) {
        self.abort(link);
        self.links.remove(&link);
        if self.links.is_empty() {
            self.poller = Poller::default();
        }
    }
}

impl End {
    /// The exception that says what went wrong; None: the connection was closed.
    fn error<'py>(self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let error = match self {
            End::Here | End::There => return Ok(None),
            End::FrameTooLarge(size, limit) => FrameTooLarge::new_err((size, limit)),
            End::Failed(error) => match error.downcast::<PyErr>() {
                Ok(of_encryption) => of_encryption,
                Err(error) => {
                    let code = error.raw_os_error();
                    PyOSError::new_err((
                        code,
                        py.import("os")?.call_method1("strerror", (code.unwrap_or(0),))?.unbind(),
                    ))
                }
            },
        };
        Ok(Some(error.into_value(py).into_bound(py).into_any()))
    }
}
