//! `core.suspicion`: what the normal case tells of the primary's work (`watch`), and `timers`. Also the
//! deadlines of `missing_proposals`.

use pyo3::prelude::*;

use super::batch::Batch;
use super::state::Timed;
use super::{Replica, Turn};

/// See `missing_proposals`.
const AHEAD_MAX: u64 = 16;
const EAGER_TIMEOUTS: i64 = 10;
/// Microseconds for each mebibyte of requests that waits (TIMER-10).
const TIME_FOR_A_MEBIBYTE: i64 = 250_000;
/// See `timers` (TIMER-14).
const ROUND_TRIPS: i64 = 4;
const COPIES: i64 = 2;

impl Replica {
    /// `watch.accepted`.
    pub fn watch_accepted(
        &mut self,
        py: Python<'_>,
        number: u64,
        batch: &Batch,
        since: i64,
        is_vouched: bool,
    ) -> PyResult<()> {
        let excused = (self.state.now - since).min(self.patience());
        let heard = self.proposal_accepted(number, since);
        self.samples_proposed(py, number, batch, excused, heard)?;
        if !self.is_past(number) {
            self.watch_clock(batch, since, is_vouched);
        }
        Ok(())
    }

    /// `missing_proposals.accepted`.
    fn proposal_accepted(&mut self, number: u64, since: i64) -> i64 {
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

    /// `unequal_primary.is_past`.
    pub fn is_past(&self, number: u64) -> bool {
        let marks = &self.state.peer_marks;
        if self.python.settings.faults > 0 && marks.len() < self.python.settings.weak {
            return true;
        }
        let claims = &self.state.log.slots[&number].claims;
        let executed = marks.iter().filter(|(peer, executed, _)| *executed >= number && !claims.contains(peer));
        executed.count() + claims.len() >= self.python.settings.weak
    }

    /// `timers.watch_clock` (TIMER-4), while the primary's clock is not suspected. From then on Python watches it.
    fn watch_clock(&mut self, batch: &Batch, since: i64, is_vouched: bool) {
        let (now, wall, skew) = (self.state.now, self.state.wall, self.python.settings.clock_skew);
        let time = batch.time as i64;
        let delay = (self.state.timers.delayed_until - now).max(0);
        let is_wrong = wall - time > skew + delay || !is_vouched && time - (wall - (now - since)) > skew;
        if is_wrong {
            (self.state.timers.wrong_since, self.state.timers.wrong_until) = (Some(now), now);
        }
    }

    /// `timers.on_progress`.
    pub fn note_progress(&mut self) {
        let (timers, now) = (&mut self.state.timers, self.state.now);
        match timers.progress_since {
            None => timers.progress_since = Some(now),
            Some(since) if timers.timeout > timers.base && now - since >= timers.timeout => {
                timers.timeout = timers.base.max(timers.timeout / 2);
                timers.progress_since = Some(now);
            }
            Some(_) => (),
        }
    }

    /// `timers.restate`: what the view-change timer has to run for (TIMER-1).
    pub fn restate(&mut self, py: Python<'_>) -> Turn<()> {
        let pending = self.what_waits(py)?;
        let (now, worked_until) = (self.state.now, self.state.pace.worked_until);
        let timers = &mut self.state.timers;
        if pending != timers.timed {
            timers.timed = pending;
            timers.started = now.max(worked_until);
            timers.lagged_since = None;
        } else if pending != Timed::Nothing
            && now >= self.rings_at()
            && self.ask(py, |known| &known.is_own_fault)?.is_truthy()?
        {
            self.state.timers.started = now;
        }
        Ok(())
    }

    /// `timers.what_waits`.
    fn what_waits(&mut self, py: Python<'_>) -> PyResult<Timed> {
        let state = &self.state;
        if let Some(turn) = state.waiting.places.turn() {
            return Ok(Timed::Client(turn));
        }
        let parked = state.parked.last().copied().unwrap_or(0);
        let highest = parked.max(state.log.highest_proposed).max(state.awaited);
        let next = state.last_executed + 1;
        Ok(if highest >= next || self.is_tick_overdue(py)? { Timed::Number(next) } else { Timed::Nothing })
    }

    /// `timers.is_tick_overdue`.
    fn is_tick_overdue(&mut self, py: Python<'_>) -> PyResult<bool> {
        let slowest = self.state.wall.saturating_sub(self.python.settings.clock_skew);
        let is_passed = self.service_deadline(py)?.is_some_and(|tick| tick <= slowest);
        Ok(is_passed && self.state.now >= self.tick_rests_until(py)?)
    }

    /// `timers.rings_at`.
    pub fn rings_at(&self) -> i64 {
        let (timers, mebibytes) = (&self.state.timers, (self.state.waiting.total_bytes >> 20) as i64);
        let work = (mebibytes * TIME_FOR_A_MEBIBYTE).min(2 * timers.timeout);
        timers.started + timers.timeout + work + self.time_for_network()
    }

    /// `timers.time_for_network`.
    fn time_for_network(&self) -> i64 {
        let state = &self.state;
        let lacking = if state.parked.is_empty() { 0 } else { self.python.settings.request_bytes_max };
        ROUND_TRIPS * state.network.round_trip + COPIES * state.network.carrying(state.waiting.total_bytes + lacking)
    }

    /// Whether the view has to be left now: `timers.expired` and EPOCH-5. Python says why.
    pub fn has_to_leave_view(&self) -> bool {
        let (state, timers) = (&self.state, &self.state.timers);
        timers.timed != Timed::Nothing && state.now >= self.rings_at()
            || timers.wrong_since.is_some_and(|since| timers.wrong_until >= since + timers.timeout)
            || state.pace.is_slow
            || state.reach.is_two_faced
            || state.kept_out_from.is_some_and(|number| number <= state.last_executed)
    }

    /// `missing_proposals.is_awaited`.
    pub fn is_proposal_awaited(&self) -> bool {
        self.state.reach.vouched.iter().any(|(number, _)| *number > self.state.last_executed)
    }

    /// The earliest of `missing_proposals.due_times`. Python fetches the batch (PP-7).
    pub fn proposal_due(&self) -> Option<i64> {
        let state = &self.state;
        let first = state.last_executed.max(state.log.low_watermark).max(state.log.covered) + 1;
        let is_next = |number| (first..=state.last_executed + AHEAD_MAX).contains(number);
        let missing =
            state.reach.vouched.iter().filter(|(number, _)| is_next(number) && !state.parked.contains(number));
        let since = missing.map(|(_, (_, since))| *since).min()?;
        Some(since + if state.now < state.reach.eager_until { 0 } else { self.patience() })
    }
}
