//! `core.suspicion`: what the normal case tells of the primary's work (`watch`), and `timers`.

use pyo3::prelude::*;

use super::batch::Batch;
use super::state::Timed;
use super::{Replica, Turn};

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
}
