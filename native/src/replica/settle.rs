//! `Replica.settle` and `Replica.next_deadline`: the conclusions of a turn, in their order.

use pyo3::prelude::*;

use super::{Replica, Stop, Turn};
use crate::python::{get, number};

const STUCK_ROUNDS_MAX: i64 = 5;
/// See `checkpoints.present_pace`.
const PACE_MAX: i64 = 8;
/// `retransmission.IDLE_FACTOR`.
const IDLE_FACTOR: i64 = 10;

impl Replica {
    /// Draws all conclusions. False: Python has to do it.
    pub fn settle(&mut self, py: Python<'_>, now: i64, wall: i64) -> PyResult<bool> {
        if !self.take_over_if_allowed(py, now, wall)? {
            return Ok(false);
        }
        match self.conclude_turn(py) {
            Ok(()) => {
                self.allowance.earn_for_turn();
                Ok(true)
            }
            Err(Stop::Unusual) => Ok(false),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    fn conclude_turn(&mut self, py: Python<'_>) -> Turn<()> {
        self.begin_turn();
        if self.state.keys_due.is_some_and(|due| self.state.now >= due) {
            self.ask(py, |known| &known.settle_keys)?;
        }
        self.reconsider_parked();
        self.conclude(py)?;
        if self.settle_missing_proposals(py)? {
            self.conclude(py)?;
        }
        self.restate(py)?;
        if self.has_to_leave_view() {
            return self.leave(py);
        }
        if self.is_tick_due(py)? && self.ask(py, |known| &known.order_tick)?.is_truthy()? {
            self.conclude(py)?;
        }
        if self.has_hashed(py)? && self.ask(py, |known| &known.hash_some)?.is_truthy()? {
            self.conclude(py)?;
        }
        self.pass_on_what_is_due();
        if self.is_scrub_due() {
            self.ask(py, |known| &known.settle_scrub)?;
        }
        if self.may_need_state() {
            self.ask(py, |known| &known.settle_transfer)?;
        }
        if !self.settle_reads(py)? {
            self.ask(py, |known| &known.settle_reads)?;
        }
        if self.settle_awaits(py)? && !get!(self.python.objects.guard.bind(py), restart_cause).is_none() {
            return self.leave(py); // GUARD-8
        }
        if !self.push_batches(py)? || !self.has_nothing_to_repeat() {
            self.ask(py, |known| &known.settle_retransmission)?;
        }
        self.restate(py)?;
        Ok(self.end_turn(py)?)
    }

    /// `Replica.next_deadline`; None: Python has to say it.
    pub fn next_deadline(&mut self, py: Python<'_>) -> PyResult<Option<i64>> {
        if !self.is_here {
            self.give_back(py)?;
            return Ok(None);
        }
        let wait = if self.may_order_tick() { self.time_until_tick(py)? } else { None };
        let (state, timers) = (&self.state, &self.state.timers);
        let tick = match wait {
            Some(wait) => Some((state.now + wait).max(self.tick_rests_until(py)?)),
            None => None,
        };
        let ring = (timers.timed != super::state::Timed::Nothing).then(|| self.rings_at());
        let reads = self.can_answer_reads(py)?.then_some(state.now);
        let proposal = self.next_proposal_at().filter(|_| self.is_primary() && !state.waiting.ready.is_empty());
        let parked = state.parked.iter().filter_map(|number| state.log.slots[number].parked.as_ref()?.reconsider_at);
        let others = [
            state.keys_due,
            state.hashing.map(|_| state.now),
            state.commits_due,
            ring,
            self.proposals_due().map(|(_, due)| due).min(),
            self.pass_on_at(),
            proposal,
            reads,
            self.awaits_due(py)?,
            tick,
        ];
        Ok(others.into_iter().flatten().chain(parked).chain([timers.status_due]).min())
    }

    fn time_until_tick(&mut self, py: Python<'_>) -> PyResult<Option<i64>> {
        let deadline = self.service_deadline(py)?;
        Ok(self.time_until(deadline))
    }

    pub fn tick_rests_until(&self, py: Python<'_>) -> PyResult<i64> {
        Ok(number!(self.python.objects.guard.bind(py), tick_rests_until))
    }

    /// `replica.reconsider_parked`.
    fn reconsider_parked(&mut self) {
        let state = &mut self.state;
        for number in &state.parked {
            let parked = state.log.slots[number].parked.as_ref();
            if parked.and_then(|parked| parked.reconsider_at).is_some_and(|due| due <= state.now) {
                state.touched.insert(*number);
            }
        }
    }

    /// `replica.conclude`. What follows from the VIEW-CHANGEs was concluded when they came.
    fn conclude(&mut self, py: Python<'_>) -> Turn<()> {
        loop {
            while let Some(number) = self.state.touched.pop_first() {
                if self.find_slot(py, number)? {
                    self.state.advancing = Some(number);
                    self.advance(py, number)?;
                    self.state.advancing = None;
                }
            }
            let executed = self.state.last_executed;
            self.execute_ready(py)?;
            self.propose(py)?;
            if self.state.touched.is_empty() && self.state.last_executed == executed {
                break;
            }
        }
        self.release_commits();
        Ok(())
    }

    /// Whether `replica.order_tick` would order a batch without requests.
    fn is_tick_due(&mut self, py: Python<'_>) -> PyResult<bool> {
        if !self.may_order_tick() {
            return Ok(false);
        }
        if self.state.awaited > self.state.last_executed {
            return Ok(true);
        }
        let is_reached = self.time_until_tick(py)? == Some(0);
        Ok(is_reached && self.state.now >= self.tick_rests_until(py)?)
    }

    /// The steps of `checkpoints.hash_some`. True: the digest is known, or the service has failed, and Python has to see.
    fn has_hashed(&mut self, py: Python<'_>) -> PyResult<bool> {
        let Some(number) = self.state.hashing else { return Ok(false) };
        let checkpoints = self.python.objects.checkpoints.bind(py);
        let steps = if get!(checkpoints, is_late).is_truthy()? {
            PACE_MAX
        } else {
            let quarters = 4 * (self.state.last_executed - number) / self.python.settings.checkpoint_interval;
            (number!(checkpoints, pace) << quarters.min(3)).min(PACE_MAX)
        };
        for _ in 0..steps {
            let digest = self.python.objects.service.bind(py).call_method1(pyo3::intern!(py, "digest"), (number,));
            if digest.map_or(true, |digest| !digest.is_none()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether `scrub.settle` has something to do. It waits while a checkpoint is hashed.
    fn is_scrub_due(&self) -> bool {
        let state = &self.state;
        self.python.settings.scrub_interval > 0 && state.hashing.is_none() && state.now >= state.scrub_due
    }

    /// Whether `state_transfer.settle` may have something to do.
    fn may_need_state(&self) -> bool {
        let (state, horizon) = (&self.state, self.state.last_executed + self.python.settings.window);
        state.timers.stuck_rounds >= STUCK_ROUNDS_MAX
            || state.peer_marks.iter().any(|(_, _, low_watermark)| *low_watermark > horizon)
            || state.vouched_highest.iter().any(|highest| *highest > horizon + self.python.settings.window)
    }

    /// Whether `retransmission.settle` would send nothing. Then what else it does is done here.
    fn has_nothing_to_repeat(&mut self) -> bool {
        let now = self.state.now;
        if self.state.last_announced.is_some_and(|number| self.state.last_executed > number) {
            return false; // DEC-3
        }
        if now >= self.state.timers.status_due {
            return self.passes_round_in_silence();
        }
        let soon = now + self.python.settings.status_interval;
        if self.state.timers.status_due > soon && self.lacks_something() {
            self.state.timers.status_due = soon;
        }
        true
    }

    /// A STATUS is due. Whether it is left out, as this replica gets on by itself. Then the next round begins.
    fn passes_round_in_silence(&mut self) -> bool {
        let lacks_something = self.lacks_something();
        let (state, interval) = (&mut self.state, self.python.settings.status_interval);
        let is_stuck = state.timers.executed_at_status == state.last_executed as i64 && lacks_something;
        if is_stuck || state.now >= state.timers.status_forced || state.has_pins {
            return false;
        }
        state.timers.stuck_rounds = 0;
        state.timers.executed_at_status = state.last_executed as i64;
        state.timers.status_due = state.now + interval * if lacks_something { 1 } else { IDLE_FACTOR };
        true
    }

    /// `retransmission.lacks_something`.
    fn lacks_something(&self) -> bool {
        let state = &self.state;
        state.log.highest_proposed > state.last_executed
            || self.is_proposal_awaited()
            || !state.waiting.entries.is_empty()
            || state.last_executed >= state.log.low_watermark + self.python.settings.checkpoint_interval
            || state.peer_marks.iter().any(|(_, executed, _)| *executed > state.last_executed)
    }
}
