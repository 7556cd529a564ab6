//! Turns without Python: what has come is taken in, the rules draw their conclusions, and what follows is written down and
//! sent. `runtime.node` takes all turns for which Python is needed, and `runtime.compiled_driver` joins both.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use pyo3::exceptions::PyValueError;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::effects::{take_proposal, Effect};
use super::{LeftOver, NormalCase, Received};
use crate::clocks;
use crate::failure::raise_if_failed;
use crate::journal::{Journal, Kept, Record, VotesWriter};
use crate::links::Switchboard;
use crate::python::{get, Object};

/// `awake_clock.STANDSTILL` and `awake_clock.LONG_TURN`.
const STANDSTILL: i64 = 500_000;
const LONG_TURN: i64 = 20_000;
/// `driver.TURNS_AHEAD_MAX`.
const TURNS_AHEAD_MAX: usize = 16;
/// `switchboard.FRAMES_MAX`.
const FRAMES_MAX: usize = 256;
/// `accounts.REVIEW_INTERVAL`.
const REVIEW_INTERVAL: i64 = 25_000;

#[pyclass(frozen, module = "quorate_native")]
pub struct Turns {
    rules: Py<NormalCase>,
    sockets: Py<Switchboard>,
    /// None: nothing is written to a disk.
    journal: Option<Journal>,
    /// Then the records are kept here, for the process that goes on after a failure.
    in_memory: Mutex<Kept>,
    /// The `runtime.compiled_driver.CompiledDriver`.
    driver: Py<PyAny>,
    desk: Mutex<Desk>,
}

#[derive(Default)]
struct Desk {
    /// None: Python takes the turns.
    calm: Option<Calm>,
    /// The effects of earlier turns, each with the number of the commit that has to be finished before.
    waiting: VecDeque<(u64, Vec<Effect>)>,
    /// Whether the event loop will call `take_another`.
    is_called: bool,
    /// What the driver knows of the disk: an error's number, and the latest stable checkpoint that is written.
    told: (i32, u64),
    /// How many turns were taken, and how many of them needed no Python.
    counts: (u64, u64),
    /// When the driver has to settle the clients' accounts at the latest.
    accounts_due: i64,
}

/// What has to be known of Python's last turn. All times are microseconds.
#[derive(Clone, Copy)]
struct Calm {
    /// What `AwakeClock` leaves out.
    left_out: i64,
    /// Until then nobody was late.
    on_time: i64,
    /// The alarm rings at this time at the latest.
    alarm: i64,
}

/// What a turn leaves to Python.
#[derive(Default)]
struct Left<'py> {
    frames: Vec<LeftOver<'py>>,
    /// Links by which clients take part from now on.
    users: Vec<u64>,
}

#[pymethods]
impl Turns {
    #[new]
    fn new(
        rules: Py<NormalCase>,
        sockets: Py<Switchboard>,
        writer: Option<Bound<'_, VotesWriter>>,
        driver: Py<PyAny>,
    ) -> Self {
        let journal = writer.map(|writer| writer.get().journal.clone());
        Turns { rules, sockets, journal, in_memory: Mutex::default(), driver, desk: Mutex::default() }
    }

    /// Takes a turn, if something has come. The event loop calls it whenever a link can be read.
    fn take(slf: &Bound<'_, Self>) -> PyResult<()> {
        let (py, this) = (slf.py(), slf.get());
        let began = clocks::monotonic();
        let Some(calm) = this.calm_at(began) else { return this.call(py, "wake") };
        if this.is_behind() {
            let mut sockets = this.sockets.try_borrow_mut(py)?;
            sockets.poll();
            sockets.flush(); // a socket may have room for the rest of something large
            return Ok(());
        }
        this.take_whole_turn(slf, calm, began, false)
    }

    /// Takes a turn, as the alarm has rung. False: Python has to take it.
    fn ring(slf: &Bound<'_, Self>) -> PyResult<bool> {
        let (this, began) = (slf.get(), clocks::monotonic());
        let Some(calm) = this.calm_at(began).filter(|_| !this.is_behind()) else { return Ok(false) };
        let calm = Calm { alarm: i64::MAX, ..calm };
        this.take_whole_turn(slf, calm, began, true).map(|()| true)
    }

    /// `take`, which has wanted to be called once more.
    fn take_another(slf: &Bound<'_, Self>) -> PyResult<()> {
        slf.get().desk().is_called = false;
        Turns::take(slf)
    }

    /// The disk has news. The event loop calls it.
    fn written(slf: &Bound<'_, Self>) -> PyResult<()> {
        let (py, this) = (slf.py(), slf.get());
        let Some(journal) = &this.journal else { return Ok(()) };
        let (news, was_behind) = (journal.news(), this.is_behind());
        this.release_finished(py, news.finished)?;
        let told = (news.trouble, news.stable);
        if std::mem::replace(&mut this.desk().told, told) != told {
            this.driver.bind(py).call_method1(intern!(py, "hear"), told)?;
        }
        if !was_behind || this.is_behind() {
            this.send(slf)
        } else if this.desk().calm.is_some() {
            Turns::take(slf)
        } else {
            this.call(py, "when_free")
        }
    }

    /// Carries out the effects of a turn of Python, after its records are written and the effects of all earlier turns are
    /// carried out. The `proposal` with which it begins does not wait for its records.
    fn perform(
        &self,
        py: Python<'_>,
        proposal: Option<Py<PyAny>>,
        records: Vec<Vec<u8>>,
        effects: Vec<Py<PyAny>>,
    ) -> PyResult<()> {
        let records = records.into_iter().map(read_record).collect::<PyResult<_>>()?;
        self.count(false);
        self.carry_out(py, proposal.map(Effect::Python), records, effects.into_iter().map(Effect::Python).collect())
    }

    /// The records that are kept in memory.
    fn records<'py>(&self, py: Python<'py>) -> Vec<Bound<'py, PyBytes>> {
        self.in_memory().in_order().into_iter().map(|record| PyBytes::new(py, record)).collect()
    }

    /// Whether the next turn has to wait, as too many wait for the disk.
    #[getter]
    fn is_behind(&self) -> bool {
        self.desk().waiting.len() >= TURNS_AHEAD_MAX
    }

    /// How many turns were taken, and how many of them needed none of Python's rules.
    #[getter]
    fn counts(&self) -> (u64, u64) {
        self.desk().counts
    }

    /// Takes the turns from now on. See `Calm`.
    fn begin(&self, left_out: i64, on_time: i64, alarm: i64) {
        self.desk().calm = Some(Calm { left_out, on_time, alarm });
    }

    /// Python takes the next turn. Returns until when nobody was late; None: Python took the last one too.
    fn end(&self) -> Option<i64> {
        self.desk().calm.take().map(|calm| calm.on_time)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.driver)
    }
}

impl Turns {
    fn desk(&self) -> MutexGuard<'_, Desk> {
        self.desk.lock().expect("nobody panics with the desk")
    }

    fn count(&self, is_native: bool) {
        let counts = &mut self.desk().counts;
        *counts = (counts.0 + 1, counts.1 + u64::from(is_native));
    }

    fn in_memory(&self) -> MutexGuard<'_, Kept> {
        self.in_memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn call(&self, py: Python<'_>, method: &str) -> PyResult<()> {
        self.driver.bind(py).call_method0(method).map(|_| ())
    }

    /// None: Python takes the turns, or has to see that the process stood still.
    fn calm_at(&self, time: i64) -> Option<Calm> {
        self.desk().calm.filter(|calm| time - calm.left_out - calm.on_time <= STANDSTILL)
    }

    /// Takes a turn if something has come or it `is_due`, and has Python do what is left of it.
    fn take_whole_turn(&self, slf: &Bound<'_, Self>, calm: Calm, began: i64, is_due: bool) -> PyResult<()> {
        let py = slf.py();
        match self.take_turn(py, calm, began, is_due) {
            Ok(None) => self.send(slf).and_then(|()| self.settle_accounts(py, began)),
            Ok(Some(left)) => {
                let arguments = (left.frames, left.users, began);
                self.driver.bind(py).call_method1(intern!(py, "finish_turn"), arguments).map(|_| ())
            }
            Err(error) => {
                self.call(py, "stop")?; // nothing may be concluded from a state in which a rule is broken
                Err(error)
            }
        }
    }

    /// While nobody is throttled the charges of many turns are booked together, which saves calls of Python.
    fn settle_accounts(&self, py: Python<'_>, time: i64) -> PyResult<()> {
        let is_due = time >= self.desk().accounts_due;
        if !is_due && self.rules.get().lent.python.objects.meter.throttled(py)?.is_none() {
            return Ok(());
        }
        self.desk().accounts_due = time + REVIEW_INTERVAL;
        self.call(py, "settle_accounts")
    }

    /// Returns what is left to Python. None: nothing.
    fn take_turn<'py>(&self, py: Python<'py>, calm: Calm, began: i64, is_due: bool) -> PyResult<Option<Left<'py>>> {
        let (now, wall) = (began - calm.left_out, clocks::wall());
        let rules = self.rules.get();
        let asked = rules.replica()?.asked;
        let Received { left: frames, refused, users, has_come } =
            rules.receive_from(py, &mut *self.sockets.try_borrow_mut(py)?, FRAMES_MAX, now, wall)?;
        for link_and_frame in refused {
            self.driver.bind(py).call_method1(intern!(py, "refuse"), link_and_frame)?;
        }
        if !frames.is_empty() || !users.is_empty() {
            return Ok(Some(Left { frames, users }));
        }
        if !has_come && !is_due {
            return Ok(None);
        }
        let (mut effects, deadline) = {
            let mut replica = rules.replica()?;
            if !replica.settle(py, now, wall)? {
                return Ok(Some(Left::default()));
            }
            self.count(replica.asked == asked);
            let effects = std::mem::take(&mut replica.effects);
            (effects, replica.next_deadline(py)?)
        };
        let proposal = take_proposal(&mut effects);
        let (records, effects) = self.split(py, effects)?;
        self.carry_out(py, proposal, records, effects)?;
        match deadline {
            Some(deadline) if clocks::monotonic() - began < LONG_TURN => {
                self.rest(py, calm, now, deadline).map(|()| None)
            }
            _ => Ok(Some(Left::default())),
        }
    }

    /// The turn is over. The next one is due at `deadline`.
    fn rest(&self, py: Python<'_>, calm: Calm, now: i64, deadline: i64) -> PyResult<()> {
        if let Some(present) = &mut self.desk().calm {
            *present = Calm { on_time: deadline.max(now), alarm: calm.alarm.min(deadline), ..calm };
        }
        if deadline < calm.alarm {
            self.driver.bind(py).call_method1(intern!(py, "set_alarm"), (deadline,))?;
        }
        Ok(())
    }

    /// The records of a turn, and its other effects.
    fn split(&self, py: Python<'_>, effects: Vec<Effect>) -> PyResult<(Vec<Record>, Vec<Effect>)> {
        let (mut records, mut others) = (Vec::new(), Vec::with_capacity(effects.len()));
        let known = &self.rules.get().lent.python.known;
        for effect in effects {
            match effect {
                Effect::Persist(record) => records.push(read_record(record.write())?),
                Effect::Trace(_) => {
                    let effect = self.rules.get().replica()?.effect_in_python(py, effect)?;
                    others.push(Effect::Python(effect.unbind()));
                }
                Effect::Python(effect) if effect.bind(py).get_type().is(&known.persist) => {
                    let record = known.encode.bind(py).call1((get!(effect.bind(py), record),))?;
                    records.push(read_record(record.extract()?)?);
                }
                other => others.push(other),
            }
        }
        Ok((records, others))
    }

    /// `Driver.perform`.
    fn carry_out(
        &self,
        py: Python<'_>,
        proposal: Option<Effect>,
        mut records: Vec<Record>,
        effects: Vec<Effect>,
    ) -> PyResult<()> {
        raise_if_failed()?;
        if let Some(proposal) = proposal {
            self.send_ahead(py, proposal)?;
        }
        if records.is_empty() && effects.is_empty() {
            return Ok(());
        }
        let (number, is_finished) = match &self.journal {
            Some(journal) if effects.is_empty() && journal.keep_back(&mut records) => return Ok(()),
            Some(journal) => py.detach(|| journal.commit(records)),
            None => {
                let mut kept = self.in_memory();
                records.into_iter().for_each(|record| kept.apply(record));
                (0, true)
            }
        };
        if is_finished {
            self.release_finished(py, number)?;
            return self.release(py, effects);
        }
        self.desk().waiting.push_back((number, effects));
        Ok(())
    }

    /// EARLY-4: a proposal waits for the effects of earlier turns, and for no record besides theirs.
    fn send_ahead(&self, py: Python<'_>, proposal: Effect) -> PyResult<()> {
        if let Some((_, effects)) = self.desk().waiting.back_mut() {
            effects.push(proposal);
            return Ok(());
        }
        self.release(py, vec![proposal])?;
        self.sockets.try_borrow_mut(py)?.flush(); // this thread may be about to wait for the disk
        Ok(())
    }

    fn release_finished(&self, py: Python<'_>, finished: u64) -> PyResult<()> {
        loop {
            let mut desk = self.desk();
            if desk.waiting.front().is_none_or(|(number, _)| *number > finished) {
                return Ok(());
            }
            let (_, effects) = desk.waiting.pop_front().expect("it was there a moment ago");
            drop(desk);
            self.release(py, effects)?;
        }
    }

    /// `Driver.release`: in their order, as a NEW-KEY has to leave before what is sealed with the new keys.
    fn release(&self, py: Python<'_>, effects: Vec<Effect>) -> PyResult<()> {
        let has_strays = self.has_strays(py)?;
        let (mut left, mut dropped): (Vec<Object<'_>>, usize) = (Vec::new(), 0);
        for mut effect in effects {
            if has_strays {
                effect = Effect::Python(self.rules.get().replica()?.effect_in_python(py, effect)?.unbind());
            }
            if !left.is_empty() && !matches!(effect, Effect::Python(_)) {
                self.leave(py, std::mem::take(&mut left), std::mem::take(&mut dropped))?;
            }
            let mut sockets = self.sockets.try_borrow_mut(py)?;
            dropped += match effect {
                Effect::Broadcast(frame) => sockets.send_to_replicas(&frame, None),
                Effect::Send(receiver, frame) => usize::from(!sockets.send_to_replica(receiver, &frame)),
                Effect::Reply(client, frame) => sockets.send_to_client(&client, &frame),
                Effect::Python(effect) => {
                    left.push(effect.into_bound(py));
                    0
                }
                Effect::Persist(_) | Effect::Trace(_) => unreachable!("`split` has taken them out"),
            };
        }
        if left.is_empty() && dropped == 0 {
            return Ok(());
        }
        self.leave(py, left, dropped)
    }

    /// Whether there are links that only Python reads and writes. Then it takes all turns, but effects of earlier ones may
    /// still wait for the disk.
    fn has_strays(&self, py: Python<'_>) -> PyResult<bool> {
        let is_python = self.desk().calm.is_none();
        Ok(is_python && get!(self.driver.bind(py), has_strays).is_truthy()?)
    }

    fn leave(&self, py: Python<'_>, effects: Vec<Object<'_>>, dropped: usize) -> PyResult<()> {
        self.driver.bind(py).call_method1(intern!(py, "release_left"), (effects, dropped)).map(|_| ())
    }

    /// Writes what is queued. Links that have ended are left to Python, and frames that wait for their link's next share to
    /// the next turn.
    fn send(&self, slf: &Bound<'_, Self>) -> PyResult<()> {
        let py = slf.py();
        let (has_news, has_more) = self.sockets.try_borrow_mut(py)?.flush_all();
        if has_news {
            self.call(py, "look_after_links")?;
        }
        if has_more && !std::mem::replace(&mut self.desk().is_called, true) {
            let again = slf.getattr(intern!(py, "take_another"))?;
            self.driver.bind(py).call_method1(intern!(py, "call_soon"), (again,))?;
        }
        Ok(())
    }
}

fn read_record(data: Vec<u8>) -> PyResult<Record> {
    Record::read(data).ok_or_else(|| PyValueError::new_err("this is no record"))
}
