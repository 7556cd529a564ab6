//! Gives the state back to the objects of Python's `Core`: what has changed since it was taken over.

use std::collections::HashMap;
use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyBytes, PyDict, PyList, PySet, PyTuple};

use super::batch::Request;
use super::effects::{Effect, Record, Trace};
use super::ordered::Ordered;
use super::places::{Places, Turn};
use super::state::{Interval, Log, Pace, Reach, Results, Tentative, Timed, Timers};
use super::waiting::{WaitingRequests, SEPARATE_BYTES};
use super::Replica;
use crate::python::{call, dict, field, get, set, Object};
use crate::wire::{Digest, Envelope, Reader, Writer};

/// `features.RECEIPTS`.
const RECEIPTS: u64 = 4;

impl Replica {
    /// Gives the state back, if it is here.
    pub fn give_back(&mut self, py: Python<'_>) -> PyResult<()> {
        if !self.is_here {
            return Ok(());
        }
        self.give_back_answered(py)?;
        self.give_back_reads(py, self.python.objects.reads.clone_ref(py).bind(py))?;
        let state = std::mem::take(&mut self.state);
        self.is_here = false;
        let core = self.python.objects.core.bind(py).clone();
        set!(core, now, state.now);
        set!(core, wall, state.wall);
        set!(core, last_executed, state.last_executed);
        set!(core, next_sequence_number, state.next_sequence_number);
        let Interval { start, size, filled_after, filled_until } = state.interval;
        set!(
            core,
            interval,
            self.python.tuple(py, &self.python.known.interval, (start, size, filled_after, filled_until))?
        );
        set!(core, commits_due, state.commits_due);
        set!(core, touched, PySet::new(py, state.touched.iter().chain(&state.advancing))?);
        set!(core, parked, PySet::new(py, &state.parked)?);
        let commits = state.held_commits.iter().map(|(number, digest)| {
            let fields = (state.view, *number, PyBytes::new(py, digest), self.python.settings.replica);
            self.python.known.commit.bind(py).call1(fields)
        });
        set!(core, held_commits, PyList::new(py, commits.collect::<PyResult<Vec<_>>>()?)?);
        let (tables, reads) = (self.python.objects.tables.bind(py), self.python.objects.reads.bind(py));
        set!(
            tables,
            agreed_time,
            self.python.tuple(py, &self.python.known.agreed_time, (state.time.now, state.time.proposed))?
        );
        set!(tables, seed, PyBytes::new(py, &state.seed));
        set!(reads, promised, state.promised);
        set!(reads, changed_at, state.changed_at);
        self.write_timers(py, &state.timers)?;
        self.write_pace(py, &state.pace)?;
        self.write_reach(py, &state.reach)?;
        let tentative = state.tentative.into_iter().map(|one| self.tentative_in_python(py, one, &state.log));
        set!(core, tentative, PyList::new(py, tentative.collect::<PyResult<Vec<_>>>()?)?);
        set!(core, proposed_at, state.proposed_at);
        set!(core, proposed_requests, state.proposed_requests);
        set!(self.python.objects.log.bind(py), highest_proposed, state.log.highest_proposed);
        if state.waiting_is_changed {
            self.write_waiting(py, &state.waiting)?;
        }
        *self.lent.log.lock().expect("nobody panics with the log") = state.log;
        let outbox = get!(core, outbox).cast_into::<PyList>()?;
        for effect in std::mem::take(&mut self.effects) {
            outbox.append(self.effect_in_python(py, effect)?)?;
        }
        Ok(())
    }

    /// The last replies of the sessions that executed something (`ReplicatedTables.record`, `LargeResults.put`).
    pub fn give_back_answered(&mut self, py: Python<'_>) -> PyResult<()> {
        let answered = std::mem::take(&mut self.state.answered);
        if answered.is_empty() {
            return Ok(());
        }
        self.state.large_bytes = 0;
        for ((client, session), (digest, results)) in std::mem::take(&mut self.state.large_results).iter() {
            // Only the client and the session of the request are looked at.
            let request = self.python.tuple(py, &self.python.known.turn, (PyBytes::new(py, client), session, 0))?;
            let results = in_python(py, results)?;
            call!(self.python.objects.large_results.bind(py), put, request, PyBytes::new(py, digest), results);
        }
        self.timestamps.clear();
        let tables = self.python.objects.tables.bind(py);
        let (rows, changed) = (dict!(tables, _rows), get!(tables, _changed).cast_into::<PySet>()?);
        for ((client, session), answered) in answered.iter() {
            let client = PyBytes::new(py, client);
            let row = rows.get_item(&client)?.expect("the client has an open session");
            let sessions = dict!(row, sessions);
            let row = sessions.get_item(session)?.expect("the session is open");
            set!(row, timestamp, answered.timestamp);
            set!(row, outcome, 0);
            match &answered.digest {
                None => set!(row, results, in_python(py, &answered.results)?),
                Some(digest) => set!(row, results, PyBytes::new(py, digest)),
            }
            if self.state.state_format >= RECEIPTS {
                set!(row, request, PyBytes::new(py, &answered.request));
                set!(row, sequence_number, answered.number);
                set!(row, time, answered.time);
            }
            sessions.del_item(session)?;
            sessions.set_item(session, row)?; // it was used last
            changed.add(client)?;
        }
        Ok(())
    }

    fn write_timers(&self, py: Python<'_>, timers: &Timers) -> PyResult<()> {
        let into = self.python.objects.timers.bind(py);
        set!(into, timeout, timers.timeout);
        match &timers.timed {
            Timed::Nothing => set!(into, timed, py.None()),
            Timed::Client(turn) => set!(into, timed, self.turn_in_python(py, turn)?),
            Timed::Number(number) => set!(into, timed, number),
        }
        set!(into, started, timers.started);
        set!(into, lagged_since, timers.lagged_since);
        set!(into, progress_since, timers.progress_since);
        set!(into, wrong_since, timers.wrong_since);
        set!(into, wrong_until, timers.wrong_until);
        set!(into, status_due, timers.status_due);
        set!(into, executed_at_status, timers.executed_at_status);
        set!(into, stuck_rounds, timers.stuck_rounds);
        Ok(())
    }

    fn turn_in_python<'py>(&self, py: Python<'py>, turn: &Turn) -> PyResult<Object<'py>> {
        self.python.tuple(py, &self.python.known.turn, (PyBytes::new(py, &turn.client), turn.session, turn.timestamp))
    }

    fn write_pace(&self, py: Python<'_>, pace: &Pace) -> PyResult<()> {
        let into = self.python.objects.pace.bind(py);
        set!(into, was_agreeing, pace.was_agreeing);
        set!(into, busy_until, pace.busy_until);
        set!(into, late_until, pace.late_until);
        if !pace.is_changed {
            return Ok(());
        }
        let samples = PyDict::new(py);
        for (client, sample) in pace.samples.iter() {
            let sample =
                self.python.tuple(py, &self.python.known.sample, (sample.session, sample.timestamp, sample.since))?;
            samples.set_item(PyBytes::new(py, client), sample)?;
        }
        set!(into, samples, samples);
        let ordered = pace.ordered.iter().map(|(number, client, since)| {
            self.python.tuple(py, &self.python.known.ordered, (*number, PyBytes::new(py, client), *since))
        });
        set!(into, ordered, PyList::new(py, ordered.collect::<PyResult<Vec<_>>>()?)?);
        let gaps = dict!(into, gaps);
        let before = gaps.copy()?;
        gaps.clear();
        for (client, times) in pace.gaps.iter() {
            let client = PyBytes::new(py, client);
            let queue = match before.get_item(&client)? {
                Some(queue) => queue,
                None => call!(get!(into, agreements), copy),
            };
            refill(&queue, times)?;
            gaps.set_item(client, queue)?;
        }
        refill(&get!(into, agreements), &pace.agreements)?;
        set!(into, proposed, pace.proposed);
        let by_client = |times: &Ordered<Digest, i64>| {
            times.iter().map(|(client, time)| (PyBytes::new(py, client), *time)).into_py_dict(py)
        };
        set!(into, pending_gaps, by_client(&pace.pending_gaps)?);
        set!(into, overruns, by_client(&pace.overruns)?);
        set!(into, null_overrun, pace.null_overrun);
        set!(into, shown, write_ordered(py, &pace.shown)?);
        set!(into, hurried, pace.hurried);
        set!(into, is_slow, pace.is_slow);
        Ok(())
    }

    fn write_reach(&self, py: Python<'_>, reach: &Reach) -> PyResult<()> {
        if !reach.is_changed {
            return Ok(());
        }
        let (into, vouched) = (self.python.objects.reach.bind(py), PyDict::new(py));
        for (number, (digest, since)) in reach.vouched.iter() {
            vouched.set_item(
                number,
                self.python.tuple(py, &self.python.known.vouched, (PyBytes::new(py, digest), *since))?,
            )?;
        }
        set!(into, vouched, vouched);
        set!(into, eager_until, reach.eager_until);
        set!(into, is_two_faced, reach.is_two_faced);
        Ok(())
    }

    fn tentative_in_python<'py>(&self, py: Python<'py>, tentative: Tentative, log: &Log) -> PyResult<Object<'py>> {
        if let Some(python) = tentative.python {
            return Ok(python.into_bound(py));
        }
        let batch = self.python.batch_in_python(py, log.contents().batches.bind(py), &tentative.batch)?;
        let requests = get!(batch, requests).cast_into::<PyTuple>()?;
        let mut executions = Vec::new();
        for (request, execution) in requests.iter().zip(&tentative.executions) {
            let verdict = (execution.is_new, execution.outcome, in_python(py, &execution.results)?);
            let verdict = self.python.tuple(py, &self.python.known.verdict, verdict)?;
            executions.push(self.python.tuple(
                py,
                &self.python.known.execution,
                (request, verdict, PyTuple::empty(py), py.None()),
            )?);
        }
        let fields = (tentative.number, batch, tentative.view, PyList::new(py, executions)?);
        self.python.tuple(py, &self.python.known.tentative, fields)
    }

    fn write_waiting(&self, py: Python<'_>, waiting: &WaitingRequests) -> PyResult<()> {
        let (into, large) = (self.python.objects.waiting.bind(py), get!(self.python.objects.waiting.bind(py), large));
        let mut known: HashMap<Digest, Object<'_>> = HashMap::new();
        // A request is decoded once while it waits, however often the state goes back and forth.
        let (entries_before, large_before) = (dict!(into, _entries), dict!(large, _by_digest));
        let key = |session: &(Digest, u64)| (PyBytes::new(py, &session.0), session.1);
        let mut held = |request: &Arc<Request>| -> PyResult<Object<'_>> {
            if let Some(present) = known.get(&request.digest) {
                return Ok(present.clone());
            }
            let frame = request.frame_in_python(py);
            let before = match request.frame.len() > SEPARATE_BYTES {
                true => large_before.get_item(PyBytes::new(py, &request.digest))?,
                false => entries_before.get_item(key(&request.key()))?,
            };
            match before {
                Some(waiting) if field(&waiting, 2)?.is(&frame) => {
                    known.insert(request.digest, waiting.clone());
                    return Ok(waiting);
                }
                _ => (),
            }
            let message = self.python.known.decode.bind(py).call1((PyBytes::new(py, &request.payload),))?;
            let fields = (message, PyBytes::new(py, &request.digest), frame);
            let waiting = self.python.tuple(py, &self.python.known.waiting, fields)?;
            known.insert(request.digest, waiting.clone());
            Ok(waiting)
        };
        let (entries, ready, earlier, by_digest) = (PyDict::new(py), PyDict::new(py), PyDict::new(py), PyDict::new(py));
        for (session, request) in waiting.entries.iter() {
            entries.set_item(key(session), held(request)?)?;
        }
        for (session, requests) in waiting.large.earlier.iter() {
            earlier.set_item(key(session), requests.iter().map(&mut held).collect::<PyResult<Vec<_>>>()?)?;
        }
        for (digest, request) in waiting.large.by_digest.iter() {
            by_digest.set_item(PyBytes::new(py, digest), held(request)?)?;
        }
        for (client, sessions) in waiting.ready.iter() {
            let of_client = PyDict::new(py);
            for (session, _) in sessions.iter() {
                let request = waiting.entries.get(session).expect("what is ready waits");
                of_client.set_item(key(session), held(request)?)?;
            }
            ready.set_item(PyBytes::new(py, client), of_client)?;
        }
        let kept_back = PyDict::new(py);
        for (session, since) in waiting.kept_back.iter() {
            kept_back.set_item(key(session), since)?;
        }
        set!(into, _entries, entries);
        set!(into, _ready, ready);
        set!(into, _kept_back, kept_back);
        set!(into, _bytes, write_by_client(py, &waiting.bytes)?);
        set!(into, total_bytes, waiting.total_bytes);
        set!(large, _earlier, earlier);
        set!(large, _by_digest, by_digest);
        set!(large, _bytes, write_by_client(py, &waiting.large.bytes)?);
        self.write_places(&get!(into, _places), &waiting.places)
    }

    fn write_places(&self, into: &Object<'_>, places: &Places) -> PyResult<()> {
        let py = into.py();
        let (sessions, crowds, turns) = (PyDict::new(py), PyDict::new(py), PyDict::new(py));
        for (client, of_client) in places.sessions.iter() {
            sessions.set_item(PyBytes::new(py, client), write_ordered(py, of_client)?)?;
        }
        for (size, clients) in places.crowds.iter() {
            let crowd = PyDict::new(py);
            for (client, _) in clients.iter() {
                crowd.set_item(PyBytes::new(py, client), py.None())?;
            }
            crowds.set_item(size, crowd)?;
        }
        for (client, turn) in places.turns.iter() {
            turns.set_item(PyBytes::new(py, client), self.turn_in_python(py, turn)?)?;
        }
        set!(into, _sessions, sessions);
        set!(into, _crowds, crowds);
        set!(into, _most, places.most);
        set!(into, _turns, turns);
        Ok(())
    }

    /// An effect as Python's rules have it.
    pub fn effect_in_python<'py>(&self, py: Python<'py>, effect: Effect) -> PyResult<Object<'py>> {
        let message = |frame: &[u8]| {
            let envelope = Envelope::read(frame).expect("the frame was read or written here");
            self.python.known.decode.bind(py).call1((PyBytes::new(py, envelope.payload),))
        };
        match effect {
            Effect::Python(effect) => Ok(effect.into_bound(py)),
            Effect::Persist(record) => {
                self.python.tuple(py, &self.python.known.persist, (self.record_in_python(py, &record)?,))
            }
            Effect::Broadcast(frame) => {
                self.python.tuple(py, &self.python.known.broadcast, (message(&frame)?, PyBytes::new(py, &frame)))
            }
            Effect::Send(receiver, frame) => {
                self.python.tuple(py, &self.python.known.send, (receiver, message(&frame)?, PyBytes::new(py, &frame)))
            }
            Effect::Reply(_, frame) => {
                self.python.tuple(py, &self.python.known.send_reply, (message(&frame)?, PyBytes::new(py, &frame)))
            }
            Effect::Trace(trace) => self.trace_in_python(py, &trace),
        }
    }

    fn record_in_python<'py>(&self, py: Python<'py>, record: &Record) -> PyResult<Object<'py>> {
        let known = &self.python.known;
        let bytes = |digest: &Digest| PyBytes::new(py, digest);
        match record {
            Record::Batch { number, batch } => {
                let mut writer = Writer::with_capacity(batch.size);
                batch.write(&mut writer);
                let fields = (*number, bytes(&batch.digest), PyBytes::new(py, &writer.data));
                known.batch_record.bind(py).call1(fields)
            }
            Record::PrePrepared { number, digest, view } => {
                known.pre_prepared_record.bind(py).call1((*number, bytes(digest), *view, PyBytes::new(py, b"")))
            }
            Record::Prepared { number, digest, view } => {
                known.prepared_record.bind(py).call1((*number, bytes(digest), *view, PyTuple::empty(py)))
            }
            Record::Decided { number, digest } => known.decided_record.bind(py).call1((*number, bytes(digest))),
        }
    }

    fn trace_in_python<'py>(&self, py: Python<'py>, trace: &Trace) -> PyResult<Object<'py>> {
        let details = PyDict::new(py);
        let event = match trace {
            Trace::Step { event, view, number, digest } => {
                details.set_item("view", view)?;
                details.set_item("sequence_number", number)?;
                details.set_item("digest", PyBytes::new(py, digest))?;
                *event
            }
            Trace::Executed { number, digest, requests } => {
                details.set_item("sequence_number", number)?;
                details.set_item("digest", PyBytes::new(py, digest))?;
                let requests = requests.iter().map(|(client, session, timestamp, outcome)| {
                    (PyBytes::new(py, client), *session, *timestamp, *outcome)
                });
                details.set_item("requests", PyList::new(py, requests)?)?;
                "executed"
            }
        };
        self.python.tuple(py, &self.python.known.trace, (event, details))
    }
}

/// Results as Python has them: bytes, or None where there is none.
fn in_python<'py>(py: Python<'py>, results: &Results) -> PyResult<Bound<'py, PyTuple>> {
    let mut reader = Reader::new(&results.written);
    let count = reader.array(usize::MAX).expect("results are an array");
    let results = (0..count).map(|_| {
        let is_nil = reader.is_nil();
        (!is_nil).then(|| PyBytes::new(py, reader.bytes().expect("a result is bytes, or nothing")))
    });
    PyTuple::new(py, results.collect::<Vec<_>>())
}

/// Gives a deque these contents.
fn refill(queue: &Object<'_>, times: &std::collections::VecDeque<i64>) -> PyResult<()> {
    call!(queue, clear);
    call!(queue, extend, times.iter().copied().collect::<Vec<_>>());
    Ok(())
}

fn write_ordered<'py, K, V>(py: Python<'py>, table: &Ordered<K, V>) -> PyResult<Bound<'py, PyDict>>
where
    K: Clone + Eq + std::hash::Hash + IntoPyObject<'py>,
    V: Copy + IntoPyObject<'py>,
{
    let into = PyDict::new(py);
    for (key, value) in table.iter() {
        into.set_item(key.clone(), *value)?;
    }
    Ok(into)
}

fn write_by_client<'py>(py: Python<'py>, table: &Ordered<Digest, usize>) -> PyResult<Bound<'py, PyDict>> {
    let into = PyDict::new(py);
    for (client, value) in table.iter() {
        into.set_item(PyBytes::new(py, client), value)?;
    }
    Ok(into)
}
