//! The usual traffic of a gateway for Redis clients: whole plain commands of clients that want nothing special. Here they
//! are read, counted and answered. With anything else a client goes back to `redis.gateway.client`.

use std::collections::HashMap;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::poller::{Event, Poller};
use crate::resp::{Grammar, Run};
use crate::wire::Writer;

/// How much is read of a client at once.
const READ_BYTES: usize = 64 << 10;

/// A client that is served here.
struct Client {
    socket: TcpStream,
    /// How its operations begin: everything before its commands.
    head: Vec<u8>,
    /// The operation in progress.
    sent: Option<Sent>,
    /// Whether the socket may have more to read, or its end. The poller does not say so a second time.
    has_more: bool,
    last_command: Option<usize>,
    active: Instant,
}

struct Sent {
    number: u64,
    commands: Vec<u8>,
    run: Run,
    began: Instant,
}

/// How often a command was used: calls, seconds, and for each number of binary digits how many calls took so many
/// microseconds.
#[derive(Clone)]
struct Usage {
    calls: u64,
    seconds: f64,
    sizes: [u64; SIZES],
}

const SIZES: usize = 40;
const UNUSED: Usage = Usage { calls: 0, seconds: 0.0, sizes: [0; SIZES] };

/// What Python has to do with the bytes of a client.
type Left<'py> = (u64, Bound<'py, PyBytes>);
/// An operation for the cluster, whether it only reads, and where its result belongs.
type Submitted<'py> = (Bound<'py, PyBytes>, bool, Bound<'py, Answer>);

#[pyclass]
pub struct PlainTraffic {
    poller: Poller,
    grammar: Grammar,
    names: Vec<Vec<u8>>,
    clients: HashMap<u64, Client>,
    usage: Vec<Usage>,
    run_bytes_max: usize,
    slow_seconds: f64,
    #[pyo3(set)]
    heavy_bytes: Option<usize>,
    last_number: u64,
    buffer: Vec<u8>,
    on_answer: Py<PyAny>,
    on_remarkable: Py<PyAny>,
}

#[pymethods]
impl PlainTraffic {
    #[new]
    fn new(
        names: Vec<(Vec<u8>, bool)>,
        limits: (usize, usize, usize, usize),
        on_answer: Py<PyAny>,
        on_remarkable: Py<PyAny>,
    ) -> PyResult<Self> {
        let (command_bytes_max, argument_bytes_max, arguments_max, run_bytes_max) = limits;
        let numbered = names.iter().enumerate().map(|(number, (name, reads))| (name.clone(), (number, *reads)));
        Ok(PlainTraffic {
            poller: Poller::open()?,
            grammar: Grammar { names: numbered.collect(), command_bytes_max, argument_bytes_max, arguments_max },
            usage: vec![UNUSED; names.len()],
            names: names.into_iter().map(|(name, _)| name).collect(),
            clients: HashMap::new(),
            run_bytes_max,
            slow_seconds: f64::INFINITY,
            heavy_bytes: None,
            last_number: 0,
            buffer: vec![0; READ_BYTES],
            on_answer,
            on_remarkable,
        })
    }

    fn fileno(&self) -> RawFd {
        self.poller.descriptor()
    }

    #[setter]
    fn set_slow_seconds(&mut self, seconds: f64) {
        self.slow_seconds = seconds;
    }

    fn only_reads(&self, commands: &[u8]) -> Option<bool> {
        self.grammar.read(commands).filter(|_| commands.len() <= self.run_bytes_max).map(|run| run.only_reads)
    }

    fn admit(&mut self, client: u64, descriptor: RawFd, head: Vec<u8>) -> PyResult<()> {
        if descriptor < 0 {
            return Err(PyOSError::new_err("the socket is closed"));
        }
        // SAFETY: the caller gives away a copy of the descriptor, which is open and which nobody else closes.
        let socket = TcpStream::from(unsafe { OwnedFd::from_raw_fd(descriptor) });
        self.poller.add(&socket, client)?;
        let (sent, has_more, last_command, active) = (None, false, None, Instant::now());
        self.clients.insert(client, Client { socket, head, sent, has_more, last_command, active });
        Ok(())
    }

    /// Lets go of a client. Returns its operation in progress, whether that only reads, and for how many seconds; the
    /// name of its last command; and for how many seconds it has sent nothing.
    fn dismiss<'py>(&mut self, py: Python<'py>, client: u64) -> Option<Dismissed<'py>> {
        let left = self.clients.remove(&client)?;
        let _ = self.poller.remove(&left.socket); // it fails only for a socket that is gone
        let sent = left
            .sent
            .map(|sent| (PyBytes::new(py, &sent.commands), sent.run.only_reads, sent.began.elapsed().as_secs_f64()));
        let last_command = left.last_command.map(|command| PyBytes::new(py, &self.names[command]));
        Some((sent, last_command, left.active.elapsed().as_secs_f64()))
    }

    #[getter]
    fn client_count(&self) -> usize {
        self.clients.len()
    }

    fn clients(&self) -> Vec<u64> {
        self.clients.keys().copied().collect()
    }

    /// How often commands were used since the last call.
    fn take_usage<'py>(&mut self, py: Python<'py>) -> Vec<(Bound<'py, PyBytes>, u64, f64, Vec<u64>)> {
        let used = self.names.iter().zip(&mut self.usage).filter(|(_, usage)| usage.calls > 0);
        used.map(|(name, usage)| {
            let Usage { calls, seconds, sizes } = std::mem::replace(usage, UNUSED);
            (PyBytes::new(py, name), calls, seconds, sizes.to_vec())
        })
        .collect()
    }

    /// Reads what has come, and what comes meanwhile, as long as something does. Returns the operations that follow from it,
    /// and what is left to Python.
    fn turn<'py>(slf: &Bound<'py, Self>) -> PyResult<(Vec<Submitted<'py>>, Vec<Left<'py>>)> {
        let (mut submitted, mut left) = (Vec::new(), Vec::new());
        let mut before = usize::MAX;
        // A client has one operation in progress at most, so this ends. What comes after bytes that are left to Python waits.
        while left.is_empty() && submitted.len() != before {
            before = submitted.len();
            Self::read_clients(slf, &mut submitted, &mut left)?;
        }
        Ok((submitted, left))
    }
}

type InProgress<'py> = (Bound<'py, PyBytes>, bool, f64);
type Dismissed<'py> = (Option<InProgress<'py>>, Option<Bound<'py, PyBytes>>, f64);

impl PlainTraffic {
    fn read_clients<'py>(
        slf: &Bound<'py, Self>,
        submitted: &mut Vec<Submitted<'py>>,
        left: &mut Vec<Left<'py>>,
    ) -> PyResult<()> {
        let py = slf.py();
        let this = &mut *slf.borrow_mut();
        for Event { number, is_last } in this.poller.events() {
            let Some(client) = this.clients.get_mut(&number) else { continue };
            if client.sent.is_some() {
                client.has_more = true;
                continue;
            }
            let size = match client.socket.read(&mut this.buffer) {
                Ok(size) => size,
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => continue,
                Err(_) => 0, // Python finds out what has happened
            };
            let data = &this.buffer[..size];
            let run = if size <= this.run_bytes_max { this.grammar.read(data) } else { None };
            let Some(run) = run else {
                left.push((number, PyBytes::new(py, data)));
                continue;
            };
            client.has_more = is_last || size == this.buffer.len();
            this.last_number += 1;
            client.active = Instant::now();
            client.last_command = run.commands.last().copied();
            let mut operation = Writer { data: client.head.clone() };
            operation.bytes(data);
            let is_done = AtomicBool::new(false);
            let answer = Answer { traffic: slf.clone().unbind(), client: number, number: this.last_number, is_done };
            submitted.push((PyBytes::new(py, &operation.data), run.only_reads, Bound::new(py, answer)?));
            client.sent = Some(Sent { number: this.last_number, commands: data.to_vec(), run, began: client.active });
        }
        Ok(())
    }

    /// Writes the replies to an operation. Returns the operation if Python has to take note of it, as it failed or was
    /// slow or large; and how many bytes were written. None: the client is not served here any more, or not by this
    /// operation.
    fn reply(&mut self, client: u64, number: u64, result: &[u8]) -> Option<(Option<Sent>, usize)> {
        let one = self.clients.get_mut(&client)?;
        let sent = one.sent.take_if(|sent| sent.number == number)?;
        if std::mem::take(&mut one.has_more) {
            let _ = self.poller.renew(&one.socket, client); // it fails only for a socket that is gone
        }
        let written = one.socket.write(result).unwrap_or(0);
        let count = sent.run.commands.len() as f64;
        let seconds = sent.began.elapsed().as_secs_f64() / count;
        let is_heavy = self.heavy_bytes.is_some_and(|heavy| sent.commands.len() + result.len() >= heavy);
        if seconds >= self.slow_seconds || is_heavy || may_have_error(result) {
            return Some((Some(sent), written));
        }
        for command in sent.run.commands {
            let usage = &mut self.usage[command];
            usage.calls += 1;
            usage.seconds += seconds;
            let digits = u64::BITS - ((seconds * 1e6) as u64).leading_zeros();
            usage.sizes[(digits as usize).min(SIZES - 1)] += 1;
        }
        Some((None, written))
    }
}

/// Whether there is an error among the replies, or something that looks like one.
fn may_have_error(result: &[u8]) -> bool {
    result.first() == Some(&b'-') || result.contains(&b'-') && result.windows(3).any(|bytes| bytes == b"\r\n-")
}

/// How a result ends if the last replies had no room. Python asks for them again.
const TOO_LARGE: &[u8] = b", ask for less at once\r\n";

/// Where the result of one operation belongs: `client.waiting.Receiver`.
#[pyclass(frozen)]
pub struct Answer {
    traffic: Py<PlainTraffic>,
    client: u64,
    number: u64,
    is_done: AtomicBool,
}

#[pymethods]
impl Answer {
    pub fn done(&self) -> bool {
        self.is_done.load(Ordering::Relaxed)
    }

    pub fn set_result(&self, py: Python<'_>, result: &Bound<'_, PyBytes>) -> PyResult<()> {
        self.is_done.store(true, Ordering::Relaxed);
        if result.as_bytes().ends_with(TOO_LARGE) {
            return self.tell_python(py, Some(result), None);
        }
        let traffic = self.traffic.bind(py);
        let replied = traffic.borrow_mut().reply(self.client, self.number, result.as_bytes());
        let Some((remarkable, written)) = replied else { return self.tell_python(py, Some(result), None) };
        if let Some(sent) = remarkable {
            let callback = traffic.borrow().on_remarkable.clone_ref(py);
            let commands = PyBytes::new(py, &sent.commands);
            callback.call1(py, (self.client, commands, result, sent.began.elapsed().as_secs_f64()))?;
        }
        if written < result.as_bytes().len() {
            let rest = PyBytes::new(py, &result.as_bytes()[written..]);
            return self.tell_python(py, Some(&rest), None);
        }
        Ok(())
    }

    fn set_exception(&self, py: Python<'_>, error: Bound<'_, PyAny>) -> PyResult<()> {
        self.is_done.store(true, Ordering::Relaxed);
        self.tell_python(py, None, Some(error))
    }
}

impl Answer {
    /// The client has to be served by Python from now on, which gets the result or the failure.
    fn tell_python(
        &self,
        py: Python<'_>,
        result: Option<&Bound<'_, PyBytes>>,
        error: Option<Bound<'_, PyAny>>,
    ) -> PyResult<()> {
        let callback = self.traffic.borrow(py).on_answer.clone_ref(py);
        callback.call1(py, (self.client, result, error)).map(|_| ())
    }
}
