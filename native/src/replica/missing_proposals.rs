//! `core.missing_proposals` (PP-7, PP-8), while the batches are pushed. Python fetches the others.
//!
//! The pushed batches and the peers' allowances stay in Python's objects. Python's functions for them need nothing of
//! the rest of the state, so they are called without giving it back.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};

use super::estimates::BLOCK_BYTES;
use super::reception::is_refusal;
use super::state::Parked;
use super::{Replica, Turn};
use crate::python::{call, dict, get, set};
use crate::wire::Writer;

const AHEAD_MAX: u64 = 16;
const EAGER_TIMEOUTS: i64 = 10;
/// `retransmission._HEADER_BYTES`.
const HEADER_BYTES: usize = 5;

impl Replica {
    /// `missing_proposals.accepted`.
    pub fn proposal_accepted(&mut self, number: u64, since: i64) -> i64 {
        let Some(heard) = self.stop_waiting_for(number) else { return self.state.now };
        let is_fetched = self.known_slot(number).frame.as_ref().is_none_or(|frame| frame.is_empty());
        if is_fetched || since > heard + self.patience() {
            self.state.reach.eager_until = self.state.now + EAGER_TIMEOUTS * self.state.timers.base;
        }
        heard
    }

    /// Returns when f + 1 others had the proposal, if this backup has waited for it.
    pub fn stop_waiting_for(&mut self, number: u64) -> Option<i64> {
        let (_, since) = self.state.reach.vouched.remove(&number)?;
        self.state.reach.is_changed = true;
        Some(since)
    }

    /// `missing_proposals.is_awaited`.
    pub fn is_proposal_awaited(&self) -> bool {
        self.state.reach.vouched.iter().any(|(number, _)| *number > self.state.last_executed)
    }

    /// `missing_proposals.is_eager`.
    pub fn is_eager(&self) -> bool {
        self.state.now < self.state.reach.eager_until
    }

    /// `missing_proposals.due_times`.
    pub fn proposals_due(&self) -> impl Iterator<Item = (u64, i64)> + '_ {
        let state = &self.state;
        let first = state.last_executed.max(state.log.low_watermark).max(state.log.covered) + 1;
        let wait = if self.is_eager() { 0 } else { self.patience() };
        let due = state.reach.vouched.iter().map(move |(number, (_, since))| (*number, since + wait));
        due.filter(move |(number, _)| {
            (first..=state.last_executed + AHEAD_MAX).contains(number) && !state.parked.contains(number)
        })
    }

    /// `missing_proposals.settle`. Returns whether a batch was parked.
    pub fn settle_missing_proposals(&mut self, py: Python<'_>) -> Turn<bool> {
        let overdue: Vec<_> = self.proposals_due().filter(|(_, due)| *due <= self.state.now).collect();
        let mut found = Vec::with_capacity(overdue.len());
        for (number, _) in &overdue {
            let Some(parked) = self.pushed_for(py, *number)? else { return self.leave(py) };
            found.push((*number, parked));
        }
        for (number, parked) in found {
            self.park(py, number, parked)?;
        }
        Ok(!overdue.is_empty())
    }

    /// The pushed batch that stands for a missing proposal. None: Python has to find out what to do.
    fn pushed_for(&mut self, py: Python<'_>, number: u64) -> Turn<Option<Parked>> {
        let (digest, since) = *self.state.reach.vouched.get(&number).expect("the proposal is awaited");
        let slot = self.slot(py, number)?;
        if slot.digest.is_some() || slot.decided.is_some() || self.batch(py, &digest)?.is_some() {
            return Ok(None);
        }
        let (known, digest) = (&self.python.known, PyBytes::new(py, &digest));
        let batch = known.pushed_batch.bind(py).call1((&self.python.objects.core, &digest))?;
        if batch.is_none() {
            return Ok(None);
        }
        Ok(Parked::taken_over(&known.parked.bind(py).call1((digest, batch, PyBytes::new(py, b""), since))?)?)
    }

    /// `retransmission.on_batches`, for a frame of BATCHES that may be pushed. False: Python has to refuse it.
    pub fn on_pushed_batches(&mut self, py: Python<'_>, frame: &[u8]) -> PyResult<bool> {
        if !self.is_eager() {
            return Ok(false);
        }
        let core = self.python.objects.core.bind(py);
        let opened = match get!(core, auth).call_method1(pyo3::intern!(py, "open"), (PyBytes::new(py, frame),)) {
            Err(error) if is_refusal(py, &error)? => return Ok(false),
            opened => opened?,
        };
        set!(self.python.objects.reach.bind(py), eager_until, self.state.reach.eager_until);
        self.python.known.receive.bind(py).call1((core, opened, self.state.now, self.state.wall))?;
        self.collect_effects(py)?;
        Ok(true)
    }

    /// `missing_proposals.take_pushes`, and their sending. False: Python has to do it, as a peer's time is up or the
    /// batches do not fit one message.
    pub fn push_batches(&mut self, py: Python<'_>) -> Turn<bool> {
        let (highest, now) = (self.state.log.highest_proposed, self.state.now);
        let Some(last) = self.state.reach.last_pushed.filter(|last| highest > *last) else { return Ok(true) };
        let Some(bodies) = self.small_batches_after(py, last.max(self.state.last_executed))? else { return Ok(false) };
        let (python, size) = (Arc::clone(&self.python), bodies.iter().map(Vec::len).sum::<usize>());
        let (core, reach) = (python.objects.core.bind(py), python.objects.reach.bind(py));
        let peers: Vec<(u64, i64)> = dict!(reach, push_until).items().extract()?;
        let room: usize = python.known.answer_bytes_max.bind(py).call1((core,))?.extract()?;
        if size + HEADER_BYTES * bodies.len() > room || peers.iter().any(|(_, until)| *until <= now) {
            return Ok(false);
        }
        self.state.reach.last_pushed = Some(highest);
        set!(reach, last_pushed, highest);
        set!(core, now, now);
        let message = python.known.batches.bind(py).call1((python.settings.replica,))?;
        let bodies = PyTuple::new(py, bodies.iter().map(|body| PyBytes::new(py, body)))?;
        for (peer, _) in peers {
            if !bodies.is_empty() && python.known.may_answer.bind(py).call1((core, peer))?.is_truthy()? {
                python.known.charge.bind(py).call1((core, peer, bodies.len(), size))?;
                call!(core, send, peer, &message, &bodies);
            }
        }
        self.collect_effects(py)?;
        Ok(true)
    }

    /// The encoded small batches that were accepted after a number. None: the log lacks one.
    fn small_batches_after(&mut self, py: Python<'_>, after: u64) -> Turn<Option<Vec<Vec<u8>>>> {
        let mut bodies = Vec::new();
        for number in after + 1..=self.state.log.highest_proposed.min(after + AHEAD_MAX) {
            if !self.find_slot(py, number)? {
                continue;
            }
            let slot = &self.state.log.slots[&number];
            let is_small = self.state.log.body_bytes(py, slot)? <= BLOCK_BYTES;
            let Some(digest) = slot.digest.filter(|_| is_small) else { continue };
            let Some(batch) = self.batch(py, &digest)? else { return Ok(None) };
            let mut body = Writer::with_capacity(batch.size);
            batch.write(&mut body);
            bodies.push(body.data);
        }
        Ok(Some(bodies))
    }
}
