//! `core.suspicion.slow_primary` (TIMER-5): whether the primary proposes late.

use std::collections::VecDeque;

use pyo3::prelude::*;

use super::batch::{Batch, Request};
use super::estimates::BLOCK_BYTES;
use super::state::{Pace, Sample, Timed};
use super::Replica;
use crate::python::get;
use crate::wire::Digest;

/// See `core.state` and `slow_primary`.
const GAPS: usize = 13;
const HITCHES: usize = 3;
const CLIENTS_MAX: usize = 64;
const LEAST: i64 = 3_000;
/// `slow_primary.TIME_FOR_A_BLOCK`.
const TIME_FOR_A_BLOCK: i64 = 5_000;
const SLOWER: i64 = 2;
const LATENESS_MAX: i64 = 100_000;
const LATENESS_LASTS: i64 = 32;
const NULL_REQUESTS_IN_A_TIMEOUT: i64 = 16;

impl Pace {
    fn note_gap(&mut self, client: Digest, gap: i64, overrun: i64) {
        let mut gaps = self.gaps.remove(&client).unwrap_or_default();
        push(&mut gaps, gap);
        self.gaps.insert(client, gaps); // to the back: it asked last
        self.overruns.insert(client, overrun);
        if self.gaps.len() > CLIENTS_MAX {
            let first = *self.gaps.first().expect("there are many").0;
            self.gaps.remove(&first);
            self.overruns.remove(&first);
        }
    }

    fn delays(&self, budget: i64) -> Vec<i64> {
        let shown = self.gaps.iter().filter(|(_, gaps)| gaps.len() == GAPS);
        shown
            .map(|(client, gaps)| {
                let mut gaps: Vec<i64> = gaps.iter().copied().collect();
                gaps.sort_unstable();
                if self.overruns.get(client).is_some_and(|overrun| *overrun > budget) {
                    return gaps[GAPS - 1];
                }
                gaps[..GAPS - HITCHES].iter().sum::<i64>() / (GAPS - HITCHES) as i64
            })
            .collect()
    }
}

fn push(into: &mut VecDeque<i64>, value: i64) {
    if into.len() == GAPS {
        into.pop_front();
    }
    into.push_back(value);
}

/// `statistics.median_high`.
fn median_high(mut values: Vec<i64>) -> i64 {
    values.sort_unstable();
    values[values.len() / 2]
}

impl Replica {
    fn watches_pace(&self) -> bool {
        self.python.settings.slow_primary_factor > 0 && self.python.settings.faults > 0
    }

    /// `slow_primary.begin_turn`.
    pub fn begin_turn(&mut self) {
        let (now, due) = (self.state.now, self.state.timers.status_due);
        let late = (now - due - LEAST).min(LATENESS_MAX);
        if due != 0 && late > 0 {
            self.state.pace.late_until = self.state.pace.late_until.max(now + LATENESS_LASTS * late);
        }
    }

    /// `slow_primary.lateness`.
    fn lateness(&self) -> i64 {
        (self.state.pace.late_until - self.state.now).max(0) / LATENESS_LASTS
    }

    /// `slow_primary.arrived`.
    pub fn request_arrived(&mut self, request: &Request) {
        if self.watches_pace() && !self.is_primary() && request.session != 0 && !self.has_sample(&request.client) {
            let sample = Sample { session: request.session, timestamp: request.timestamp, since: self.state.now };
            self.state.pace.samples.insert(request.client, sample);
            self.state.pace.is_changed = true;
        }
    }

    /// `slow_primary.passed_on`.
    pub fn passed_on(&mut self, request: &Request) {
        let now = self.state.now;
        let Some(sample) = self.state.pace.samples.get_mut(&request.client) else { return };
        if (sample.session, sample.timestamp) == (request.session, request.timestamp) {
            sample.since = now;
            self.state.pace.is_changed = true;
        }
    }

    fn has_sample(&self, client: &Digest) -> bool {
        let Some(sample) = self.state.pace.samples.get(client) else { return false };
        let waiting = self.state.waiting.entries.get(&(*client, sample.session));
        waiting.is_some_and(|waiting| waiting.timestamp == sample.timestamp)
    }

    /// `slow_primary.proposed`.
    pub fn samples_proposed(
        &mut self,
        py: Python<'_>,
        number: u64,
        batch: &Batch,
        excused: i64,
        heard: i64,
    ) -> PyResult<()> {
        let pace = &mut self.state.pace;
        if !pace.samples.is_empty() {
            for request in &batch.requests {
                let Some(sample) = pace.samples.get(&request.client).copied() else { continue };
                if sample.session != request.session || sample.timestamp > request.timestamp {
                    continue;
                }
                pace.samples.remove(&request.client);
                pace.is_changed = true;
                if sample.timestamp == request.timestamp && pace.ordered.len() < CLIENTS_MAX {
                    pace.ordered.push((number, request.client, sample.since));
                }
            }
        }
        let accepted = self.state.now - excused;
        if !self.state.pace.ordered.is_empty() {
            self.end_gaps(py, accepted, heard, self.state.network.carrying(batch.size))?;
        }
        if batch.requests.is_empty() && number <= self.state.awaited && self.watches_pace() {
            self.null_request_proposed(number, accepted.min(heard));
        }
        Ok(())
    }

    /// `slow_primary.null_request_proposed`.
    fn null_request_proposed(&mut self, number: u64, proposed_at: i64) {
        let timers = &self.state.timers;
        let waited = (proposed_at - timers.started - 2 * self.lateness()).max(0);
        let gap = if timers.timed == Timed::Number(number) { waited } else { 0 };
        let longest = timers.base / NULL_REQUESTS_IN_A_TIMEOUT + self.state.network.round_trip;
        let pace = &mut self.state.pace;
        pace.null_overrun = (pace.null_overrun + gap - longest).max(0);
        pace.is_slow |= pace.null_overrun > timers.timeout;
        pace.is_changed = true;
    }

    fn end_gaps(&mut self, py: Python<'_>, accepted: i64, heard: i64, travel: i64) -> PyResult<()> {
        let done = self.state.last_run();
        let lateness = self.lateness();
        let ordered = self.state.pace.ordered.clone();
        let mut open_gaps = Vec::new();
        for (number, client, since) in ordered {
            let (mut is_complete, mut has_requests) = (true, false);
            for before in done + 1..number {
                match self.proposed_digest(py, before)? {
                    None => is_complete = false,
                    Some(digest) => has_requests |= self.holds_requests(py, &digest)?,
                }
            }
            let pace = &mut self.state.pace;
            if !is_complete {
                open_gaps.push((number, client, since));
            } else if number > done && !has_requests {
                let ended = accepted.min(heard); // from then on the others agreed
                let began = since.max(pace.busy_until).max(pace.worked_until);
                let blocks = self.state.waiting.bytes.get(&client).map_or(0, |bytes| bytes / BLOCK_BYTES);
                let carrying = blocks as i64 * TIME_FOR_A_BLOCK + travel;
                pace.pending_gaps.insert(client, (ended - began - carrying - 2 * lateness).max(0));
                pace.proposed = Some((number, ended));
            }
        }
        self.state.pace.ordered = open_gaps;
        self.state.pace.is_changed = true;
        Ok(())
    }

    /// `Slot.digest`, also of a slot that only Python can read.
    fn proposed_digest(&self, py: Python<'_>, number: u64) -> PyResult<Option<Digest>> {
        if let Some(slot) = self.state.log.slots.get(&number) {
            return Ok(slot.digest);
        }
        let slot = self.state.log.contents().slots.bind(py).get_item(number)?;
        slot.map_or(Ok(None), |slot| get!(slot, digest).extract())
    }

    /// Whether a batch is held and has requests, also one that only Python can read.
    fn holds_requests(&self, py: Python<'_>, digest: &Digest) -> PyResult<bool> {
        if let Some((batch, _)) = self.state.log.batches.get(digest) {
            return Ok(!batch.requests.is_empty());
        }
        self.state.log.batch_of_python(py, digest)?.map_or(Ok(false), |batch| get!(batch, frames).is_truthy())
    }

    /// `slow_primary.executed`.
    pub fn note_execution(&mut self, number: u64) {
        let now = self.state.now;
        let pace = &mut self.state.pace;
        pace.busy_until = now;
        let Some((_, ended)) = pace.proposed.filter(|(proposed, _)| *proposed == number) else { return };
        pace.proposed = None;
        pace.is_changed = true;
        let gaps = std::mem::take(&mut pace.pending_gaps);
        if !pace.was_agreeing {
            return;
        }
        for (client, gap) in gaps.iter() {
            let overrun = self.overrun_after(client, *gap);
            self.state.pace.note_gap(*client, *gap, overrun);
        }
        push(&mut self.state.pace.agreements, now - ended);
        let is_slow = self.judge_primary();
        let pace = &mut self.state.pace;
        pace.is_slow = is_slow;
        pace.hurried = (pace.hurried - 1).max(0);
    }

    /// `slow_primary.overrun_after`.
    fn overrun_after(&self, client: &Digest, gap: i64) -> i64 {
        let (pace, Some(longest)) = (&self.state.pace, self.allowed_gap()) else { return 0 };
        let before = pace.overruns.get(client).copied().unwrap_or(0);
        let total = before + (gap - longest).max(0) - median_high(pace.agreements.iter().copied().collect());
        total.clamp(0, 2 * self.state.timers.base)
    }

    /// `slow_primary.end_turn`.
    pub fn end_turn(&mut self, py: Python<'_>) -> PyResult<()> {
        let (state, log) = (&self.state, &self.state.log);
        let following = state.last_run() + 1;
        self.state.pace.was_agreeing = self.is_busy()
            || (!state.pace.samples.is_empty()
                && (log.slots.contains_key(&following) || log.contents().slots.bind(py).contains(following)?));
        Ok(())
    }

    /// `slow_primary.is_busy`.
    pub fn is_busy(&self) -> bool {
        let state = &self.state;
        state.log.highest_proposed > state.last_run()
    }

    /// `slow_primary.allowed`.
    pub fn allowed_gap(&self) -> Option<i64> {
        let pace = &self.state.pace;
        if pace.agreements.len() < GAPS || self.python.settings.slow_primary_factor == 0 {
            return None;
        }
        let median = median_high(pace.agreements.iter().copied().collect());
        let longest = self.python.settings.slow_primary_factor * median + LEAST;
        let longest = if self.is_eager() { 2 * longest } else { longest };
        Some(if pace.hurried > 0 { longest / 2 } else { longest } + self.state.network.round_trip)
    }

    /// `slow_primary.judge`.
    fn judge_primary(&mut self) -> bool {
        let (gaps, allowed, primary) =
            (self.state.pace.delays(self.state.timers.base), self.allowed_gap(), self.primary());
        let Some(longest) = allowed.filter(|_| !gaps.is_empty()) else { return false };
        let (count, too_long) = (gaps.len(), gaps.iter().filter(|gap| **gap > longest).count());
        let shown = median_high(gaps);
        let limit = self.state.timers.limit;
        let (pace, now) = (&mut self.state.pace, self.state.now);
        pace.shown.insert(primary, shown);
        if 2 * too_long <= count {
            return false;
        }
        let mut others: Vec<i64> =
            pace.shown.iter().filter(|(replica, _)| **replica != primary).map(|(_, gap)| *gap).collect();
        others.sort_unstable();
        let is_known = others.len() >= self.python.settings.weak && now < pace.began + limit;
        !is_known || shown > SLOWER * others[self.python.settings.faults]
    }
}
