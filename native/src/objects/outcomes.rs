//! `quorate.objects.engine.outcomes`, for a new idempotency key whose expiry list exists.

use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;

use super::bytes_at;
use crate::call_log::checksum_of;
use crate::python::{get, try_bytes, Object};
use crate::state::msgpack::{Plain, Reader};
use crate::state::sha256::digest;
use crate::state::shape::Address;
use crate::state::table::Table;

/// `objects.proxy.idempotency.KEYED`, and the header of an array of three.
const KEYED: &[u8] = b"\x91\x94\xa0\xa0\xa5*once\x93";
const KEY_LENGTH_MAX: usize = 255;
const KEEP_SECONDS: u64 = 86_400;
const KEEP_SECONDS_MAX: u64 = 30 * 86_400;
const OVERHEAD_BYTES: usize = 100;
const HASH_BYTES: usize = 16;
const LISTS_PER_RETENTION: u64 = 1000;
const OUTCOME: &[u8] = b"\0once\0";
const USAGE: &[u8] = b"\0once-usage\0";
const LIST: &[u8] = b"\0once-list\0";

/// `objects.proxy.idempotency.Keyed`.
pub struct Keyed<'data> {
    key: &'data str,
    seconds: u64,
    pub operation: &'data [u8],
}

impl<'data> Keyed<'data> {
    pub fn read(operation: &'data [u8]) -> Option<Self> {
        let mut reader = Reader::new(operation.strip_prefix(KEYED)?);
        let Plain::Text(key) = reader.plain()? else { return None };
        let (seconds, operation) = (reader.unsigned()?, reader.bytes()?);
        let is_valid = (1..=KEY_LENGTH_MAX).contains(&key.len()) && (1..=KEEP_SECONDS_MAX).contains(&seconds);
        (is_valid && reader.is_at_end()).then_some(Keyed { key, seconds, operation })
    }
}

/// `objects.engine.outcomes.Caller`.
type Caller = (PyBackedBytes, Option<PyBackedBytes>, PyBackedBytes, u64, u64, PyBackedBytes, PyBackedBytes);

/// A row's key with its address, so that it is hashed once.
struct Row {
    key: Vec<u8>,
    address: Address,
}

impl Row {
    fn at(table: &Table, prefix: &[u8], suffix: &[u8]) -> Self {
        let key = [prefix, suffix].concat();
        Row { address: table.address_of(&key), key }
    }

    fn get<'table>(&self, table: &'table Table) -> Option<&'table [u8]> {
        bytes_at(table, self.address, &self.key)
    }

    fn exists(&self, table: &Table) -> bool {
        table.find_at(self.address, &self.key).is_some()
    }
}

/// `objects.engine.outcomes.Attempt`.
pub struct Attempt {
    outcome: Row,
    list: Row,
    usage: Row,
    used: u64,
    /// The outcome's row without the answer.
    header: Vec<u8>,
}

impl Attempt {
    /// None: Python has to execute the operation. `host` is an `objects.engine.direct.DirectHost`.
    pub fn begin(keyed: &Keyed, host: &Object<'_>, table: &Bound<'_, Table>) -> PyResult<Option<Self>> {
        let caller: Option<Caller> = get!(host, caller).extract()?;
        let caller = caller.filter(|_| table.borrow().has_headroom(host.py(), OVERHEAD_BYTES));
        let attempt = caller.and_then(|caller| Self::of_new_key(keyed, caller, &table.borrow()));
        let Some(mut attempt) = attempt else { return Ok(None) };
        let canonical = get!(host, canonical_fingerprint).call1((try_bytes(host.py(), keyed.operation)?,))?;
        attempt.header.extend_from_slice(&canonical.extract::<PyBackedBytes>()?);
        Ok(Some(attempt))
    }

    fn of_new_key(keyed: &Keyed, caller: Caller, table: &Table) -> Option<Self> {
        let (client, owner, rights, now, bytes_max, account, default_suffix) = caller;
        let unused_in = |scope: &[u8]| {
            let row = Row::at(table, OUTCOME, &digest(&[scope, keyed.key.as_bytes()])[..HASH_BYTES]);
            (!row.exists(table)).then_some(row)
        };
        let own = unused_in(&client)?;
        let outcome = owner.map_or(Some(own), |owner| unused_in(&owner))?;
        let usage = Row::at(table, USAGE, &account);
        let used = u64::from_be_bytes(usage.get(table)?.try_into().ok()?);
        let retention = keyed.seconds * 1_000_000;
        let expiry = now.checked_add(retention)?.checked_next_multiple_of(retention / LISTS_PER_RETENTION)?;
        let suffix: &[u8] = if keyed.seconds == KEEP_SECONDS { &default_suffix } else { &[] };
        let list = Row::at(table, LIST, &[&expiry.to_be_bytes(), &*account, suffix].concat());
        let header = [&digest(&[&rights, keyed.operation])[..HASH_BYTES], list.get(table)?].concat();
        (used < bytes_max).then_some(Attempt { outcome, list, usage, used, header })
    }

    /// Stores the answer. Returns the sum of the rows' checksums.
    pub fn record(&self, table: &Bound<'_, Table>, answer: &[u8]) -> PyResult<u32> {
        let (id, outcome) = (&self.outcome.key[OUTCOME.len()..], [&self.header, answer].concat());
        let used = (self.used + (OVERHEAD_BYTES + answer.len()) as u64).to_be_bytes();
        let mut sum = 0u32;
        for (row, value) in [(&self.list, id), (&self.outcome, &outcome), (&self.usage, &used)] {
            table.borrow_mut().put_bytes(table.py(), row.address, &row.key, value)?;
            sum = sum.wrapping_add(checksum_of(&row.key, value));
        }
        Ok(sum)
    }
}
