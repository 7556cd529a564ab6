//! `core.awaits`: the answers for which clients wait are compared with the present ones (RO-9). Their table stays in Python.

use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::{Grant, Replica};
use crate::clocks;
use crate::python::{call, dict, field, get, number, set, Object};
use crate::state::sha256;
use crate::state::tracker::UNTRACKED;
use crate::wire::{Digest, Writer, READ_REPLY};

/// `awaits.COMPARED_MAX`, `awaits.PAUSE` and `awaits.SAVED_MAX`.
const COMPARED_MAX: usize = 64;
const PAUSE: i64 = 10_000;
const SAVED_MAX: i64 = 1_000_000;
/// `reads.WORK_MAX`.
const WORK_MAX: i64 = 250_000;

impl Replica {
    /// When answers are compared next; None: there is nothing to compare.
    pub fn awaits_due(&self, py: Python<'_>) -> PyResult<Option<i64>> {
        if self.state.awaits == 0 {
            return Ok(None);
        }
        let awaits = self.python.objects.awaits.bind(py);
        let has_changed = number!(awaits, _compared_at) != self.state.changed_at as i64;
        let is_behind = !dict!(awaits, _stale).is_empty()
            || get!(get!(awaits, tracker), changed).is_truthy()?
            || (has_changed && dict!(awaits, _dependents).contains(UNTRACKED)?)
            || self.state.now >= number!(awaits, _sweep_at);
        Ok(if is_behind { Some(number!(awaits, due).max(self.state.now)) } else { None })
    }

    /// `awaits.settle`. Returns whether anything was due.
    pub fn settle_awaits(&mut self, py: Python<'_>) -> PyResult<bool> {
        let (now, changed_at) = (self.state.now, self.state.changed_at);
        if self.awaits_due(py)?.is_none_or(|due| now < due) {
            return Ok(false);
        }
        let awaits = self.python.objects.awaits.bind(py).clone();
        set!(awaits, due, number!(awaits, due).max(now - SAVED_MAX) + PAUSE);
        let (mut size, began) = (0, clocks::monotonic());
        for _ in 0..COMPARED_MAX {
            let awaited = call!(awaits, take, changed_at, now);
            if awaited.is_none() {
                break;
            }
            size += self.compare(&awaits, &field(&awaited, 0)?)?;
            let is_late = clocks::monotonic() - began >= WORK_MAX && self.python.objects.meter.is_on(py);
            if size >= self.room_of_read() || is_late {
                break;
            }
        }
        self.state.awaits = awaits.len()?;
        Ok(true)
    }

    /// `awaits.compare`.
    fn compare(&mut self, awaits: &Object<'_>, message: &Object<'_>) -> PyResult<usize> {
        let (py, client, nonce) = (message.py(), get!(message, client), get!(message, nonce));
        let key: Digest = client.extract()?;
        let Some(grant) = self.grant(py, &key)? else {
            call!(awaits, remove, client, nonce);
            return Ok(0);
        };
        let found = self.look(message, &client, &grant)?;
        let known = get!(message, known).cast_into::<PyBytes>()?;
        if found.as_ref().is_none_or(|result| answer_digest(result.as_bytes()) != known.as_bytes()) {
            call!(awaits, remove, client, &nonce);
            self.tell(py, &key, nonce.extract()?, found.is_some())?;
        }
        Ok(found.map_or(0, |result| result.as_bytes().len()))
    }

    /// The result of `awaits.look`, which asks the service.
    fn look<'py>(
        &mut self,
        message: &Object<'py>,
        client: &Object<'py>,
        grant: &Grant,
    ) -> PyResult<Option<Bound<'py, PyBytes>>> {
        let (py, known) = (message.py(), &self.python.known);
        let (seed, prefixes) = (PyBytes::new(py, b""), grant.prefixes.bind(py));
        let fields = (client, 0, seed, 0, prefixes, self.state.state_format, false, py.None(), false);
        let context = self.python.tuple(py, &known.context, fields)?;
        let found = known.look.bind(py).call1((&self.python.objects.core, message, context))?;
        self.collect_effects(py)?;
        Ok(if found.is_none() { None } else { Some(get!(found, result).cast_into()?) })
    }

    /// `awaits.tell`.
    fn tell(&mut self, py: Python<'_>, client: &Digest, nonce: u64, has_changed: bool) -> PyResult<()> {
        let mut payload = Writer::with_capacity(64);
        payload.array(6).natural(READ_REPLY).bytes(client).natural(nonce).natural(self.state.last_executed);
        payload.data.extend_from_slice(if has_changed { &[0x90] } else { &[0x91, 0xc0] });
        payload.natural(self.python.settings.replica);
        self.reply(py, client, &payload.data)
    }
}

/// `digests.answer_digest`.
fn answer_digest(result: &[u8]) -> Digest {
    sha256::digest(&[b"quorate answer", result])
}
