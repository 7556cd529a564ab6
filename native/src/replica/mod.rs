//! The normal case of a replica in a calm view, compiled: requests, PRE-PREPARE, PREPARE, COMMIT, execution and replies.
//!
//! The truth about the protocol is `quorate.core`. Each function here does what the Python function of the same name
//! does, and gives the same effects. It works on what the replica remembers in a form of its own (`State`), which is
//! taken over from the objects of Python's `Core` (`take_over`) and given back to them (`give_back`). Whatever is
//! unusual is left to Python: a view change, a READ, a checkpoint, a client that is unknown. Only what has changed since
//! is given back. `allowance` keeps a liar from slowing a replica down by making it go back and forth.

mod agreement;
mod allowance;
pub mod attempts;
mod awaits;
mod batch;
mod effects;
mod estimates;
mod execution;
mod give_back;
mod known;
mod lent;
mod meter;
mod missing_proposals;
mod ordered;
mod pace;
mod places;
mod reads;
mod reception;
mod replay;
mod requests;
mod settle;
mod state;
mod suspicion;
mod take_over;
mod turns;
mod waiting;

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};

use allowance::Allowance;
use batch::{Batch, Session};
use effects::{Effect, Record, Trace};
use known::{ClientKeys, Keyring, Keys, Known, PythonCore};
use lent::LentLog;
use state::{LogEvent, Slot, State};
pub use turns::Turns;

use crate::failure::{has_failed, note_failure, raise_if_failed};
use crate::links::{Peer, Role, Switchboard};
use crate::python::{dict, field, get, Object};
use crate::signatures::Signatures;
use crate::wire::{self, Digest, Writer};

/// Why the compiled rules do not go on.
pub enum Stop {
    /// Python has to go on. Everything was given back.
    Unusual,
    Failed(PyErr),
}

impl<E: Into<PyErr>> From<E> for Stop {
    fn from(error: E) -> Self {
        Stop::Failed(error.into())
    }
}

/// The result of a step that may leave the turn to Python. Python begins the rule anew, so a rule may take such a step
/// only before it has changed anything, or as its last.
type Turn<T> = Result<T, Stop>;

/// What a client may do, as far as it concerns the normal case.
pub struct Grant {
    /// Whether it may use the cluster, and change what it likes.
    is_ordinary: bool,
    /// Whether it has suspensions (`core.penalties`), which only Python applies and removes.
    is_suspended: bool,
    prefixes: Py<PyAny>,
    is_administrator: Py<PyAny>,
}

pub struct Replica {
    python: Arc<PythonCore>,
    lent: Arc<LentLog>,
    keyring: Option<Keyring>,
    signatures: Signatures,
    /// How many more calls a service may nest than would follow from the calls in progress here (GUARD-5).
    nesting: i64,
    /// How deep calls may be nested when no service is called, while one is.
    recursion_limit: Cell<Option<i64>>,
    /// Whether the state is here, and not in the objects of Python.
    is_here: bool,
    allowance: Allowance,
    /// How often Python was asked in the middle of a turn.
    asked: u64,
    state: State,
    effects: Vec<Effect>,

    // What was looked up in Python since the state was taken over.
    keys: Keys,
    client_keys: HashMap<Digest, Option<ClientKeys>>,
    grants: HashMap<Digest, Option<Arc<Grant>>>,
    timestamps: HashMap<Session, Option<u64>>,
}

/// Frames of a link that Python has to open.
type LeftOver<'py> = (u64, Vec<Bound<'py, PyBytes>>);

/// What the links have brought in one turn.
struct Received<'py> {
    left: Vec<LeftOver<'py>>,
    /// Frames with a wrong MAC, and their links. Python only has to count them.
    refused: Vec<(u64, Bound<'py, PyBytes>)>,
    /// Links by which clients take part from now on.
    users: Vec<u64>,
    has_come: bool,
}

/// The compiled rules of one replica.
#[pyclass(frozen)]
pub struct NormalCase {
    replica: Mutex<Replica>,
    /// The log while Python has the rest of the state.
    lent: Arc<LentLog>,
}

#[pymethods]
impl NormalCase {
    #[new]
    #[pyo3(signature = (core, nesting = 0, keyring = None))]
    fn new(core: Object<'_>, nesting: i64, keyring: Option<Object<'_>>) -> PyResult<Self> {
        let python = Arc::new(PythonCore::of(&core)?);
        let lent = Arc::new(LentLog { python: python.clone(), log: Mutex::default() });
        let replica = Replica {
            python,
            lent: lent.clone(),
            signatures: Signatures::of(match &keyring {
                Some(keyring) => get!(keyring, domain).extract()?,
                None => Vec::new(),
            }),
            keyring: keyring.map(|keyring| Keyring::of(&keyring)).transpose()?,
            nesting,
            recursion_limit: Cell::new(None),
            is_here: false,
            allowance: Allowance::default(),
            asked: 0,
            state: State::default(),
            effects: Vec::new(),
            keys: Keys::default(),
            client_keys: HashMap::new(),
            grants: HashMap::new(),
            timestamps: HashMap::new(),
        };
        Ok(NormalCase { replica: Mutex::new(replica), lent })
    }

    /// Takes in an authentic frame; false: nothing has happened, and Python has to take it.
    fn receive(&self, py: Python<'_>, frame: &[u8], now: i64, wall: i64) -> PyResult<bool> {
        self.replica()?.receive(py, frame, now, wall)
    }

    /// Checks a frame that came by the link of the replica *peer*, or of a client with this key, and takes it in; false:
    /// nothing has happened, and Python has to take it, or refuse it.
    fn take(&self, py: Python<'_>, frame: &[u8], peer: Option<u64>, key: &[u8], now: i64, wall: i64) -> PyResult<bool> {
        self.replica()?.take(py, frame, peer, key, now, wall)
    }

    /// The effects of this turn; None: Python has to draw the conclusions.
    fn settle<'py>(&self, py: Python<'py>, now: i64, wall: i64) -> PyResult<Option<Vec<Object<'py>>>> {
        let mut replica = self.replica()?;
        if !replica.settle(py, now, wall)? {
            return Ok(None);
        }
        let effects = std::mem::take(&mut replica.effects);
        effects.into_iter().map(|effect| replica.effect_in_python(py, effect)).collect::<PyResult<_>>().map(Some)
    }

    /// When `settle` has to be called at the latest; None: Python has to say it.
    fn next_deadline(&self, py: Python<'_>) -> PyResult<Option<i64>> {
        self.replica()?.next_deadline(py)
    }

    /// `Core.last_executed`; None: Python has the state.
    fn last_executed(&self) -> PyResult<Option<u64>> {
        let replica = self.replica()?;
        Ok(replica.is_here.then_some(replica.state.last_executed))
    }

    /// `Replica.parked_requests`; None: Python has the state.
    fn parked_requests<'py>(&self, py: Python<'py>) -> PyResult<Option<Vec<Bound<'py, PyBytes>>>> {
        let replica = self.replica()?;
        let state = &replica.state;
        let parked = state.parked.iter().filter_map(|number| state.log.slots[number].parked.as_ref());
        let entries = parked.flat_map(|parked| &parked.proposal.entries);
        Ok(replica.is_here.then(|| entries.map(|entry| PyBytes::new(py, entry.digest())).collect()))
    }

    /// Gives the state back to the objects of Python, if it is here, but for the contents of the log. While a turn is
    /// taken, and after a failure, somebody who only wants to look sees the state as it was before.
    fn give_back(&self, py: Python<'_>) -> PyResult<()> {
        match self.replica.try_lock() {
            Ok(mut replica) if !has_failed() => replica.give_back(py).inspect_err(note),
            _ => Ok(()),
        }
    }

    /// Gives the contents of the log back too.
    fn give_back_log(&self, py: Python<'_>) -> PyResult<()> {
        self.give_back(py)?;
        if has_failed() {
            return Ok(());
        }
        self.lent.give_back(py).inspect_err(note)
    }

    /// `MessageLog.move_low_watermark`; false: Python has the contents of the log.
    fn move_low_watermark(&self, py: Python<'_>, sequence_number: u64) -> PyResult<bool> {
        self.lent.move_low_watermark(py, sequence_number)
    }

    /// Runs an operation as `settle` does, to see how deep its calls may be nested.
    fn run_batch(&self, core: Object<'_>, _number: i64, _batch: Object<'_>) -> PyResult<()> {
        self.replica()?.run_alone(PyBytes::new(core.py(), b"").into_any())
    }
}

impl NormalCase {
    /// Takes in what has come by these links, up to so many frames.
    fn receive_from<'py>(
        &self,
        py: Python<'py>,
        sockets: &mut Switchboard,
        frames_max: usize,
        now: i64,
        wall: i64,
    ) -> PyResult<Received<'py>> {
        let mut replica = self.replica()?;
        let (mut left, mut users, mut has_come): (Vec<LeftOver<'py>>, _, _) = (Vec::new(), Vec::new(), false);
        let (mut refused, mut failure) = (Vec::new(), None);
        let throttled = replica.python.objects.meter.throttled(py)?;
        sockets.receive(frames_max, |link, peer, frame| {
            if failure.is_some() {
                return; // a rule is broken
            }
            has_come = true;
            let (id, key) = match peer {
                Peer::Replica(id) => (Some(*id), &[][..]),
                Peer::Client(key) => (None, &key[..]),
            };
            let may_wait = match &throttled {
                Some(throttled) if id.is_none() => throttled.contains(PyBytes::new(py, key)),
                _ => Ok(false),
            };
            match may_wait.and_then(|may_wait| Ok(!may_wait && replica.take(py, frame, id, key, now, wall)?)) {
                Ok(true) if id.is_none() => users.push(link),
                Ok(true) => (),
                // A frame that is left to Python may be a NEW-KEY, under which the later ones are authentic.
                Ok(false) if left.is_empty() && replica.has_wrong_mac(frame, id) => {
                    refused.push((link, PyBytes::new(py, frame)));
                }
                Ok(false) => match left.last_mut() {
                    Some((last, frames)) if *last == link => frames.push(PyBytes::new(py, frame)),
                    _ => left.push((link, vec![PyBytes::new(py, frame)])),
                },
                Err(error) => failure = Some(error),
            }
        });
        users.retain(|link| sockets.note(*link, Role::User));
        match failure {
            Some(error) => Err(error),
            None => Ok(Received { left, refused, users, has_come }),
        }
    }

    fn replica(&self) -> PyResult<MutexGuard<'_, Replica>> {
        raise_if_failed()?;
        self.replica.try_lock().map_err(|_| {
            pyo3::exceptions::PyRuntimeError::new_err("a replica's rules were called while they draw their conclusions")
        })
    }
}

/// The state was given back in part, and the rest is lost. Whoever wanted it may not be in a turn.
fn note(error: &PyErr) {
    note_failure(error.to_string());
}

/// What all parts of the rules use.
impl Replica {
    fn primary_of(&self, view: u64) -> u64 {
        view % self.python.settings.replica_count
    }

    fn primary(&self) -> u64 {
        self.primary_of(self.state.view)
    }

    fn is_primary(&self) -> bool {
        self.primary() == self.python.settings.replica
    }

    /// h < n <= H.
    fn is_in_window(&self, number: u64) -> bool {
        let low = self.state.log.low_watermark;
        low < number && number <= low + self.python.settings.window
    }

    /// How long a replica waits for something that may simply be late (`Core.patience`).
    fn patience(&self) -> i64 {
        self.python.settings.status_interval / 10 + self.state.network.round_trip
    }

    /// Leaves the rest of the turn to Python.
    fn leave<T>(&mut self, py: Python<'_>) -> Turn<T> {
        self.give_back(py)?;
        Err(Stop::Unusual)
    }

    /// Calls a function of the Python rules with the core, and goes on.
    fn ask<'py>(&mut self, py: Python<'py>, function: impl Fn(&Known) -> &Py<PyAny>) -> Turn<Object<'py>> {
        self.ask_with(py, function, None)
    }

    /// The same, with the number of a batch.
    fn ask_with<'py>(
        &mut self,
        py: Python<'py>,
        function: impl Fn(&Known) -> &Py<PyAny>,
        number: Option<u64>,
    ) -> Turn<Object<'py>> {
        let (now, wall) = (self.state.now, self.state.wall);
        self.asked += 1;
        self.give_back(py)?;
        let (function, core) = (function(&self.python.known).bind(py), &self.python.objects.core);
        let answer = match number {
            Some(number) => function.call1((core, number))?,
            None => function.call1((core,))?,
        };
        if self.take_over(py, now, wall)? {
            Ok(answer)
        } else {
            Err(Stop::Unusual)
        }
    }

    fn persist(&mut self, record: Record) {
        self.effects.push(Effect::Persist(record));
    }

    fn trace(&mut self, event: &'static str, number: u64, digest: Digest) {
        if self.python.settings.is_tracing {
            let view = self.state.view;
            self.effects.push(Effect::Trace(Trace::Step { event, view, number, digest }));
        }
    }

    /// Seals a PRE-PREPARE, PREPARE or COMMIT of this replica.
    fn seal(&self, kind: u64, number: u64, digest: &Digest, attachments: &[&[u8]]) -> Bytes {
        let mut payload = Writer::with_capacity(64);
        payload.array(5).natural(kind).natural(self.state.view).natural(number).bytes(digest);
        payload.natural(self.python.settings.replica);
        wire::seal(&payload.data, &self.keys.to_replicas, attachments).into()
    }

    /// Makes sure that the slot of a number is here. False: there is none.
    fn find_slot(&mut self, py: Python<'_>, number: u64) -> Turn<bool> {
        match self.state.log.read_slot(py, number, &mut self.allowance)? {
            Some(is_there) => Ok(is_there),
            None => self.leave(py),
        }
    }

    /// `MessageLog.slot`.
    fn slot(&mut self, py: Python<'_>, number: u64) -> Turn<&mut Slot> {
        if !self.find_slot(py, number)? {
            self.state.log.created.push(number);
            self.state.log.slots.insert(number, Slot { is_changed: true, ..Slot::default() });
        }
        Ok(self.known_slot(number))
    }

    /// A slot that is here.
    fn known_slot(&mut self, number: u64) -> &mut Slot {
        self.state.log.slots.get_mut(&number).expect("the slot was found before")
    }

    /// `MessageLog.batch`.
    fn batch(&mut self, py: Python<'_>, digest: &Digest) -> Turn<Option<Arc<Batch>>> {
        if let Some((batch, _)) = self.state.log.batches.get(digest) {
            return Ok(Some(batch.clone()));
        }
        let null = batch::batch_digest(0, std::iter::empty());
        if *digest == null {
            return Ok(Some(Arc::new(Batch::new(null, 0, Vec::new()))));
        }
        let Some(held) = self.state.log.contents().batches.bind(py).get_item(PyBytes::new(py, digest))? else {
            return Ok(None);
        };
        let number = field(&held, 1)?.extract()?;
        let Some(batch) = self.decode_batch(&field(&held, 0)?)? else { return self.leave(py) };
        self.state.log.batches.insert(*digest, (batch.clone(), number));
        Ok(Some(batch))
    }

    /// A batch of Python's. None: only Python can read one of its requests, or the batch is not in its shortest form.
    fn decode_batch(&mut self, batch: &Object<'_>) -> PyResult<Option<Arc<Batch>>> {
        let mut requests = Vec::new();
        for (frame, digest) in
            get!(batch, frames).cast::<PyTuple>()?.iter().zip(get!(batch, digests).cast::<PyTuple>()?)
        {
            let Some(request) = self.read_request(&frame, &digest)? else { return Ok(None) };
            requests.push(request);
        }
        let read = Batch::new(get!(batch, digest).extract()?, get!(batch, time).extract()?, requests);
        Ok((read.size == get!(batch, size).extract::<usize>()?).then(|| Arc::new(read)))
    }

    /// `MessageLog.hold`.
    fn hold(&mut self, py: Python<'_>, batch: &Arc<Batch>, number: u64) -> PyResult<bool> {
        let present = match self.state.log.batches.get(&batch.digest) {
            Some((_, present)) => Some(*present),
            None => match self.state.log.contents().batches.bind(py).get_item(PyBytes::new(py, &batch.digest))? {
                Some(held) => Some(field(&held, 1)?.extract::<u64>()?),
                None => None,
            },
        };
        if present.is_some_and(|present| present >= number) {
            return Ok(false);
        }
        self.state.log.batches.insert(batch.digest, (batch.clone(), number));
        self.state.log.events.push(LogEvent::Held(batch.clone(), number));
        Ok(true)
    }

    /// What a client may do. None: it may not use the cluster, or it is a replica.
    fn grant(&mut self, py: Python<'_>, client: &Digest) -> PyResult<Option<Arc<Grant>>> {
        if let Some(known) = self.grants.get(client) {
            return Ok(known.clone());
        }
        let row = dict!(self.python.objects.access.bind(py), _rows).get_item(PyBytes::new(py, client))?;
        let grant = match row {
            Some(row)
                if get!(row, revoked_at).extract::<u64>()? == 0
                    && !self.python.settings.replica_keys.contains(client) =>
            {
                let grant = get!(row, grant);
                let penalties = get!(self.python.objects.tables.bind(py), penalties);
                let is_suspended = match dict!(penalties, rows).get_item(PyBytes::new(py, client))? {
                    Some(penalty) => get!(penalty, suspended).is_truthy()?,
                    None => false,
                };
                Some(Arc::new(Grant {
                    is_ordinary: !is_suspended && !get!(grant, is_read_only).is_truthy()?,
                    is_suspended,
                    prefixes: get!(grant, prefixes).unbind(),
                    is_administrator: get!(grant, is_administrator).unbind(),
                }))
            }
            _ => None,
        };
        self.grants.insert(*client, grant.clone());
        Ok(grant)
    }

    /// The timestamp that a session executed last; None: it is not open.
    fn last_timestamp(&mut self, py: Python<'_>, session: &Session) -> PyResult<Option<u64>> {
        if let Some(answered) = self.state.answered.get(session) {
            return Ok(Some(answered.timestamp));
        }
        if let Some(known) = self.timestamps.get(session) {
            return Ok(*known);
        }
        let mut timestamp = None;
        if let Some(row) = dict!(self.python.objects.tables.bind(py), _rows).get_item(PyBytes::new(py, &session.0))? {
            if let Some(session) = dict!(row, sessions).get_item(session.1)? {
                timestamp = Some(get!(session, timestamp).extract()?);
            }
        }
        self.timestamps.insert(*session, timestamp);
        Ok(timestamp)
    }

    /// The keys that are shared with a client. None: its key is not usable.
    fn client_keys(&mut self, py: Python<'_>, client: &Digest) -> PyResult<Option<&ClientKeys>> {
        if !self.client_keys.contains_key(client) {
            let keys = match &self.keyring {
                Some(keyring) => keyring.of_client(py, client)?,
                None => None,
            };
            self.client_keys.insert(*client, keys);
        }
        Ok(self.client_keys[client].as_ref())
    }
}
