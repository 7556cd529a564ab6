//! Takes the state over from the objects of Python's `Core`.

use std::sync::Arc;

use bytes::Bytes;
use pyo3::exceptions::PyOverflowError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyList, PySet, PyTuple};

use super::allowance::Allowance;
use super::attempts::{Attempts, Position};
use super::batch::{Proposal, Request, Session};
use super::effects::Effect;
use super::estimates::Estimate;
use super::ordered::Ordered;
use super::places::{Places, Turn};
use super::replay::Replay;
use super::state::{
    AgreedTime, ExecutedRequest, Interval, Log, Pace, Parked, Phase, Reach, Results, Sample, Slot, State, Tentative,
    Timed, Timers, Votes, TIME_MAX,
};
use super::waiting::{LargeRequests, WaitingRequests};
use super::Replica;
use crate::python::{dict, field, get, number, set, Object};
use crate::wire::{Digest, OPERATIONS_MAX};

/// An attribute of any type that can be read.
macro_rules! read {
    ($object:expr, $name:ident) => {
        get!($object, $name).extract()?
    };
}

impl Replica {
    /// `take_over`, unless the allowance for it is used up. Only a new message or turn may be left to Python for that
    /// reason: in the middle of a turn, Python would do the first half again.
    pub fn take_over_if_allowed(&mut self, py: Python<'_>, now: i64, wall: i64) -> PyResult<bool> {
        Ok((self.is_here || self.allowance.is_left(now)) && self.take_over(py, now, wall)?)
    }

    /// Takes the state over, unless it is here already. False: something is unusual, and Python keeps it.
    pub fn take_over(&mut self, py: Python<'_>, now: i64, wall: i64) -> PyResult<bool> {
        if !self.is_here {
            let Some(keyring) = &self.keyring else { return Ok(false) };
            if !self.is_calm(py)? {
                return Ok(false);
            }
            self.allowance.pay_for_take_over();
            keyring.read(py, &mut self.keys)?;
            self.client_keys.clear();
            self.grants.clear();
            self.timestamps.clear();
            let state = match self.read_state(py) {
                Ok(Some(state)) if state.time.now <= TIME_MAX => state,
                Err(error) if !error.is_instance_of::<PyOverflowError>(py) => return Err(error),
                _ => return Ok(false), // only Python can hold it
            };
            self.state = state;
            self.state.log = std::mem::take(&mut *self.lent.log.lock().expect("nobody panics with the log"));
            self.state.log.borrow_contents(&self.python, py)?;
            if !self.read_parked(py)? {
                *self.lent.log.lock().expect("nobody panics with the log") = std::mem::take(&mut self.state.log);
                return Ok(false);
            }
            self.collect_effects(py)?;
            self.is_here = true;
        }
        (self.state.now, self.state.wall) = (now, wall);
        Ok(true)
    }

    /// Takes the effects of Python's functions.
    pub fn collect_effects(&mut self, py: Python<'_>) -> PyResult<()> {
        let outbox = get!(self.python.objects.core.bind(py), outbox).cast_into::<PyList>()?;
        if !outbox.is_empty() {
            self.effects.extend(outbox.iter().map(|effect| Effect::Python(effect.unbind())));
            set!(self.python.objects.core.bind(py), outbox, PyList::empty(py));
        }
        Ok(())
    }

    /// Whether the replica is in a view, has its state, and nothing is in the way.
    fn is_calm(&self, py: Python<'_>) -> PyResult<bool> {
        let (core, guard) = (self.python.objects.core.bind(py), self.python.objects.guard.bind(py));
        Ok(get!(core, mode).is(&self.python.members.normal)
            && !get!(core, is_changing_members).is_truthy()?
            && !get!(core, may_have_lost_proposals).is_truthy()? // EARLY-3
            && get!(core, transfer).is_none()
            && get!(core, diverged_at).is_none()
            && dict!(core, missing).is_empty()
            && get!(self.python.objects.views.bind(py), pending_new_view).is_none()
            && get!(guard, batch).is_none()
            && get!(guard, restart_cause).is_none()
            && get!(guard, checkpoint).is_none()
            && get!(guard, unfrozen).is_none())
    }

    /// None: something is in it that only Python can read, or the view is about to end.
    fn read_state(&mut self, py: Python<'_>) -> PyResult<Option<State>> {
        let core = self.python.objects.core.bind(py).clone();
        let (tables, reads) = (self.python.objects.tables.bind(py), self.python.objects.reads.bind(py));
        let (time, hand_overs) = (get!(tables, agreed_time), get!(core, hand_overs));
        let (start, size, filled_after, filled_until) = read!(core, interval);
        let (round_trip, block_time, carrying_max) = read!(core, network);
        let mut state = State {
            view: read!(self.python.objects.views.bind(py), view),
            last_executed: read!(core, last_executed),
            next_sequence_number: read!(core, next_sequence_number),
            interval: Interval { start, size, filled_after, filled_until },
            proposed_at: read!(core, proposed_at),
            proposed_requests: read!(core, proposed_requests),
            spacing: read!(core, spacing),
            commits_due: read!(core, commits_due),
            pace: read_pace(self.python.objects.pace.bind(py))?,
            reach: read_reach(self.python.objects.reach.bind(py))?,
            timers: read_timers(self.python.objects.timers.bind(py))?,
            network: Estimate { round_trip, block_time, carrying_max },
            time: AgreedTime { now: field(&time, 0)?.extract()?, proposed: field(&time, 1)?.extract()? },
            seed: read!(tables, seed),
            state_format: read!(tables, state_format),
            takes_digests: read!(core, takes_digests),
            disk_alarm: read!(get!(tables, disks), alarm),
            checkpoint_bytes: read!(core, checkpoint_bytes),
            proposing: read!(hand_overs, proposing),
            last_announced: if dict!(hand_overs, informed_until).is_empty() {
                None
            } else {
                read!(hand_overs, last_announced)
            },
            promised: read!(reads, promised),
            attempts: Attempts::read(&self.python, py)?,
            position: Position::read(&self.python, py)?,
            replay: Replay::read(&core)?,
            changed_at: read!(reads, changed_at),
            reads_in_python: read!(reads, _count),
            awaits: read!(self.python.objects.awaits.bind(py), _count),
            scrub_due: read!(get!(core, scrub), due),
            has_doubted: !dict!(core, doubted).is_empty(),
            has_unreached: !dict!(core, unreached).is_empty(),
            has_pins: !dict!(core, pins).is_empty() || !dict!(get!(core, checkpoints), lingering).is_empty(),
            ..State::default()
        };
        for number in get!(core, touched).cast::<PySet>()?.iter() {
            state.touched.insert(number.extract()?);
        }
        for commit in get!(core, held_commits).cast::<PyList>()?.iter() {
            state.held_commits.push((read!(commit, sequence_number), read!(commit, digest)));
        }
        for (peer, marks) in dict!(core, peer_marks).iter() {
            let (executed, low_watermark) = marks.extract()?;
            state.peer_marks.push((peer.extract()?, executed, low_watermark));
        }
        let checkpoints = self.python.objects.checkpoints.bind(py);
        for (_, highest) in dict!(get!(checkpoints, vouchers), highest).iter() {
            state.vouched_highest.push(highest.extract()?);
        }
        let hashing = get!(checkpoints, hashing);
        state.hashing = if hashing.is_none() { None } else { Some(field(&hashing, 0)?.extract()?) };
        for (replica, view_change) in dict!(self.python.objects.views.bind(py), view_changes).iter() {
            if get!(field(&view_change, 0)?, view).extract::<u64>()? > state.view {
                state.leavers |= 1 << replica.extract::<u64>()?;
            }
        }
        if state.leavers.count_ones() as usize >= self.python.settings.weak {
            return Ok(None); // this replica joins them (VC-5)
        }
        if state.leavers & (1 << self.primary_of(state.view)) != 0 {
            return Ok(None); // this replica follows its primary (VC-7)
        }
        let has_entropy = !get!(core, entropy).is_none();
        let keys_due: Option<i64> = read!(get!(core, keys), due);
        state.keys_due = keys_due.or((self.python.settings.key_refresh > 0).then_some(0)).filter(|_| has_entropy);
        self.read_recoveries(py, &mut state)?;
        if !self.read_waiting(py, &mut state)? || !self.read_tentative(py, &mut state)? {
            return Ok(None);
        }
        Ok(Some(state))
    }

    /// The slots whose PRE-PREPARE is parked. False: only Python can read one of them.
    fn read_parked(&mut self, py: Python<'_>) -> PyResult<bool> {
        for number in get!(self.python.objects.core.bind(py), parked).cast::<PySet>()?.iter() {
            let number = number.extract()?;
            if self.state.log.read_slot(py, number, &mut self.allowance)? != Some(true) {
                return Ok(false);
            }
            self.state.parked.insert(number);
        }
        Ok(true)
    }

    /// `Recoveries.awaited` and `epochs.who_is_kept_out`.
    fn read_recoveries(&self, py: Python<'_>, state: &mut State) -> PyResult<()> {
        let rows = dict!(self.python.objects.recoveries.bind(py), rows);
        if rows.is_empty() {
            return Ok(());
        }
        let epochs = dict!(self.python.objects.views.bind(py), epochs);
        let interval = self.python.settings.checkpoint_interval;
        for (replica, row) in rows.iter() {
            let epoch: u64 = read!(row, epoch);
            let point = epoch.div_ceil(interval) * interval + self.python.settings.window;
            state.awaited = state.awaited.max(point);
            let in_view: Option<u64> = epochs.get_item(replica)?.map(|epoch| epoch.extract()).transpose()?;
            if in_view.is_some_and(|in_view| in_view != epoch) {
                state.kept_out_from = Some(state.kept_out_from.map_or(point, |number| number.min(point)));
            }
        }
        Ok(())
    }

    /// The request in a frame that Python holds, with its digest. None: only Python can read it.
    pub fn read_request(&mut self, frame: &Object<'_>, digest: &Object<'_>) -> PyResult<Option<Arc<Request>>> {
        let request = Request::read(frame.cast::<PyBytes>()?.clone(), Some(digest.extract()?));
        self.allowance.pay_for_request(request.as_ref().map_or(OPERATIONS_MAX, |request| request.operations));
        Ok(request)
    }

    fn read_waiting(&mut self, py: Python<'_>, state: &mut State) -> PyResult<bool> {
        let queue = self.python.objects.waiting.bind(py).clone();
        let (entries, large) = (dict!(queue, _entries), get!(queue, large));
        let earlier = dict!(large, _earlier);
        state.waiting.places.most = read!(get!(queue, _places), _most);
        if entries.is_empty() && earlier.is_empty() {
            return Ok(true);
        }
        let mut waiting = WaitingRequests { total_bytes: read!(queue, total_bytes), ..WaitingRequests::default() };
        for (key, held) in entries.iter() {
            let Some(request) = self.read_request(&field(&held, 2)?, &field(&held, 1)?)? else { return Ok(false) };
            waiting.entries.insert(key.extract::<Session>()?, request);
        }
        for (key, of_session) in earlier.iter() {
            for held in of_session.cast::<PyList>()?.iter() {
                let Some(request) = self.read_request(&field(&held, 2)?, &field(&held, 1)?)? else { return Ok(false) };
                waiting.large.earlier.get_or_insert(&key.extract::<Session>()?, Vec::new).push(request);
            }
        }
        waiting.bytes = read_ordered(&dict!(queue, _bytes))?;
        waiting.kept_back = read_ordered(&dict!(queue, _kept_back))?;
        for (client, sessions) in dict!(queue, _ready).iter() {
            let mut ready = Ordered::default();
            for (session, _) in sessions.cast::<PyDict>()?.iter() {
                ready.insert(session.extract::<Session>()?, ());
            }
            waiting.ready.insert(client.extract()?, ready);
        }
        read_large(&large, &mut waiting)?;
        waiting.places = read_places(&get!(queue, _places))?;
        state.waiting = waiting;
        Ok(true)
    }

    fn read_tentative(&mut self, py: Python<'_>, state: &mut State) -> PyResult<bool> {
        for tentative in get!(self.python.objects.core.bind(py), tentative).cast::<PyList>()?.iter() {
            let Some(batch) = self.decode_batch(&field(&tentative, 1)?)? else { return Ok(false) };
            let mut executions = Vec::new();
            for execution in field(&tentative, 3)?.cast::<PyList>()?.iter() {
                let verdict = field(&execution, 1)?;
                executions.push(ExecutedRequest {
                    is_new: field(&verdict, 0)?.extract()?,
                    outcome: field(&verdict, 1)?.extract()?,
                    results: Arc::new(Results { written: Bytes::new(), size: 0 }), // they were told already
                });
            }
            state.tentative.push_back(Tentative {
                number: field(&tentative, 0)?.extract()?,
                batch,
                view: field(&tentative, 2)?.extract()?,
                executions,
                python: Some(tentative.unbind()),
            });
        }
        Ok(true)
    }
}

impl Log {
    /// Makes sure that the slot of a number is here. False: there is none; None: only Python can read it.
    pub fn read_slot(&mut self, py: Python<'_>, number: u64, allowance: &mut Allowance) -> PyResult<Option<bool>> {
        if self.slots.contains_key(&number) {
            return Ok(Some(true));
        }
        let Some(slot) = self.contents().slots.bind(py).get_item(number)? else { return Ok(Some(false)) };
        let Some(slot) = Slot::taken_over(&slot, allowance)? else { return Ok(None) };
        self.slots.insert(number, slot);
        Ok(Some(true))
    }
}

impl Slot {
    /// A slot of Python's. None: only Python can read the proposal that is parked in it.
    fn taken_over(slot: &Object<'_>, allowance: &mut Allowance) -> PyResult<Option<Self>> {
        let parked = get!(slot, parked);
        let parked = if parked.is_none() {
            None
        } else {
            allowance.pay_for_proposal(get!(field(&parked, 1)?, size).extract()?);
            let Some(parked) = Parked::taken_over(&parked)? else { return Ok(None) };
            Some(parked)
        };
        let (prepares, commits) = (read_votes(&dict!(slot, prepares))?, read_votes(&dict!(slot, commits))?);
        let phases = [Phase::Empty, Phase::PrePrepared, Phase::Prepared, Phase::Committed];
        Ok(Some(Slot {
            digest: read!(slot, digest),
            phase: phases[get!(slot, phase).extract::<usize>()?],
            frame: None,
            parked,
            decided: read!(slot, decided),
            committed: read!(slot, committed),
            claims: dict!(slot, claims).keys().extract()?,
            python: Some((slot.clone().unbind(), prepares.len(), commits.len())),
            is_changed: false,
            prepares,
            commits,
        }))
    }
}

impl Parked {
    pub fn taken_over(parked: &Object<'_>) -> PyResult<Option<Self>> {
        let bytes = |object: Object<'_>| -> PyResult<Bytes> { Ok(Bytes::copy_from_slice(object.extract()?)) };
        let Some(proposal) = Proposal::read(bytes(get!(field(parked, 1)?, data))?) else { return Ok(None) };
        if proposal.data.len() != get!(field(parked, 1)?, size).extract::<usize>()? {
            return Ok(None); // it did not come in its shortest form
        }
        let batch = proposal.whole().map(Arc::new);
        Ok(Some(Parked {
            proposal,
            batch,
            frame: bytes(field(parked, 2)?)?,
            since: field(parked, 3)?.extract()?,
            reconsider_at: field(parked, 4)?.extract()?,
            authentic: field(parked, 5)?.extract()?,
        }))
    }
}

fn read_votes(votes: &Bound<'_, PyDict>) -> PyResult<Votes> {
    votes.iter().map(|(sender, vote)| Ok((sender.extract()?, field(&vote, 1)?.extract()?))).collect()
}

fn read_ordered<'py, K, V>(table: &Bound<'py, PyDict>) -> PyResult<Ordered<K, V>>
where
    K: for<'a> FromPyObject<'a, 'py> + Clone + Eq + std::hash::Hash,
    V: for<'a> FromPyObject<'a, 'py>,
{
    let mut ordered = Ordered::default();
    for (key, value) in table.iter() {
        let key = key.extract().map_err(Into::<PyErr>::into)?;
        ordered.insert(key, value.extract().map_err(Into::<PyErr>::into)?);
    }
    Ok(ordered)
}

/// `waiting.LargeRequests`. Its requests are those that wait, and the earlier ones.
fn read_large(large: &Object<'_>, waiting: &mut WaitingRequests) -> PyResult<()> {
    let by_digest = dict!(large, _by_digest);
    if by_digest.is_empty() {
        return Ok(());
    }
    let known: std::collections::HashMap<Digest, Arc<Request>> = waiting
        .entries
        .iter()
        .map(|(_, request)| request)
        .chain(waiting.large.earlier.iter().flat_map(|(_, earlier)| earlier))
        .map(|request| (request.digest, request.clone()))
        .collect();
    let mut table = LargeRequests { bytes: read_ordered(&dict!(large, _bytes))?, ..LargeRequests::default() };
    for digest in by_digest.keys().iter() {
        let digest: Digest = digest.extract()?;
        if let Some(request) = known.get(&digest) {
            table.by_digest.insert(digest, request.clone());
        }
    }
    table.earlier = std::mem::take(&mut waiting.large.earlier);
    waiting.large = table;
    Ok(())
}

fn read_places(places: &Object<'_>) -> PyResult<Places> {
    let mut read = Places { most: read!(places, _most), ..Places::default() };
    for (client, sessions) in dict!(places, _sessions).iter() {
        read.sessions.insert(client.extract()?, read_ordered(sessions.cast::<PyDict>()?)?);
    }
    for (size, clients) in dict!(places, _crowds).iter() {
        let mut crowd = Ordered::default();
        for client in clients.cast::<PyDict>()?.keys().iter() {
            crowd.insert(client.extract()?, ());
        }
        read.crowds.insert(size.extract()?, crowd);
    }
    for (client, turn) in dict!(places, _turns).iter() {
        read.turns.insert(client.extract()?, read_turn(&turn)?);
    }
    Ok(read)
}

fn read_turn(turn: &Object<'_>) -> PyResult<Turn> {
    let (client, session, timestamp) = turn.cast::<PyTuple>()?.extract()?;
    Ok(Turn { client, session, timestamp })
}

fn read_pace(pace: &Object<'_>) -> PyResult<Pace> {
    let mut read = Pace {
        agreements: get!(pace, agreements).extract::<Vec<i64>>()?.into(),
        proposed: read!(pace, proposed),
        was_agreeing: read!(pace, was_agreeing),
        busy_until: number!(pace, busy_until),
        worked_until: number!(pace, worked_until),
        late_until: number!(pace, late_until),
        shown: read_ordered(&dict!(pace, shown))?,
        overruns: read_ordered(&dict!(pace, overruns))?,
        null_overrun: number!(pace, null_overrun),
        began: number!(pace, began),
        hurried: number!(pace, hurried),
        is_slow: read!(pace, is_slow),
        ..Pace::default()
    };
    for (client, sample) in dict!(pace, samples).iter() {
        let (session, timestamp, since) = sample.cast::<PyTuple>()?.extract()?;
        read.samples.insert(client.extract()?, Sample { session, timestamp, since });
    }
    for ordered in get!(pace, ordered).cast::<PyList>()?.iter() {
        read.ordered.push(ordered.cast::<PyTuple>()?.extract()?);
    }
    for (client, gap) in dict!(pace, pending_gaps).iter() {
        read.pending_gaps.insert(client.extract()?, gap.extract()?);
    }
    for (client, gaps) in dict!(pace, gaps).iter() {
        read.gaps.insert(client.extract()?, gaps.extract::<Vec<i64>>()?.into());
    }
    Ok(read)
}

fn read_reach(reach: &Object<'_>) -> PyResult<Reach> {
    let mut read = Reach {
        eager_until: number!(reach, eager_until),
        last_pushed: if dict!(reach, push_until).is_empty() { None } else { read!(reach, last_pushed) },
        is_two_faced: read!(reach, is_two_faced),
        ..Reach::default()
    };
    for (number, vouched) in dict!(reach, vouched).iter() {
        read.vouched.insert(number.extract()?, vouched.cast::<PyTuple>()?.extract()?);
    }
    Ok(read)
}

fn read_timers(timers: &Object<'_>) -> PyResult<Timers> {
    let timed = get!(timers, timed);
    let timed = if timed.is_none() {
        Timed::Nothing
    } else if timed.is_instance_of::<PyTuple>() {
        Timed::Client(read_turn(&timed)?)
    } else {
        Timed::Number(timed.extract()?)
    };
    Ok(Timers {
        base: number!(timers, base),
        limit: number!(timers, limit),
        timeout: number!(timers, timeout),
        timed,
        started: number!(timers, started),
        lagged_since: read!(timers, lagged_since),
        progress_since: read!(timers, progress_since),
        wrong_since: read!(timers, wrong_since),
        wrong_until: number!(timers, wrong_until),
        delayed_until: number!(timers, delayed_until),
        status_due: number!(timers, status_due),
        status_forced: number!(timers, status_forced),
        executed_at_status: number!(timers, executed_at_status),
        stuck_rounds: number!(timers, stuck_rounds),
    })
}
