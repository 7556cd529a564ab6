//! `Reception.open` and `Replica.receive`, for the messages of the normal case.

use std::sync::Arc;

use bytes::Bytes;
use ed25519_dalek::SIGNATURE_LENGTH;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::batch::{request_digest, Batch, Entry, Proposal};
use super::state::{Parked, Phase};
use super::{Replica, Stop, Turn};
use crate::python::get;
use crate::wire::{in_place_of_request, is_authentic, sender_of_batches, Digest, Envelope, Read, Request, Vote};
use crate::wire::{MAC_BYTES, PREPARE, PRE_PREPARE, SIGNED, SIGNED_DIGEST};

/// Smaller batches than this part of the largest are not counted (PP-6, `admission.SMALL_PART`).
pub const SMALL_PART: usize = 16;
/// `admission.BATCHES_AHEAD`.
const BATCHES_AHEAD: u128 = 16;

impl Replica {
    /// False: nothing has happened, and Python has to take the frame.
    pub fn receive(&mut self, py: Python<'_>, frame: &[u8], now: i64, wall: i64) -> PyResult<bool> {
        let is_taken = self.receive_frame(py, frame, now, wall)?;
        if !is_taken {
            self.give_back(py)?;
        }
        Ok(is_taken)
    }

    fn receive_frame(&mut self, py: Python<'_>, frame: &[u8], now: i64, wall: i64) -> PyResult<bool> {
        let Some(envelope) = Envelope::read(frame) else { return Ok(false) };
        if let Some(vote) = Vote::read(envelope.payload) {
            return self.take_in(py, now, wall, |this| this.on_message(py, frame, &envelope, &vote));
        }
        if sender_of_batches(envelope.payload).is_some() {
            return self.take_in(py, now, wall, |this| Ok(this.on_pushed_batches(py, frame)?));
        }
        match Request::read(envelope.payload) {
            Some(request) if envelope.attachments.is_empty() => self.take_in(py, now, wall, |this| {
                Ok(this.accepts_form(&envelope) && this.on_request(py, frame, &request, None)?)
            }),
            None if envelope.attachments.is_empty() => {
                let Some(read) = Read::read(envelope.payload) else { return Ok(false) };
                self.take_in(py, now, wall, |this| this.on_read(py, &read, envelope.payload, frame.len()))
            }
            _ => Ok(false),
        }
    }

    /// The same for a frame that came by the link of the replica `peer`, or of the client with this key, once it is checked.
    pub fn take(
        &mut self,
        py: Python<'_>,
        frame: &[u8],
        peer: Option<u64>,
        key: &[u8],
        now: i64,
        wall: i64,
    ) -> PyResult<bool> {
        let Some(envelope) = Envelope::read(frame) else { return Ok(false) };
        let Some(vote) = Vote::read(envelope.payload) else {
            if !envelope.attachments.is_empty() {
                return Ok(peer.is_some()
                    && sender_of_batches(envelope.payload) == peer
                    && self.take_in(py, now, wall, |this| Ok(this.on_pushed_batches(py, frame)?))?);
            }
            let Some(request) = Request::read(envelope.payload) else {
                // A READ comes from its client, and has MACs whatever requests have.
                let Some(read) = Read::read(envelope.payload) else { return Ok(false) };
                if peer.is_some() || read.client != key {
                    return Ok(false);
                }
                return self.take_in(py, now, wall, |this| {
                    Ok(this.has_clients_mac(py, read.client, envelope.payload, envelope.authentication)?
                        && this.on_read(py, &read, envelope.payload, frame.len())?)
                });
            };
            // A client sends its own requests. Replicas may pass on anybody's.
            if peer.is_none() && request.client != key {
                return Ok(false);
            }
            return self.take_in(py, now, wall, |this| {
                let digest = this.digest_of(&request, envelope.payload);
                Ok(this.accepts_form(&envelope)
                    && this.is_of_client(py, &envelope, request.client, &digest)?
                    && this.on_request(py, frame, &request, Some(digest))?)
            });
        };
        // A PRE-PREPARE may be passed on by others.
        if peer.is_none_or(|peer| vote.kind != PRE_PREPARE && vote.replica != peer) {
            return Ok(false);
        }
        self.take_in(py, now, wall, |this| {
            let key = this.keys.from_replicas.get(vote.replica as usize);
            let is_authentic = key.is_some_and(|key| this.has_mac(&envelope, key));
            Ok(is_authentic && this.on_message(py, frame, &envelope, &vote)?)
        })
    }

    fn take_in(
        &mut self,
        py: Python<'_>,
        now: i64,
        wall: i64,
        message: impl FnOnce(&mut Self) -> Turn<bool>,
    ) -> PyResult<bool> {
        if !self.take_over_if_allowed(py, now, wall)? {
            return Ok(false);
        }
        match message(self) {
            Ok(is_taken) => Ok(is_taken),
            Err(Stop::Unusual) => Ok(false),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    /// Whether a frame is a PRE-PREPARE or vote of the replica `peer` whose MAC is wrong here.
    pub fn has_wrong_mac(&self, frame: &[u8], peer: Option<u64>) -> bool {
        let Some(envelope) = Envelope::read(frame).filter(|_| self.is_here) else { return false };
        let sender = Vote::read(envelope.payload).map(|vote| vote.replica).filter(|sender| Some(*sender) == peer);
        let key = sender.and_then(|sender| self.keys.from_replicas.get(sender as usize));
        key.is_some_and(|key| !self.has_mac(&envelope, key))
    }

    /// Whether an envelope has the MAC with this key in the place of this replica.
    fn has_mac(&self, envelope: &Envelope<'_>, key: &[u8]) -> bool {
        let place = self.python.settings.replica as usize * MAC_BYTES;
        let mac = envelope.authentication.get(place..place + MAC_BYTES);
        mac.is_some_and(|mac| is_authentic(key, envelope.payload, mac))
    }

    /// The digest of a request. A copy of one that waits here is not hashed again.
    fn digest_of(&self, request: &Request<'_>, payload: &[u8]) -> Digest {
        match self.state.waiting.entries.get(&(*request.client, request.session)) {
            Some(waiting) if waiting.payload == payload => waiting.digest,
            _ => request_digest(payload),
        }
    }

    /// `admission.accept_form` (REQ-6).
    fn accepts_form(&self, envelope: &Envelope<'_>) -> bool {
        self.state.takes_digests || envelope.of_digest().is_none()
    }

    /// Whether a request has its client's signature, or its client's MAC for this replica if clients use MACs. False:
    /// Python has to find out.
    fn is_of_client(
        &mut self,
        py: Python<'_>,
        envelope: &Envelope<'_>,
        client: &Digest,
        digest: &Digest,
    ) -> PyResult<bool> {
        let Some(keyring) = &self.keyring else { return Ok(false) };
        if self.python.settings.replica_keys.contains(client) {
            return Ok(false);
        }
        match (envelope.of_digest(), keyring.requests_have_macs) {
            (Some((SIGNED_DIGEST, signature)), _) => Ok(self.signatures.is_certain(client, digest, None, signature)),
            (Some((_, macs)), true) => self.has_clients_mac(py, client, &in_place_of_request(digest), macs),
            (Some(_), false) => Ok(false),
            (None, true) => match envelope.authentication.split_last() {
                Some((&SIGNED, signature)) if signature.len() == SIGNATURE_LENGTH => {
                    Ok(self.signatures.is_certain(client, digest, Some(envelope.payload), signature))
                }
                _ => self.has_clients_mac(py, client, envelope.payload, envelope.authentication),
            },
            (None, false) => {
                Ok(self.signatures.is_certain(client, digest, Some(envelope.payload), envelope.authentication))
            }
        }
    }

    /// Whether a vector of MACs has the client's MAC for this replica.
    fn has_clients_mac(&mut self, py: Python<'_>, client: &Digest, covered: &[u8], macs: &[u8]) -> PyResult<bool> {
        if macs.len() != self.python.settings.replica_count as usize * MAC_BYTES
            || self.python.settings.replica_keys.contains(client)
        {
            return Ok(false);
        }
        let place = self.python.settings.replica as usize * MAC_BYTES;
        let mac = &macs[place..place + MAC_BYTES];
        let keys = self.client_keys(py, client)?;
        Ok(keys.is_some_and(|(from_client, _)| is_authentic(from_client, covered, mac)))
    }

    /// `admission.first_unauthentic_request` (PP-3). Those before `begin` are not looked at.
    pub fn first_unauthentic_request(&mut self, py: Python<'_>, batch: &Batch, begin: usize) -> Turn<Option<usize>> {
        for (place, request) in batch.requests.iter().enumerate().skip(begin) {
            if self.state.is_waiting(request) {
                continue;
            }
            let envelope = Envelope::read(&request.frame).expect("the frame was read before");
            if !self.accepts_form(&envelope) {
                return Ok(Some(place));
            }
            if self.is_of_client(py, &envelope, &request.client, &request.digest)? {
                continue;
            }
            let authenticator = get!(self.python.objects.core.bind(py), auth);
            let held = (request.frame_in_python(py), PyBytes::new(py, &request.digest));
            match authenticator.call_method1(pyo3::intern!(py, "open"), held) {
                Ok(_) => (),
                Err(error) if is_refusal(py, &error)? => return Ok(Some(place)),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(None)
    }

    fn on_message(&mut self, py: Python<'_>, frame: &[u8], envelope: &Envelope<'_>, vote: &Vote<'_>) -> Turn<bool> {
        if vote.kind == PRE_PREPARE {
            self.on_pre_prepare(py, frame, envelope, vote)
        } else {
            Ok(envelope.attachments.is_empty() && self.on_vote(py, vote)?)
        }
    }

    /// `normal_case.on_pre_prepare`: park a proposal that is new and within all limits.
    fn on_pre_prepare(&mut self, py: Python<'_>, frame: &[u8], envelope: &Envelope<'_>, vote: &Vote<'_>) -> Turn<bool> {
        let (number, state) = (vote.sequence_number, &self.state);
        let [data] = envelope.attachments[..] else { return Ok(false) };
        let is_other = state.reach.vouched.get(&number).is_some_and(|(digest, _)| digest != vote.digest);
        if vote.view != state.view
            || vote.replica != self.primary()
            || self.is_primary()
            || !self.is_in_window(number)
            || number <= state.log.covered
            || is_other
            || !self.may_hold(py, number, data.len())?
        {
            return Ok(false);
        }
        if self.find_slot(py, number)? {
            let slot = self.known_slot(number);
            if slot.digest.is_some() || slot.parked.is_some() {
                return Ok(false);
            }
        }
        let begin = data.as_ptr() as usize - frame.as_ptr() as usize;
        let frame = Bytes::copy_from_slice(frame);
        let Some(proposal) = Proposal::read(frame.slice(begin..begin + data.len())) else { return Ok(false) };
        if proposal.digest != *vote.digest || !self.is_acceptable(&proposal) {
            return Ok(false);
        }
        let since = self.state.now;
        let batch = proposal.whole().map(Arc::new);
        self.park(py, number, Parked { proposal, batch, frame, since, reconsider_at: None, authentic: 0 })?;
        Ok(true)
    }

    /// Holds a proposal until `reconsider` accepts it.
    pub fn park(&mut self, py: Python<'_>, number: u64, parked: Parked) -> Turn<()> {
        let slot = self.slot(py, number)?;
        slot.parked = Some(parked);
        slot.is_changed = true;
        self.state.parked.insert(number);
        self.state.touched.insert(number);
        Ok(())
    }

    /// `admission.accept_ahead` (PP-6). False: Python has to refuse it.
    pub fn may_hold(&mut self, py: Python<'_>, number: u64, size: usize) -> Turn<bool> {
        let (limit, next) = (self.python.settings.batch_bytes_max, self.state.last_executed + 1);
        if size <= limit / SMALL_PART || number <= next {
            return Ok(true);
        }
        let highest =
            self.state.parked.iter().fold(self.state.log.highest_proposed, |highest, parked| highest.max(*parked));
        let mut bytes = size;
        for ahead in next..=highest {
            if self.find_slot(py, ahead)? {
                bytes += self.state.log.body_bytes(py, &self.state.log.slots[&ahead])?;
            }
        }
        let batches = BATCHES_AHEAD.max(2 * u128::from(self.python.settings.batches_in_flight));
        Ok(bytes as u128 <= batches * limit as u128)
    }

    /// `admission.accept_batch` (PP-2), without the digest.
    fn is_acceptable(&self, proposal: &Proposal) -> bool {
        let here = || {
            proposal.entries.iter().filter_map(|entry| match entry {
                Entry::Here(request) => Some(request),
                Entry::Apart(_) => None,
            })
        };
        proposal.entries.len() <= self.python.settings.batch_requests_max
            && proposal.data.len() <= self.python.settings.batch_bytes_max + 64 * here().count() + 1024
            && here().all(|request| self.is_acceptable_request(request))
    }

    fn is_acceptable_request(&self, request: &super::batch::Request) -> bool {
        request.frame.len() <= self.python.settings.request_bytes_max
            && (request.session == 0 || request.operations > 0 || self.python.settings.takes_empty_requests)
    }

    /// The same for a batch that was put together here.
    pub fn is_acceptable_batch(&self, batch: &Batch) -> bool {
        batch.requests.len() <= self.python.settings.batch_requests_max
            && batch.size <= self.python.settings.batch_bytes_max + 64 * batch.requests.len() + 1024
            && batch.requests.iter().all(|request| self.is_acceptable_request(request))
    }

    /// `normal_case.on_vote`; false: nothing is recorded, and Python has to look at it.
    fn on_vote(&mut self, py: Python<'_>, vote: &Vote<'_>) -> Turn<bool> {
        let number = vote.sequence_number;
        let is_of_primary = vote.kind == PREPARE && vote.replica == self.primary_of(vote.view);
        let is_refused = is_of_primary && !self.python.settings.early_proposals;
        if is_refused || vote.view != self.state.view || !self.is_in_window(number) {
            return Ok(false);
        }
        let slot = self.slot(py, number)?;
        let votes = if vote.kind == PREPARE { &mut slot.prepares } else { &mut slot.commits };
        if let Some((_, present)) = votes.iter().find(|(sender, _)| *sender == vote.replica) {
            return Ok(present == vote.digest);
        }
        votes.push((vote.replica, *vote.digest));
        slot.is_changed = true;
        self.state.touched.insert(number);
        if vote.kind == PREPARE {
            self.voted(number, vote.digest);
        }
        Ok(true)
    }

    /// `watch.vote_arrived`, for a PREPARE: `unequal_primary.voted` and `missing_proposals.note_prepare`.
    fn voted(&mut self, number: u64, digest: &Digest) {
        let (faults, is_primary, own) =
            (self.python.settings.faults, self.is_primary(), 1 << self.python.settings.replica);
        let primary = self.primary();
        let (state, weak) = (&mut self.state, self.python.settings.weak);
        let slot = &state.log.slots[&number];
        if slot.digest.as_ref() == Some(digest) || is_primary || faults == 0 || number <= state.last_executed {
            return;
        }
        let voters = slot.prepares.iter().filter(|(sender, voted)| voted == digest && *sender != primary);
        let voters: u64 = voters.fold(0, |voters, (sender, _)| voters | 1 << sender);
        let parked = slot.parked.as_ref().map(|parked| &parked.proposal.digest);
        let is_told_another = slot.digest.is_some() || parked.is_some_and(|parked| parked != digest);
        if is_told_another && ((voters | state.leavers) & !own).count_ones() as usize >= weak {
            (state.reach.is_two_faced, state.reach.is_changed) = (true, true);
        }
        if state.reach.vouched.contains(&number) || (voters.count_ones() as usize) < weak {
            return;
        }
        state.reach.is_changed = true;
        let past: Vec<u64> =
            state.reach.vouched.iter().map(|(past, _)| *past).filter(|past| *past <= state.last_executed).collect();
        for past in past {
            state.reach.vouched.remove(&past);
        }
        state.reach.vouched.insert(number, (*digest, state.now));
    }

    /// `large_requests.complete`: the whole batch of a parked proposal. None: one of its requests is missing (SEP-2).
    pub fn complete(&mut self, py: Python<'_>, number: u64) -> Turn<Option<Arc<Batch>>> {
        let parked = self.known_slot(number).parked.as_ref().expect("the proposal is parked");
        if let Some(batch) = &parked.batch {
            return Ok(Some(batch.clone()));
        }
        let digest = parked.proposal.digest;
        let mut batch = self.batch(py, &digest)?;
        if batch.is_none() {
            let state = &self.state;
            let parked = state.log.slots[&number].parked.as_ref().expect("the proposal is parked");
            let found = parked.proposal.complete(|digest| state.waiting.large.by_digest.get(digest).cloned());
            batch = found.filter(|batch| self.is_acceptable_batch(batch)).map(Arc::new);
        }
        let (now, patience) = (self.state.now, self.time_for_requests(number));
        let slot = self.known_slot(number);
        let parked = slot.parked.as_mut().expect("the proposal is parked");
        slot.is_changed = true;
        let Some(batch) = batch else {
            // SEP-3: wait a little for the missing requests. Then Python fetches the batch.
            return match parked.reconsider_at {
                Some(due) if now >= due => self.leave(py),
                Some(_) => Ok(None),
                None => {
                    parked.reconsider_at = Some(now + patience);
                    Ok(None)
                }
            };
        };
        if !self.may_hold(py, number, batch.size)? {
            return self.leave(py);
        }
        let parked = self.known_slot(number).parked.as_mut().expect("the proposal is parked");
        parked.batch = Some(batch.clone());
        parked.reconsider_at = None;
        Ok(Some(batch))
    }

    /// `large_requests.time_for_requests`.
    fn time_for_requests(&self, number: u64) -> i64 {
        let size = if self.is_past(number) { 0 } else { self.python.settings.request_bytes_max };
        self.patience() + self.state.network.carrying(size)
    }

    /// Whether f backups vouch for a parked proposal by their PREPAREs, or it is decided.
    pub fn is_vouched(&self, number: u64, digest: &Digest) -> bool {
        let slot = &self.state.log.slots[&number];
        let faults = self.python.settings.faults;
        let vouchers = slot.prepares.iter().filter(|(sender, voted)| voted == digest && *sender != self.primary());
        slot.decided.as_ref() == Some(digest) || faults > 0 && vouchers.count() >= faults
    }

    /// Whether a slot has come at least so far.
    pub fn has_come(&self, number: u64, phase: Phase) -> bool {
        self.state.log.slots.get(&number).is_some_and(|slot| slot.phase >= phase)
    }
}

pub fn is_refusal(py: Python<'_>, error: &PyErr) -> PyResult<bool> {
    let errors = py.import(pyo3::intern!(py, "quorate.errors"))?;
    let kinds = (get!(errors, AuthenticationFailed), get!(errors, MalformedMessage));
    Ok(error.is_instance(py, &kinds.0) || error.is_instance(py, &kinds.1))
}
