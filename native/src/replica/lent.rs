//! The message log. The compiled rules keep its contents until somebody in Python looks at them.
//!
//! Most of the log is of no use to Python: slots are made, filled and forgotten. So while its contents are lent, the
//! attributes of `log.MessageLog` that hold them are not there. `native.replica.LentLog` asks for them when they are
//! missed.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyTuple};

use super::batch::{Batch, Entry, Request};
use super::known::PythonCore;
use super::state::{Log, LogEvent, Parked, Slot, Votes};
use crate::python::{dict, field, first, get, nested, number, set, Object};
use crate::wire::Digest;

/// So many bytes of batches below the low watermark are kept (`log.HISTORY_BYTES_MAX`).
const HISTORY_BYTES_MAX: usize = 64 << 20;

/// The contents of a `MessageLog` in Python. They are older than what is in `Log`.
pub struct Contents {
    pub slots: Py<PyDict>,
    pub batches: Py<PyDict>,
    prepared_claims: Py<PyDict>,
    pre_prepared_claims: Py<PyDict>,
    history: Py<PyDict>,
}

macro_rules! for_each_table {
    ($function:ident) => {
        $function!(slots, batches, prepared_claims, pre_prepared_claims, history)
    };
}

/// What the compiled rules keep of the log while Python has the rest of the state.
pub struct LentLog {
    pub python: Arc<PythonCore>,
    pub log: Mutex<Log>,
}

impl Log {
    /// Borrows the contents of the log from Python, unless that was done before.
    pub fn borrow_contents(&mut self, python: &PythonCore, py: Python<'_>) -> PyResult<()> {
        let log = python.objects.log.bind(py);
        if self.contents.is_none() {
            let attributes = get!(log, __dict__).cast_into::<PyDict>()?;
            macro_rules! borrow {
                ($($name:ident),*) => {
                    Contents { $($name: {
                        let name = intern!(py, stringify!($name));
                        let table = attributes.get_item(name)?.expect("the log is whole").cast_into()?.unbind();
                        attributes.del_item(name)?;
                        table
                    }),* }
                };
            }
            self.contents = Some(for_each_table!(borrow));
        }
        self.low_watermark = get!(log, low_watermark).extract()?;
        self.highest_proposed = get!(log, highest_proposed).extract()?;
        self.covered = get!(log, covered).extract()?;
        self.view = get!(python.objects.views.bind(py), view).extract()?;
        Ok(())
    }

    pub fn contents(&self) -> &Contents {
        self.contents.as_ref().expect("the contents are borrowed")
    }

    /// The batch with this digest, if Python has it.
    pub fn batch_of_python<'py>(&self, py: Python<'py>, digest: &Digest) -> PyResult<Option<Object<'py>>> {
        let held = self.contents().batches.bind(py).get_item(PyBytes::new(py, digest))?;
        held.map(|held| field(&held, 0)).transpose()
    }

    /// The size of the batch with this digest; 0: it is not held.
    fn size_of(&self, py: Python<'_>, digest: &Digest) -> PyResult<usize> {
        match self.batches.get(digest) {
            Some((batch, _)) => Ok(batch.size),
            None => self.batch_of_python(py, digest)?.map_or(Ok(0), |batch| get!(batch, size).extract()),
        }
    }

    /// `MessageLog.body_bytes`.
    pub fn body_bytes(&self, py: Python<'_>, slot: &Slot) -> PyResult<usize> {
        if let Some(parked) = &slot.parked {
            return Ok(parked.batch.as_ref().map_or(parked.proposal.data.len(), |batch| batch.size));
        }
        let Some(digest) = &slot.digest else { return Ok(0) };
        let frame_bytes = match (&slot.frame, &slot.python) {
            (Some(frame), _) => frame.len(),
            (None, Some((slot, ..))) => get!(slot.bind(py), frame).len()?,
            (None, None) => 0,
        };
        Ok(self.size_of(py, digest)?.max(frame_bytes))
    }
}

impl LentLog {
    /// Gives the contents back to Python.
    pub fn give_back(&self, py: Python<'_>) -> PyResult<()> {
        let mut log = std::mem::take(&mut *self.log.lock().expect("nobody panics with the log"));
        let Some(contents) = log.contents.take() else { return Ok(()) };
        let into = self.python.objects.log.bind(py);
        self.write_claims(py, &log, &contents)?;
        let slots = contents.slots.bind(py);
        for number in &log.created {
            let slot = self.new_slot(py, *number)?;
            self.write_slot(&slot, &log.slots[number], log.view, (0, 0))?;
            slots.set_item(number, slot)?;
        }
        for slot in log.slots.values().filter(|slot| slot.is_changed) {
            if let Some((python, prepares, commits)) = &slot.python {
                self.write_slot(python.bind(py), slot, log.view, (*prepares, *commits))?;
            }
        }
        let history = contents.history.bind(py);
        let mut bytes = number!(into, _history_bytes);
        for (number, digest, size) in &log.history {
            let past = self.python.tuple(py, &self.python.known.past_batch, (PyBytes::new(py, digest), *size))?;
            history.set_item(number, past)?;
            bytes += *size as i64;
        }
        set!(into, _history_bytes, bytes);
        macro_rules! give {
            ($($name:ident),*) => { $(set!(into, $name, contents.$name);)* };
        }
        for_each_table!(give);
        Ok(())
    }

    /// `MessageLog.move_low_watermark` (GC-1). False: Python has the contents.
    pub fn move_low_watermark(&self, py: Python<'_>, low_watermark: u64) -> PyResult<bool> {
        let mut log = self.log.lock().expect("nobody panics with the log");
        let log = &mut *log;
        let Some(contents) = &log.contents else { return Ok(false) };
        let (into, slots, batches) =
            (self.python.objects.log.bind(py), contents.slots.bind(py), contents.batches.bind(py));
        let mut passed: Vec<u64> = Vec::new();
        for number in slots.keys().iter() {
            passed.push(number.extract()?);
        }
        passed.extend(&log.created);
        passed.retain(|number| *number <= low_watermark);
        passed.sort_unstable();
        for number in passed {
            let held = if slots.contains(number)? { slots.get_item(number)? } else { None };
            if held.is_some() {
                slots.del_item(number)?;
            }
            let decided = match (log.slots.remove(&number), held) {
                (Some(slot), _) => slot.decided,
                (None, Some(slot)) => get!(slot, decided).extract()?,
                (None, None) => None,
            };
            let Some(digest) = decided else { continue };
            log.history.push_back((number, digest, log.size_of(py, &digest)?));
        }
        log.created.retain(|number| *number > low_watermark);
        log.low_watermark = low_watermark;
        set!(into, low_watermark, low_watermark);
        for claims in [&contents.prepared_claims, &contents.pre_prepared_claims] {
            forget(claims.bind(py), |number, _| Ok(number.extract::<u64>()? <= low_watermark))?;
        }
        let kept_from = low_watermark as i64 - self.python.settings.window as i64;
        trim_history(into, contents.history.bind(py), &mut log.history, kept_from)?;
        let mut kept: std::collections::HashSet<Digest> = log.history.iter().map(|(_, digest, _)| *digest).collect();
        for past in contents.history.bind(py).values().iter() {
            kept.insert(field(&past, 0)?.extract()?);
        }
        forget(batches, |digest, held| {
            Ok(field(held, 1)?.extract::<u64>()? <= low_watermark && !kept.contains(&digest.extract::<Digest>()?))
        })?;
        log.batches.retain(|digest, (_, number)| *number > low_watermark || kept.contains(digest));
        log.events.retain(|event| match event {
            LogEvent::Held(batch, number) => *number > low_watermark || kept.contains(&batch.digest),
            LogEvent::PrePrepared(number, ..) | LogEvent::Prepared(number, ..) => *number > low_watermark,
        });
        Ok(true)
    }

    /// Batches, P and Q.
    fn write_claims(&self, py: Python<'_>, log: &Log, contents: &Contents) -> PyResult<()> {
        let known = &self.python.known;
        let (batches, prepared) = (contents.batches.bind(py), contents.prepared_claims.bind(py));
        for event in &log.events {
            match event {
                LogEvent::Held(batch, number) => {
                    let held = (self.python.batch_in_python(py, batches, batch)?, *number);
                    batches
                        .set_item(PyBytes::new(py, &batch.digest), self.python.tuple(py, &known.held_batch, held)?)?;
                }
                LogEvent::PrePrepared(number, digest, view) => {
                    let claims = nested(contents.pre_prepared_claims.bind(py), number.into_pyobject(py)?.as_any())?;
                    let digest = PyBytes::new(py, digest);
                    if claims.contains(&digest)? {
                        claims.del_item(&digest)?;
                    }
                    claims.set_item(&digest, view)?;
                    if claims.len() > self.python.settings.faults + 3 {
                        if let Some((oldest, _)) = first(&claims) {
                            claims.del_item(oldest)?;
                        }
                    }
                }
                LogEvent::Prepared(number, digest, view) => {
                    let fields = (*number, PyBytes::new(py, digest), *view, PyTuple::empty(py));
                    prepared.set_item(number, known.prepared_claim.bind(py).call1(fields)?)?;
                }
            }
        }
        Ok(())
    }

    /// A slot of which nothing is known.
    fn new_slot<'py>(&self, py: Python<'py>, number: u64) -> PyResult<Object<'py>> {
        let class = self.python.known.slot.bind(py);
        let slot = class.call_method1(intern!(py, "__new__"), (class,))?;
        set!(slot, sequence_number, number);
        set!(slot, frame, PyBytes::new(py, b""));
        set!(slot, proposal, PyBytes::new(py, b""));
        set!(slot, prepares, PyDict::new(py));
        set!(slot, commits, PyDict::new(py));
        set!(slot, early_prepares, PyDict::new(py));
        set!(slot, early_commits, PyDict::new(py));
        set!(slot, claims, PyDict::new(py));
        Ok(slot)
    }

    /// `known` says how many PREPAREs and COMMITs Python's slot has already.
    fn write_slot(&self, into: &Object<'_>, slot: &Slot, view: u64, known: (usize, usize)) -> PyResult<()> {
        let py = into.py();
        let digest = |digest: &Option<Digest>| digest.map(|digest| PyBytes::new(py, &digest));
        set!(into, digest, digest(&slot.digest));
        set!(into, phase, &self.python.members.phases[slot.phase as usize]);
        if let Some(frame) = &slot.frame {
            set!(into, frame, PyBytes::new(py, frame));
        }
        self.write_votes(&dict!(into, prepares), &slot.prepares, view, known.0)?;
        self.write_votes(&dict!(into, commits), &slot.commits, view, known.1)?;
        let parked = slot.parked.as_ref().map(|parked| self.parked_in_python(py, parked)).transpose()?;
        set!(into, parked, parked);
        set!(into, decided, digest(&slot.decided));
        set!(into, committed, digest(&slot.committed));
        Ok(())
    }

    fn write_votes(&self, into: &Bound<'_, PyDict>, votes: &Votes, view: u64, known: usize) -> PyResult<()> {
        let py = into.py();
        for (sender, digest) in &votes[known.min(votes.len())..] {
            let vote = (view, PyBytes::new(py, digest), PyBytes::new(py, b""));
            into.set_item(sender, self.python.tuple(py, &self.python.known.vote, vote)?)?;
        }
        Ok(())
    }

    fn parked_in_python<'py>(&self, py: Python<'py>, parked: &Parked) -> PyResult<Object<'py>> {
        let (proposal, python) = (&parked.proposal, &self.python);
        let batch = match &parked.batch {
            Some(batch) => python.batch_in_python(py, &PyDict::new(py), batch)?,
            None => {
                let here = || {
                    proposal.entries.iter().filter_map(|entry| match entry {
                        Entry::Here(request) => Some(request),
                        Entry::Apart(_) => None,
                    })
                };
                let entries = proposal.entries.iter().map(|entry| match entry {
                    Entry::Here(request) => PyBytes::new(py, &request.frame),
                    Entry::Apart(digest) => PyBytes::new(py, digest),
                });
                let fields = (
                    PyBytes::new(py, &proposal.digest),
                    proposal.time,
                    PyTuple::new(py, entries)?,
                    python.requests_in_python(py, here())?,
                    PyTuple::new(py, here().map(|request| PyBytes::new(py, &request.frame)).collect::<Vec<_>>())?,
                    PyTuple::new(py, proposal.entries.iter().map(|entry| PyBytes::new(py, entry.digest())))?,
                    PyBytes::new(py, &proposal.data),
                );
                python.tuple(py, &python.known.slim, fields)?
            }
        };
        let (digest, frame) = (PyBytes::new(py, &proposal.digest), PyBytes::new(py, &parked.frame));
        let fields = (digest, batch, frame, parked.since, parked.reconsider_at, parked.authentic);
        python.tuple(py, &python.known.parked, fields)
    }
}

impl PythonCore {
    fn requests_in_python<'a, 'py>(
        &self,
        py: Python<'py>,
        requests: impl Iterator<Item = &'a Arc<Request>>,
    ) -> PyResult<Bound<'py, PyTuple>> {
        let decode = self.known.decode.bind(py);
        let requests = requests.map(|request| decode.call1((PyBytes::new(py, &request.payload),)));
        PyTuple::new(py, requests.collect::<PyResult<Vec<_>>>()?)
    }

    /// `log.OpenBatch`, perhaps one of those that are held already. One digest may have several forms: it covers
    /// neither the encoding nor the requests' authenticators.
    pub fn batch_in_python<'py>(
        &self,
        py: Python<'py>,
        held: &Bound<'py, PyDict>,
        batch: &Batch,
    ) -> PyResult<Object<'py>> {
        let digest = PyBytes::new(py, &batch.digest);
        if let Some(held) = held.get_item(&digest)? {
            let held = field(&held, 0)?;
            if number!(held, size) as usize == batch.size && has_frames_of(&held, batch)? {
                return Ok(held);
            }
        }
        let fields = (
            digest,
            batch.time,
            PyTuple::new(py, batch.requests.iter().map(|request| request.frame_in_python(py)))?,
            PyTuple::new(py, batch.requests.iter().map(|request| PyBytes::new(py, &request.digest)))?,
            batch.size,
        );
        self.known.open_batch.bind(py).call1(fields)
    }
}

/// Whether a `log.OpenBatch` has the same frames as a batch of its digest.
fn has_frames_of(held: &Object<'_>, batch: &Batch) -> PyResult<bool> {
    for (frame, request) in get!(held, frames).cast::<PyTuple>()?.iter().zip(&batch.requests) {
        let frame = frame.cast::<PyBytes>()?.as_bytes();
        if !std::ptr::eq(frame, &*request.frame) && frame != request.frame {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Removes what is not needed any more.
fn forget(table: &Bound<'_, PyDict>, is_needless: impl Fn(&Object<'_>, &Object<'_>) -> PyResult<bool>) -> PyResult<()> {
    let mut needless = Vec::new();
    for (key, value) in table.iter() {
        if is_needless(&key, &value)? {
            needless.push(key);
        }
    }
    needless.into_iter().try_for_each(|key| table.del_item(key))
}

/// `MessageLog._trim_history`. What Python has is older than the rest.
fn trim_history(
    log: &Object<'_>,
    in_python: &Bound<'_, PyDict>,
    history: &mut VecDeque<(u64, Digest, usize)>,
    kept_from: i64,
) -> PyResult<()> {
    let mut older = number!(log, _history_bytes) as usize;
    let mut newer: usize = history.iter().map(|(_, _, size)| size).sum();
    while let Some((number, past)) = first(in_python) {
        if number.extract::<i64>()? > kept_from && older + newer <= HISTORY_BYTES_MAX {
            return Ok(());
        }
        older -= field(&past, 1)?.extract::<usize>()?;
        in_python.del_item(number)?;
        set!(log, _history_bytes, older);
    }
    while let Some((number, _, size)) = history.front() {
        if *number as i64 > kept_from && newer <= HISTORY_BYTES_MAX {
            return Ok(());
        }
        newer -= size;
        history.pop_front();
    }
    Ok(())
}
