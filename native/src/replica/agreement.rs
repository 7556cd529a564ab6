//! `core.normal_case`: PRE-PREPARE, PREPARE, COMMIT. `advance` alone draws conclusions.

use std::sync::Arc;

use bytes::Bytes;
use pyo3::prelude::*;

use super::batch::Batch;
use super::effects::{Effect, Record};
use super::state::{count, LogEvent, Phase};
use super::{Replica, Turn};
use crate::wire::{Digest, COMMIT, PREPARE};

/// If the agreed time is ahead of a proposal by more, the clocks were set back (`agreed_time.AHEAD_MAX`).
const AHEAD_MAX: i64 = 60_000_000;

impl Replica {
    /// `normal_case.advance`.
    pub fn advance(&mut self, py: Python<'_>, number: u64) -> Turn<()> {
        let slot = self.known_slot(number);
        if slot.parked.is_some() && slot.digest.is_none() {
            self.reconsider(py, number)?;
        }
        let slot = self.known_slot(number);
        let Some(digest) = slot.digest else { return Ok(()) };
        if slot.phase == Phase::Empty {
            return self.leave(py); // a NEW-VIEW chose it
        }
        let quorum = self.python.settings.quorum;
        let prepares = if self.python.settings.early_proposals { quorum } else { quorum - 1 }; // EARLY-2
        let slot = self.known_slot(number);
        if slot.phase == Phase::PrePrepared && count(&slot.prepares, &digest) >= prepares {
            self.become_prepared(number, digest);
        }
        let slot = self.known_slot(number);
        if slot.phase == Phase::Prepared && count(&slot.commits, &digest) >= quorum {
            if slot.decided.is_some_and(|decided| decided != digest) {
                return self.leave(py); // Python raises: two digests are decided
            }
            self.become_committed(number, digest);
        }
        Ok(())
    }

    fn become_prepared(&mut self, number: u64, digest: Digest) {
        let (view, replica) = (self.state.view, self.python.settings.replica);
        let slot = self.known_slot(number);
        slot.phase = Phase::Prepared;
        slot.commits.retain(|(sender, _)| *sender != replica);
        slot.commits.push((replica, digest));
        slot.is_changed = true;
        self.state.log.events.push(LogEvent::Prepared(number, digest, view));
        self.state.promised = self.state.promised.max(number); // RO-2
        self.persist(Record::Prepared { number, digest, view });
        self.trace("prepared", number, digest);
        self.state.held_commits.push((number, digest));
    }

    fn become_committed(&mut self, number: u64, digest: Digest) {
        let slot = self.known_slot(number);
        slot.phase = Phase::Committed;
        slot.committed = Some(digest);
        slot.is_changed = true;
        let is_news = slot.decided.is_none();
        slot.decided = Some(digest);
        self.trace("committed", number, digest);
        if is_news {
            self.persist(Record::Decided { number, digest });
        }
    }

    /// `normal_case.reconsider`: whether a parked PRE-PREPARE is accepted (PP-4).
    fn reconsider(&mut self, py: Python<'_>, number: u64) -> Turn<()> {
        let Some(batch) = self.complete(py, number)? else { return Ok(()) };
        if self.state.timers.wrong_since.is_some() {
            return self.leave(py); // the primary's clock is suspected
        }
        let is_vouched = self.is_vouched(number, &batch.digest);
        if !is_vouched {
            let (time, agreed) = (batch.time as i64, self.state.time.now);
            if agreed - time > AHEAD_MAX || time - self.state.wall > self.python.settings.clock_skew {
                return self.leave(py); // its time is strange
            }
            let parked = self.known_slot(number).parked.as_ref().expect("the proposal is parked");
            let begin = parked.authentic;
            if self.first_unauthentic_request(py, &batch, begin)?.is_some() {
                return self.leave(py);
            }
        }
        Ok(self.accept_parked(py, number, &batch, is_vouched)?)
    }

    /// The end of `reconsider`. It cannot leave the turn to Python, which would find nothing parked and omit the rest.
    fn accept_parked(&mut self, py: Python<'_>, number: u64, batch: &Arc<Batch>, is_vouched: bool) -> PyResult<()> {
        let parked = self.known_slot(number).parked.take().expect("the proposal is parked");
        self.state.parked.remove(&number);
        self.accept(py, number, batch, parked.frame)?;
        self.watch_accepted(py, number, batch, parked.since, is_vouched)?;
        if !is_vouched && number > self.state.last_executed {
            self.wait_for_execution(py, batch)?;
        }
        Ok(())
    }

    /// `normal_case.accept` of a backup: the slot is pre-prepared, and PREPARE is sent (PP-5).
    fn accept(&mut self, py: Python<'_>, number: u64, batch: &Arc<Batch>, frame: Bytes) -> PyResult<()> {
        self.record_pre_prepare(py, number, batch, frame)?;
        if number > self.state.last_executed {
            for request in &batch.requests {
                self.state.waiting.mark_ordered(request);
            }
            self.state.waiting_is_changed = true;
        }
        self.send_prepare(number, batch.digest);
        Ok(())
    }

    /// `normal_case.send_prepare`.
    pub fn send_prepare(&mut self, number: u64, digest: Digest) {
        let prepare = self.seal(PREPARE, number, &digest, &[]);
        self.effects.push(Effect::Broadcast(prepare));
        self.send_commits();
        let vote = (self.python.settings.replica, digest);
        self.known_slot(number).prepares.push(vote);
    }

    /// `normal_case.record_pre_prepare`.
    pub fn record_pre_prepare(
        &mut self,
        py: Python<'_>,
        number: u64,
        batch: &Arc<Batch>,
        frame: Bytes,
    ) -> PyResult<()> {
        let (digest, view) = (batch.digest, self.state.view);
        let slot = self.known_slot(number);
        slot.digest = Some(digest);
        slot.frame = Some(frame);
        slot.phase = Phase::PrePrepared;
        slot.is_changed = true;
        let log = &mut self.state.log;
        log.highest_proposed = log.highest_proposed.max(number);
        if self.hold(py, batch, number)? {
            self.persist(Record::Batch { number, batch: batch.clone() });
        }
        self.state.log.events.push(LogEvent::PrePrepared(number, digest, view));
        self.persist(Record::PrePrepared { number, digest, view });
        self.state.touched.insert(number);
        self.trace("pre-prepared", number, digest);
        Ok(())
    }

    /// `normal_case.release_commits` (COM-3).
    pub fn release_commits(&mut self) {
        let Some((number, digest)) = self.state.held_commits.last().copied() else { return };
        if !self.can_wait(number, &digest) {
            return self.send_commits();
        }
        let state = &mut self.state;
        let due = *state.commits_due.get_or_insert(state.now + self.python.settings.commit_delay);
        if state.now >= due {
            self.send_commits();
        }
    }

    /// `normal_case.can_wait`.
    fn can_wait(&self, number: u64, digest: &Digest) -> bool {
        let state = &self.state;
        let is_answered =
            state.tentative.back().is_some_and(|last| (last.number, &last.batch.digest) == (number, digest));
        is_answered && !self.is_read() && state.last_announced.is_none() && number == state.log.highest_proposed
    }

    /// `normal_case.send_commits`.
    pub fn send_commits(&mut self) {
        for (number, digest) in std::mem::take(&mut self.state.held_commits) {
            let commit = self.seal(COMMIT, number, &digest, &[]);
            self.effects.push(Effect::Broadcast(commit));
        }
        self.state.commits_due = None;
    }
}
