//! `core.execution`: what is ready is executed in order, each request once, and answered.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use pyo3::exceptions::{PyException, PyRecursionError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};
use sha2::{Digest as _, Sha256};

use super::attempts::NOWHERE;
use super::batch::{Batch, Request};
use super::effects::{Effect, Trace};
use super::meter::Kind;
use super::state::{AgreedTime, Answered, ExecutedRequest, Phase, Results, Tentative, TIME_MAX};
use super::{Grant, Replica, Turn};
use crate::clocks;
use crate::python::{get, set, Object};
use crate::redis::HotCommands;
use crate::state::sha256;
use crate::wire::{self, Digest, Writer, REPLY};

pyo3::create_exception!(quorate_native, AlarmRaised, PyException, "The batch has used up the headroom.");

/// `protocol.Outcome.EXECUTED`.
const EXECUTED: u64 = 0;
/// `features.REQUEST_BUDGET`.
const REQUEST_BUDGET: u64 = 4;
/// `budget.UNITS_PER_WORK_MS`.
const UNITS_PER_WORK_MS: i64 = 100_000;
/// Of larger results a session's row has only the digest (`tables.KEPT_BYTES_MAX`).
const KEPT_BYTES_MAX: usize = 4096;
/// Results up to this size are always sent whole (`digests.WHOLE_BYTES_MAX`).
const WHOLE_BYTES_MAX: usize = 256;
/// The calls of a service may be nested so deep (`nesting.NESTED_CALLS`).
const NESTED_CALLS: i64 = 1000;
/// If the agreed time is ahead of a proposal by more, the clocks were set back.
const AHEAD_MAX: i64 = 60_000_000;
/// While the agreed time is ahead, a larger step of the clocks between two batches is a jump.
const STEP_MAX: i64 = 60_000_000;
const STEP_BACK_MAX: i64 = 600_000_000;
/// `guard.DEADLINE_MAX`.
const DEADLINE_MAX: i64 = 1 << 62;
/// So many bytes of results wait here to be given to Python's `LargeResults`.
const LARGE_BYTES_MAX: usize = 16 << 20;
/// Nobody can see and skip a batch that ends sooner, so the list of skipped batches is not read again after it.
const SLOW_BATCH: Duration = Duration::from_millis(20);

impl AgreedTime {
    fn is_halted(self, wall: i64) -> bool {
        self.proposed == 0 && self.now - wall > AHEAD_MAX
    }

    fn has_jumped(self, wall: i64) -> bool {
        !(-STEP_BACK_MAX..=STEP_MAX).contains(&wall.saturating_sub(self.proposed))
    }

    fn until_tick(self, wall: i64) -> i64 {
        if self.has_jumped(wall) {
            return 0;
        }
        (STEP_MAX / 2 - (wall - self.proposed)).max(0)
    }

    /// `AgreedTime.after`.
    fn after(self, proposed: i64, state_format: u64) -> Self {
        if proposed >= self.now || state_format < 2 {
            return AgreedTime { now: proposed.max(self.now + 1), proposed: 0 };
        }
        if self.proposed == 0 {
            return AgreedTime { now: self.now + 1, proposed: if self.is_halted(proposed) { proposed } else { 0 } };
        }
        if state_format >= 3 && proposed != 0 && self.has_jumped(proposed) {
            return AgreedTime { now: self.now + 1, proposed };
        }
        let passed = (proposed - self.proposed).max(0);
        AgreedTime { now: self.now + (passed * 7 / 8).max(1), proposed: self.proposed.max(proposed) }
    }
}

impl Replica {
    /// The time of `ReplicatedTables.advance`.
    fn time_after(&self, proposed: i64) -> AgreedTime {
        self.state.time.after(proposed, self.state.state_format)
    }

    /// `ReplicatedTables.time_until`.
    pub fn time_until(&self, deadline: Option<i64>) -> Option<i64> {
        let (wall, time, state_format) = (self.state.wall, self.state.time, self.state.state_format);
        let wait = (time.proposed != 0 && state_format >= 3).then(|| time.until_tick(wall));
        let is_halted = state_format > 1 && time.is_halted(wall);
        let left = deadline.map(|deadline| if is_halted { 0 } else { (deadline - self.time_after(wall).now).max(0) });
        wait.into_iter().chain(left).min()
    }

    /// `execution.execute_ready`.
    pub fn execute_ready(&mut self, py: Python<'_>) -> Turn<()> {
        loop {
            let number = self.state.last_executed + 1;
            if !self.find_slot(py, number)? {
                return Ok(());
            }
            let slot = self.known_slot(number);
            let Some(decided) = slot.decided else {
                while self.execute_tentatively(py)? {}
                return Ok(());
            };
            let Some(batch) = self.batch(py, &decided)? else { return self.leave(py) };
            let is_before_checkpoint = number % self.python.settings.checkpoint_interval == 0;
            if is_before_checkpoint && self.state.hashing.is_some() {
                set!(self.python.objects.checkpoints.bind(py), is_late, true);
                return Ok(()); // `checkpoints.has_to_wait`
            }
            if batch.requests.is_empty() {
                return self.ask(py, |known| &known.execute_ready).map(|_| ());
            }
            match self.state.tentative.front().map(|first| (first.batch.digest, first.view)) {
                Some(first) if first == (batch.digest, self.state.view) => {
                    let tentative = self.state.tentative.pop_front().expect("it was there a moment ago");
                    if self.python.settings.batches_in_flight <= self.state.tentative.len() as u64 + 1 {
                        self.state.pace.busy_until = self.state.now; // `slow_primary.confirmed`
                    }
                    self.finish(py, number, &batch, &tentative.executions)?;
                }
                None if self.is_ordinary(py, number, &batch)? => {
                    let Some(executions) = self.try_batch(py, number, &batch)? else { return self.leave(py) };
                    self.note_execution(number);
                    self.answer(py, &batch, &executions, false)?;
                    self.finish(py, number, &batch, &executions)?;
                }
                _ => return self.ask(py, |known| &known.execute_ready).map(|_| ()),
            }
        }
    }

    /// `execution.execute_tentatively` (TENT-1).
    fn execute_tentatively(&mut self, py: Python<'_>) -> Turn<bool> {
        let (number, view) = (self.state.last_run() + 1, self.state.view);
        if !self.python.settings.is_tentative
            || self.state.tentative.back().is_some_and(|last| last.view != view)
            || !self.find_slot(py, number)?
            || !self.has_come(number, Phase::Prepared)
        {
            return Ok(false);
        }
        let digest = self.known_slot(number).digest.expect("what is prepared has a digest");
        let Some(batch) = self.batch(py, &digest)? else { return Ok(false) };
        if !self.may_be_undone(number, &batch) || self.state.attempts.are_backing_off(py, number)? {
            return Ok(false);
        }
        if !self.is_ordinary(py, number, &batch)? {
            return self.ask(py, |known| &known.execute_ready).map(|_| false);
        }
        let Some(executions) = self.try_batch(py, number, &batch)? else { return self.leave(py) };
        self.note_execution(number);
        self.trace("executed-tentatively", number, digest);
        self.answer(py, &batch, &executions, true)?;
        self.state.tentative.push_back(Tentative { number, batch, view, executions, python: None });
        Ok(true)
    }

    /// `execution.may_be_undone` (TENT-2).
    fn may_be_undone(&self, number: u64, batch: &Batch) -> bool {
        number % self.python.settings.checkpoint_interval != 0
            && !batch.requests.is_empty()
            && batch.requests.iter().all(|request| request.session != 0)
    }

    /// Whether all requests of a batch are new ones of open sessions, of clients that may change what they like. Python
    /// executes the others, what is replayed (DISK-7), and everything during the disk alarm (SPACE-3).
    fn is_ordinary(&mut self, py: Python<'_>, number: u64, batch: &Batch) -> PyResult<bool> {
        if number <= self.state.replay.until || batch.time > TIME_MAX as u64 || self.state.disk_alarm {
            return Ok(false);
        }
        let mut sessions = HashSet::with_capacity(batch.requests.len());
        for request in &batch.requests {
            let is_new = request.session != 0
                && self.last_timestamp(py, &request.key())?.is_some_and(|last| request.timestamp > last)
                && sessions.insert(request.key());
            if !is_new || !self.grant(py, &request.client)?.is_some_and(|grant| grant.is_ordinary) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// `execution.try_batch`, for an ordinary batch. None: it was not executed, and Python has to go on.
    fn try_batch(&mut self, py: Python<'_>, number: u64, batch: &Batch) -> Turn<Option<Vec<ExecutedRequest>>> {
        if !self.state.attempts.begin(py, number, &batch.digest)? {
            return Ok(None);
        }
        set!(self.python.objects.guard.bind(py), is_skipping, false);
        self.state.replay.begin(py, number, self.state.state_format)?;
        let began = Instant::now();
        let executions = self.run_requests(py, number, batch).and_then(|executions| {
            if began.elapsed() >= SLOW_BATCH {
                self.raise_if_skipped(py, number, &batch.digest)?;
            }
            Ok(executions)
        });
        self.state.replay.end();
        self.unlimit_nesting(py)?;
        self.collect_effects(py)?;
        match executions {
            Ok(executions) => {
                self.state.attempts.end(py, number, &batch.digest)?;
                self.state.replay.note(py, number, &self.state.seed, &executions);
                Ok(Some(executions))
            }
            Err(error) if error.is_instance_of::<AlarmRaised>(py) => {
                self.give_back(py)?;
                self.python.known.go_back.bind(py).call1((&self.python.objects.core,))?;
                Ok(None)
            }
            Err(error) if error.is_instance(py, self.python.known.local_failure.bind(py)) => {
                self.give_back(py)?;
                let batch = self.python.batch_in_python(py, &PyDict::new(py), batch)?;
                self.python.known.give_up.bind(py).call1((
                    &self.python.objects.core,
                    number,
                    batch,
                    error.into_value(py),
                ))?;
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// SPACE-6. Only Python refuses operations, so a batch that raises the disk alarm is undone and left to it.
    fn check_headroom(&self, py: Python<'_>) -> PyResult<()> {
        if self.python.objects.headroom.left(py) < 0 {
            return Err(AlarmRaised::new_err(()));
        }
        Ok(())
    }

    /// `execution.raise_if_skipped`.
    fn raise_if_skipped(&self, py: Python<'_>, number: u64, digest: &Digest) -> PyResult<()> {
        let arguments = (&self.python.objects.core, number, PyBytes::new(py, digest));
        self.python.known.raise_if_skipped.bind(py).call1(arguments).map(|_| ())
    }

    /// `nesting.equal_nesting` begins, as Python code of the service is called next.
    fn limit_nesting(&self, py: Python<'_>) -> PyResult<()> {
        if self.recursion_limit.get().is_none() {
            self.recursion_limit.set(Some(self.python.objects.recursion_limit.bind(py).call0()?.extract()?));
        }
        let set_limit = self.python.objects.set_recursion_limit.bind(py);
        let depth = match set_limit.call1((1,)) {
            Ok(_) => 1,
            Err(error) if error.is_instance_of::<PyRecursionError>(py) => {
                let text = error.value(py).to_string();
                let number = text.rsplit("depth ").next().and_then(|rest| rest.split(':').next());
                number.and_then(|number| number.parse().ok()).unwrap_or(0)
            }
            Err(error) => return Err(error),
        };
        set_limit.call1((depth + NESTED_CALLS + self.nesting,)).map(|_| ())
    }

    /// `nesting.equal_nesting` ends.
    fn unlimit_nesting(&self, py: Python<'_>) -> PyResult<()> {
        match self.recursion_limit.take() {
            Some(before) => self.python.objects.set_recursion_limit.bind(py).call1((before,)).map(|_| ()),
            None => Ok(()),
        }
    }

    /// Executes an operation as a batch does.
    pub fn run_alone(&mut self, operation: Object<'_>) -> PyResult<()> {
        let py = operation.py();
        self.limit_nesting(py)?;
        let execute = get!(self.python.objects.service.bind(py), execute);
        let result = execute.call1((operation, py.None()));
        self.unlimit_nesting(py)?;
        result.map(|_| ())
    }

    /// `execution.run_requests`.
    fn run_requests(&mut self, py: Python<'_>, number: u64, batch: &Batch) -> PyResult<Vec<ExecutedRequest>> {
        self.state.time = self.time_after(batch.time as i64);
        let seed = Sha256::new().chain_update(self.state.seed).chain_update(number.to_be_bytes());
        self.state.seed = seed.chain_update(batch.digest).finalize().into();
        self.state.promised = self.state.promised.max(number);
        self.python.objects.was_written.set(py, i64::from(!self.python.objects.has_tracker));
        if self.service_deadline(py)?.is_some_and(|deadline| deadline <= self.state.time.now) {
            self.limit_nesting(py)?;
            let context = self.context(py, &[], number, None)?;
            set!(self.python.objects.core.bind(py), now, self.state.now); // a service that raises rests from now on
            self.python.known.tick.bind(py).call1((&self.python.objects.core, context))?;
            self.check_headroom(py)?;
        }
        self.state.deadline = None;
        self.state.first_position = 0;
        let executions = batch.requests.iter().map(|request| self.execute_request(py, number, request)).collect();
        if self.python.objects.was_written.left(py) != 0 {
            self.state.changed_at = number;
        }
        executions
    }

    /// `guard.next_deadline`. It depends on the service's state, so it is asked for once until something is executed.
    pub fn service_deadline(&mut self, py: Python<'_>) -> PyResult<Option<i64>> {
        if self.state.deadline.is_none() {
            self.state.deadline = Some(self.ask_for_deadline(py)?);
        }
        Ok(self.state.deadline.flatten())
    }

    fn ask_for_deadline(&self, py: Python<'_>) -> PyResult<Option<i64>> {
        if self.python.objects.commands.as_ref().is_some_and(|commands| !commands.get().has_deadlines(py)) {
            return Ok(None);
        }
        let deadline = self.python.objects.service.bind(py).call_method0(pyo3::intern!(py, "next_deadline"));
        match deadline.and_then(|deadline| deadline.extract()) {
            Ok(deadline @ (None | Some(0..=DEADLINE_MAX))) => Ok(deadline),
            _ => self.python.known.next_deadline.bind(py).call1((&self.python.objects.core,))?.extract(),
        }
    }

    /// What a service may know while it executes an operation. Without a grant it is a tick.
    fn context<'py>(
        &self,
        py: Python<'py>,
        client: &[u8],
        number: u64,
        grant: Option<&Grant>,
    ) -> PyResult<Object<'py>> {
        let state = &self.state;
        let (client, seed) = (PyBytes::new(py, client), PyBytes::new(py, &state.seed));
        let (prefixes, is_administrator) = match grant {
            Some(grant) => (grant.prefixes.bind(py).clone(), grant.is_administrator.bind(py).clone()),
            None => {
                (pyo3::types::PyTuple::empty(py).into_any(), pyo3::types::PyBool::new(py, false).to_owned().into_any())
            }
        };
        let permitted = match grant {
            Some(_) => get!(get!(self.python.objects.tables.bind(py), approvals), permitted_version),
            None => py.None().into_bound(py),
        };
        let fields = (
            client,
            state.time.now,
            seed,
            number,
            prefixes,
            state.state_format,
            is_administrator,
            permitted,
            state.disk_alarm,
        );
        self.python.tuple(py, &self.python.known.context, fields)
    }

    /// The compiled commands of the service, if it has some, and the client may use all keys. Otherwise Python has to
    /// execute everything.
    pub fn commands(&self, py: Python<'_>, grant: &Grant) -> PyResult<Option<&HotCommands>> {
        let is_restricted = grant.is_suspended || grant.prefixes.bind(py).is_truthy()?;
        Ok(self.python.objects.commands.as_ref().filter(|_| !is_restricted).map(Py::get))
    }

    /// `execution.execute_request`, for an ordinary one.
    fn execute_request(&mut self, py: Python<'_>, number: u64, request: &Request) -> PyResult<ExecutedRequest> {
        let grant = self.grant(py, &request.client)?.expect("the request is an ordinary one");
        let results = Arc::new(self.execute_operations(py, number, request, &grant)?);
        let digest = (self.state.state_format > 1 && results.size > KEPT_BYTES_MAX).then(|| reply_digest(&results));
        let key = request.key();
        self.state.answered.remove(&key); // it was used last
        let (timestamp, time) = (request.timestamp, self.state.time.now);
        let answered = Answered { timestamp, results: results.clone(), digest, request: request.digest, number, time };
        self.state.answered.insert(key, answered);
        if let Some(digest) = digest {
            self.state.large_results.remove(&key);
            self.state.large_results.insert(key, (digest, results.clone()));
            self.state.large_bytes += results.size;
            if self.state.large_bytes > LARGE_BYTES_MAX {
                self.give_back_answered(py)?;
            }
        }
        Ok(ExecutedRequest { is_new: true, outcome: EXECUTED, results })
    }

    /// The loop of `execution.run`: the results of the operations.
    fn execute_operations(
        &mut self,
        py: Python<'_>,
        number: u64,
        request: &Request,
        grant: &Grant,
    ) -> PyResult<Results> {
        let began = clocks::monotonic();
        let operations = wire::Request::read(&request.payload).expect("the request was read before").operations;
        let mut results = Collected::new(self.python.settings.reply_bytes_max, self.state.state_format);
        let (commands, mut context, mut place) = (self.commands(py, grant)?, None, 0);
        let budget = self.python.objects.budget.as_ref().filter(|_| self.state.state_format >= REQUEST_BUDGET);
        if let Some(budget) = budget {
            budget.set(py, self.python.settings.operation_work_ms * UNITS_PER_WORK_MS);
        }
        let ends = |results: &Collected| results.is_full() || budget.is_some_and(|budget| budget.left(py) < 0);
        while place < operations.len() && !ends(&results) {
            if let Some(commands) = commands {
                let (milliseconds, mut done) = (self.state.time.now as u64 / 1000, 0);
                let noted = operations[place..].iter().inspect(|operation| self.note(py, &request.client, operation));
                let executed =
                    commands.execute_all(py, noted.copied(), milliseconds, self.state.state_format, |replies| {
                        results.add(replies);
                        done += 1;
                        !ends(&results)
                    });
                if let Err(error) = executed {
                    return Err(self.local_failure(py, error)?); // the replica goes back to the state before the batch
                }
                place += done;
                if place == operations.len() || ends(&results) {
                    break;
                }
            }
            if context.is_none() {
                self.limit_nesting(py)?;
                context = Some(self.context(py, &request.client, number, Some(grant))?);
            }
            let context = context.as_ref().expect("it was made a moment ago");
            self.state.position.set(py, (self.state.first_position + place) as i64);
            match self.execute_operation(py, operations[place], context)?.cast::<PyBytes>() {
                Ok(result) => results.add(result.as_bytes()),
                Err(_) => results.add_none(),
            }
            self.state.position.set(py, NOWHERE);
            if !get!(self.python.objects.guard.bind(py), interruption).is_none() {
                self.python.known.raise_if_interrupted.bind(py).call1((&self.python.objects.core, number))?;
            }
            self.check_headroom(py)?;
            place += 1;
        }
        self.python.objects.meter.charge(py, &request.client, Kind::Request, request.session, place, began)?;
        self.state.first_position += operations.len();
        Ok(results.end())
    }

    /// An operation is about to be executed (GUARD-4).
    fn note(&self, py: Python<'_>, client: &Digest, operation: &[u8]) {
        if let Some(execution) = &self.python.objects.execution {
            let _ = execution.get().note(py, client, operation); // it only helps to explain a crash
        }
    }

    /// What `guard.raise_local_failure` raises for an error of this replica alone.
    fn local_failure(&self, py: Python<'_>, error: PyErr) -> PyResult<PyErr> {
        Ok(PyErr::from_value(self.python.known.local_failure.bind(py).call1((error.to_string(),))?))
    }

    /// `execution.execute_operation`: the result; None if the service raised, or returned something else than bytes.
    fn execute_operation<'py>(
        &self,
        py: Python<'py>,
        operation: &[u8],
        context: &Object<'py>,
    ) -> PyResult<Object<'py>> {
        let (core, service) = (&self.python.objects.core, self.python.objects.service.bind(py));
        match service.call_method1(pyo3::intern!(py, "execute"), (PyBytes::new(py, operation), context)) {
            Ok(result) if result.is_exact_instance_of::<PyBytes>() => Ok(result),
            Ok(result) => self.python.known.result_of.bind(py).call1((core, result, context)),
            Err(error) if error.is_instance_of::<PyException>(py) => {
                self.python.known.note_failure.bind(py).call1((core, error.into_value(py), context))
            }
            Err(error) => Err(error),
        }
    }

    /// `execution.answer`, for a batch that was executed just now.
    fn answer(
        &mut self,
        py: Python<'_>,
        batch: &Batch,
        executions: &[ExecutedRequest],
        is_tentative: bool,
    ) -> PyResult<()> {
        let (view, count, own) = (self.state.view, self.python.settings.replica_count, self.python.settings.replica);
        for (request, execution) in batch.requests.iter().zip(executions) {
            let results = &execution.results;
            let mut payload = Writer::with_capacity(results.written.len() + 96);
            payload.array(9).natural(REPLY).natural(view).bytes(&request.client).natural(request.session);
            payload.natural(request.timestamp).natural(execution.outcome);
            // DIG-1: one replica sends large results whole.
            let is_large = self.python.settings.digest_replies && results.size > WHOLE_BYTES_MAX;
            if is_large && wire::designated_of(&request.client, request.session, request.timestamp, count) != own {
                payload.bytes(&reply_digest(results));
            } else {
                payload.data.extend_from_slice(&results.written);
            }
            payload.natural(own).data.push(if is_tentative { 0xc3 } else { 0xc2 });
            self.reply(py, &request.client, &payload.data)?;
        }
        Ok(())
    }

    /// `Core.reply`.
    pub fn reply(&mut self, py: Python<'_>, client: &Digest, payload: &[u8]) -> PyResult<()> {
        let Some((_, to_client)) = self.client_keys(py, client)? else {
            let reason = ("REPLY", "the client's key is not usable", hex(&client[..4]));
            return self.python.objects.core.bind(py).call_method1("refuse", reason).map(|_| ());
        };
        let frame = wire::seal_for_one(payload, to_client);
        self.effects.push(Effect::Reply(*client, frame.into()));
        Ok(())
    }

    /// `execution.finish`, for a batch with requests: it is executed for good.
    fn finish(&mut self, py: Python<'_>, number: u64, batch: &Batch, executions: &[ExecutedRequest]) -> Turn<()> {
        self.state.last_executed = number;
        if let Some(batch) = self.state.log.batch_of_python(py, &batch.digest)? {
            set!(batch, decoded, py.None());
        }
        self.stop_waiting_for(number);
        if executions.iter().any(|execution| execution.is_new) {
            self.note_progress();
        }
        for request in &batch.requests {
            self.state.waiting.executed(request);
        }
        self.state.waiting_is_changed = true;
        if self.python.settings.is_tracing {
            let outcome = |execution: &ExecutedRequest| if execution.is_new { execution.outcome as i64 } else { -1 };
            let outcomes = batch.requests.iter().zip(executions);
            let requests =
                outcomes.map(|(one, execution)| (one.client, one.session, one.timestamp, outcome(execution)));
            let trace = Trace::Executed { number, digest: batch.digest, requests: requests.collect() };
            self.effects.push(Effect::Trace(trace));
        }
        if number % self.python.settings.checkpoint_interval == 0 {
            self.ask_with(py, |known| &known.take_checkpoint, Some(number))?;
        }
        Ok(())
    }
}

/// The results of a request while it is executed.
struct Collected {
    /// The results, behind `HEADER` bytes for their number.
    written: Writer,
    count: usize,
    size: usize,
    limit: usize,
    state_format: u64,
}

impl Collected {
    /// The longest header of an array.
    const HEADER: usize = 5;

    fn new(limit: usize, state_format: u64) -> Self {
        let mut written = Writer::with_capacity(1024);
        written.data.resize(Self::HEADER, 0);
        Collected { written, count: 0, size: 0, limit, state_format }
    }

    /// EXEC-3: whether the remaining operations are left to the next request.
    fn is_full(&self) -> bool {
        self.size > self.limit
    }

    fn add(&mut self, result: &[u8]) {
        if result.len() > if self.state_format >= 3 { self.limit } else { self.limit - self.size } {
            return self.add_none();
        }
        self.count += 1;
        self.size += result.len();
        self.written.bytes(result);
    }

    fn add_none(&mut self) {
        self.count += 1;
        self.written.data.push(0xc0);
    }

    fn end(mut self) -> Results {
        let mut header = Writer::default();
        header.array(self.count);
        let start = Self::HEADER - header.data.len();
        self.written.data[start..Self::HEADER].copy_from_slice(&header.data);
        Results { written: bytes::Bytes::from(self.written.data).slice(start..), size: self.size }
    }
}

/// `digests.reply_digest`, for results of requests that were executed.
pub fn reply_digest(results: &Results) -> Digest {
    let head = [0x92, EXECUTED as u8];
    sha256::digest(&[b"quorate reply", &head, &results.written])
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
