//! `normal_case.on_request`, `normal_case.propose` and `core.large_requests`: what clients ask for waits, and the primary
//! orders it.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::batch::{batch_digest, Batch, Request};
use super::effects::Effect;
use super::waiting::SEPARATE_BYTES;
use super::{Replica, Turn};
use crate::python::{dict, get};
use crate::wire::{self, Digest, PRE_PREPARE};

/// `normal_case.SPACED_BATCHES_MAX`.
const SPACED_BATCHES_MAX: u64 = 24;
/// `normal_case.HOLD`.
const HOLD: i64 = 10_000;
/// `normal_case.HOLDING_MIN`.
const HOLDING_MIN: usize = 4;

impl Replica {
    /// `normal_case.on_request`, for a request of an open session; false: Python has to look at it.
    pub fn on_request(
        &mut self,
        py: Python<'_>,
        frame: &[u8],
        request: &wire::Request<'_>,
        digest: Option<Digest>,
    ) -> Turn<bool> {
        if request.session == 0
            || request.operations.is_empty()
            || frame.len() > self.python.settings.request_bytes_max
            || self.is_doubted(py, request.client)?
            || self.grant(py, request.client)?.is_none()
        {
            return Ok(false);
        }
        match self.last_timestamp(py, &(*request.client, request.session))? {
            Some(last) if last == request.timestamp => return Ok(false), // the reply has to be repeated
            Some(last) if last > request.timestamp => return Ok(true),
            _ => (),
        }
        let Some(request) = Request::read(PyBytes::new(py, frame), digest) else { return Ok(false) };
        let is_new = self.state.waiting.add(&request, false, &self.python.settings.waiting);
        self.state.waiting_is_changed |= is_new || request.frame.len() > SEPARATE_BYTES; // it may be held as an earlier one
        if !self.is_primary() {
            if is_new {
                self.request_arrived(&request);
            }
            self.receive_large(&request, is_new);
        }
        Ok(true)
    }

    /// Whether a client has to sign its requests (REQ-3).
    fn is_doubted(&self, py: Python<'_>, client: &Digest) -> PyResult<bool> {
        let core = self.python.objects.core.bind(py);
        Ok(self.state.has_doubted && dict!(core, doubted).contains(PyBytes::new(py, client))?)
    }

    /// Whether a large request waits that has to travel with its PRE-PREPARE (SEP-1).
    fn is_unreached_waiting(&self, py: Python<'_>) -> PyResult<bool> {
        if self.state.has_unreached {
            let unreached = dict!(self.python.objects.core.bind(py), unreached);
            for (_, request) in self.state.waiting.large.by_digest.iter() {
                if unreached.contains(PyBytes::new(py, &request.client))? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// `large_requests.receive`: a request came to this backup (SEP-4).
    fn receive_large(&mut self, request: &Arc<Request>, is_new: bool) {
        let state = &mut self.state;
        let is_large = self.python.settings.separate_requests && request.frame.len() > SEPARATE_BYTES;
        if is_large {
            state.touched.extend(&state.parked);
        }
        if is_new {
            state.waiting.kept_back.insert(request.key(), state.now);
            if is_large {
                return;
            }
        }
        let has_to_be_passed_on = is_new || {
            state.waiting_is_changed |= state.waiting.kept_back.contains(&request.key());
            state.waiting.take_kept_back(&request.key())
        };
        if has_to_be_passed_on {
            self.pass_on(request);
        }
    }

    fn pass_on(&mut self, request: &Request) {
        let primary = self.primary();
        self.effects.push(Effect::Send(primary, request.frame.clone()));
    }

    /// `large_requests.pass_on_at`.
    pub fn pass_on_at(&self) -> Option<i64> {
        let state = &self.state;
        let (_, since) = state.waiting.kept_back.first()?;
        if state.timers.timed == super::state::Timed::Nothing || self.is_primary() {
            return None;
        }
        let mut idle_since = *since;
        if !self.is_busy() {
            idle_since = idle_since.max(state.pace.busy_until).max(state.pace.worked_until);
        }
        let travel = state.network.answering(state.waiting.total_bytes);
        Some((idle_since + self.keeps_back_for()).min(since + state.timers.timeout / 2) + travel)
    }

    /// `large_requests.keeps_back_for`.
    fn keeps_back_for(&self) -> i64 {
        let half = self.state.timers.timeout / 2;
        let allowed = if self.is_busy() { None } else { self.allowed_gap() };
        allowed.map_or(half, |allowed| half.min(allowed.max(self.patience()) / 2))
    }

    /// `large_requests.settle`.
    pub fn pass_on_what_is_due(&mut self) {
        let now = self.state.now;
        if self.pass_on_at().is_none_or(|due| now < due) {
            return;
        }
        let then = now - self.keeps_back_for() - self.state.network.answering(self.state.waiting.total_bytes);
        self.state.waiting_is_changed = true;
        for request in self.state.waiting.take_kept_back_until(then, self.python.settings.batch_requests_max) {
            self.pass_on(&request);
            if self.python.settings.separate_requests && request.frame.len() > SEPARATE_BYTES {
                self.passed_on(&request);
            }
        }
    }

    /// `normal_case.has_room`.
    fn has_room(&self) -> bool {
        self.next_proposal_at().is_some_and(|due| due <= self.state.now)
    }

    /// `normal_case.next_proposal_at`.
    pub fn next_proposal_at(&self) -> Option<i64> {
        let (state, next) = (&self.state, self.state.next_sequence_number);
        let filling = state.interval.filled_until.saturating_sub(state.interval.filled_after.max(state.last_executed));
        // No subtraction: a primary may have executed numbers that it has not given out itself.
        let last_at_once = state.last_executed + filling + self.python.settings.batches_in_flight;
        if !self.is_in_window(next) {
            None
        } else if next <= last_at_once {
            Some(if self.is_filling() { state.proposed_at + HOLD } else { state.now })
        } else {
            (state.spacing > 0 && next <= last_at_once + SPACED_BATCHES_MAX)
                .then_some(state.proposed_at + state.spacing)
        }
    }

    /// `normal_case.is_filling`.
    fn is_filling(&self) -> bool {
        let state = &self.state;
        let is_in_progress = state.next_sequence_number > state.last_run() + 1;
        let is_larger = state.proposed_requests >= HOLDING_MIN.max(state.waiting.ready.len() + 1);
        is_in_progress && is_larger && state.spacing == 0
    }

    /// `replica.may_order_tick`.
    pub fn may_order_tick(&self) -> bool {
        self.state.next_sequence_number == self.state.last_executed + 1 && self.is_primary() && self.has_room()
    }

    /// `normal_case.propose`.
    pub fn propose(&mut self, py: Python<'_>) -> Turn<()> {
        while self.is_primary() && !self.state.waiting.ready.is_empty() && self.has_room() {
            let number = self.state.next_sequence_number;
            let is_first = self.python.settings.early_proposals && self.state.proposing != Some(self.state.view);
            if is_first // EARLY-3
                || self.is_unreached_waiting(py)?
                || self.find_slot(py, number)? && self.known_slot(number).digest.is_some()
            {
                return self.ask(py, |known| &known.propose).map(|_| ());
            }
            let (count, size) = (self.python.settings.batch_requests_max, self.python.settings.batch_bytes_max);
            let requests = self.state.waiting.take(count, size);
            self.state.waiting_is_changed = true;
            self.propose_batch(py, number, requests)?;
            if self.state.interval.size >= self.state.checkpoint_bytes {
                self.ask(py, |known| &known.fill_interval)?; // CP-6
            }
        }
        Ok(())
    }

    /// `normal_case.propose_batch`.
    fn propose_batch(&mut self, py: Python<'_>, number: u64, requests: Vec<Arc<Request>>) -> Turn<()> {
        let time = self.state.wall as u64;
        self.state.next_sequence_number = number + 1;
        (self.state.proposed_at, self.state.proposed_requests) = (self.state.now, requests.len());
        self.slot(py, number)?;
        let digest = batch_digest(time, requests.iter().map(|request| &request.digest));
        let batch = Arc::new(Batch::new(digest, time, requests));
        let is_separate =
            |request: &Request| self.python.settings.separate_requests && request.frame.len() > SEPARATE_BYTES;
        // SEP-1: in the place of a large request travels its digest.
        let entries = batch.requests.iter().map(|request| match is_separate(request) {
            true => &request.digest[..],
            false => &request.frame[..],
        });
        let beside = wire::Batch { time, requests: entries.collect() }.write();
        let frame = self.seal(PRE_PREPARE, number, &digest, &[&beside]);
        if self.python.settings.early_proposals {
            self.effects.push(Effect::Broadcast(frame.clone())); // EARLY-1
            self.record_pre_prepare(py, number, &batch, frame)?;
            self.send_prepare(number, digest);
        } else {
            self.record_pre_prepare(py, number, &batch, frame.clone())?;
            self.effects.push(Effect::Broadcast(frame));
            self.send_commits();
        }
        self.count_bytes(number, batch.size as u64);
        Ok(())
    }

    /// `normal_case.count_bytes`.
    fn count_bytes(&mut self, number: u64, size: u64) {
        let checkpoint = number - 1 - (number - 1) % self.python.settings.checkpoint_interval;
        let interval = &mut self.state.interval;
        interval.size = size + if checkpoint == interval.start { interval.size } else { 0 };
        interval.start = checkpoint;
    }

    /// `normal_case.wait_for_execution`: the requests of an accepted batch start the view-change timer too.
    pub fn wait_for_execution(&mut self, py: Python<'_>, batch: &Batch) -> PyResult<()> {
        for request in &batch.requests {
            if self.may_wait(py, request)? {
                self.state.waiting_is_changed |= self.state.waiting.add(request, true, &self.python.settings.waiting);
            }
        }
        Ok(())
    }

    /// `admission.may_wait`, and whether the request is not executed yet.
    fn may_wait(&mut self, py: Python<'_>, request: &Request) -> PyResult<bool> {
        if request.session != 0 && !self.is_doubted(py, &request.client)? && self.grant(py, &request.client)?.is_some()
        {
            let last = self.last_timestamp(py, &request.key())?;
            return Ok(last.is_none_or(|last| request.timestamp > last));
        }
        let message = self.python.known.decode.bind(py).call1((PyBytes::new(py, &request.payload),))?;
        let (core, frame) = (&self.python.objects.core, request.frame_in_python(py));
        if !self.python.known.may_wait.bind(py).call1((core, &message, frame))?.is_none() {
            return Ok(false);
        }
        if request.session != 0 && !self.python.settings.replica_keys.contains(&request.client) {
            let last = self.last_timestamp(py, &request.key())?;
            return Ok(last.is_none_or(|last| request.timestamp > last));
        }
        // Openings and recoveries are executed in Python alone, so what it knows of them is true.
        Ok(!self.python.known.is_executed.bind(py).call1((core, message))?.is_truthy()?)
    }
}
