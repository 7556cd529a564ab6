//! Commits the rows that an object's containers have changed during a direct call.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};

use super::bytes_at;
use crate::call_log::checksum_of;
use crate::python::{get, Object};
use crate::state::shape::Address;
use crate::state::table::Table;

/// The contents of an `objects.rows.ChangedRows`. A row is bytes, a counter, or None if it is removed.
#[derive(Default)]
pub struct Changes<'py> {
    /// `ChangedRows.net`, with addresses so that each key is hashed once.
    net: Vec<(Address, Bound<'py, PyBytes>, Object<'py>)>,
    /// `ChangedRows.charged`.
    pub charged: usize,
    /// An upper bound for the growth of the state, in bytes.
    pub size: usize,
}

impl<'py> Changes<'py> {
    /// Compares the rows of an `objects.engine.direct.Entries` with the table.
    pub fn of(entries: &Object<'py>, table: &Bound<'py, Table>, charges_net_changes: bool) -> PyResult<Self> {
        let rows = get!(entries, rows);
        let changed = get!(rows, changed).cast_into::<PyDict>()?;
        let (mut net, mut size) = (Vec::with_capacity(changed.len()), 0);
        for (key, row) in &changed {
            let key = key.cast_into::<PyBytes>()?;
            let address = table.borrow().address_of(key.as_bytes());
            let after = row.cast::<PyBytes>().ok().map(|row| row.as_bytes());
            size += key.as_bytes().len() + after.map_or(0, <[u8]>::len);
            let differs = bytes_at(&table.borrow(), address, key.as_bytes()).map(|before| Some(before) != after);
            if differs.map_or_else(|| table.call_method1(intern!(table.py(), "get"), (&key,))?.ne(&row), Ok)? {
                net.push((address, key, row));
            }
        }
        Ok(Changes { charged: if charges_net_changes { net.len() } else { changed.len() }, net, size })
    }

    /// `ObjectsService._write`. Returns the sum of the rows' checksums.
    pub fn commit(&self, table: &Bound<'py, Table>) -> PyResult<u32> {
        let (py, mut sum) = (table.py(), 0u32);
        for (address, key, row) in &self.net {
            let checksum = if let Ok(row) = row.cast::<PyBytes>() {
                table.borrow_mut().put_bytes(py, *address, key.as_bytes(), row.as_bytes())?;
                checksum_of(key.as_bytes(), row.as_bytes())
            } else if row.is_none() {
                table.call_method1(intern!(py, "delete"), (key,))?;
                checksum_of(key.as_bytes(), b"")
            } else {
                table.call_method1(intern!(py, "put"), (key, row))?;
                checksum_of(key.as_bytes(), row.str()?.to_str()?.as_bytes())
            };
            sum = sum.wrapping_add(checksum);
        }
        Ok(sum)
    }
}
