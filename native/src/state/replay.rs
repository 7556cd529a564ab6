//! `quorate.persistence.state_entries.Replay`: the leaves that the entries of the state log add up to.

use std::collections::HashMap;

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};

use super::msgpack::{self, Reader};
use crate::python::{error, try_bytes};

/// `state_entries._LEAF_TO_PENDING_RATIO`.
const LEAF_TO_PENDING_RATIO: usize = 4;
/// The tags of the entries `Leaf` and `Rows`.
const WHOLE_LEAF: u64 = 1;
const CHANGED_ROWS: u64 = 4;

/// An entry's tag, its path in msgpack, and its contents or rows.
type Entry<'data> = (u64, &'data [u8], &'data [u8]);
/// A key, and its value in msgpack. None: the key is deleted.
type Row<'data> = (&'data [u8], Option<&'data [u8]>);

#[pyclass(module = "quorate_native")]
#[derive(Default)]
pub struct Replay {
    /// By their paths in msgpack.
    leaves: HashMap<Box<[u8]>, Leaf>,
    /// Where leaves are rebuilt. With so many of all sizes, allocation is the largest cost.
    buffer: Vec<u8>,
}

struct Leaf {
    /// The segment in which it was last written whole.
    home: u64,
    contents: Box<[u8]>,
    /// The arrays of rows that are not applied yet, one behind the other.
    pending: Vec<u8>,
}

#[pymethods]
impl Replay {
    #[new]
    fn new() -> Self {
        Replay::default()
    }

    fn apply(&mut self, py: Python<'_>, segment: u64, group: &[u8]) -> PyResult<()> {
        for (tag, path, data) in read_entries(group).ok_or_else(|| malformed(py))? {
            if tag == WHOLE_LEAF {
                self.leaves.insert(path.into(), Leaf { home: segment, contents: data.into(), pending: Vec::new() });
            } else if let Some(leaf) = self.leaves.get_mut(path).filter(|leaf| !leaf.contents.is_empty()) {
                if (leaf.pending.len() + data.len()) * LEAF_TO_PENDING_RATIO < leaf.contents.len() {
                    leaf.pending.extend_from_slice(data);
                } else {
                    leaf.rebuild(data, &mut self.buffer).ok_or_else(|| malformed(py))?;
                }
            }
        }
        Ok(())
    }

    fn finish<'py>(&mut self, py: Python<'py>) -> PyResult<(Bound<'py, PyDict>, Bound<'py, PyDict>)> {
        let (leaves, homes) = (PyDict::new(py), PyDict::new(py));
        let mut sorted: Vec<_> = std::mem::take(&mut self.leaves).into_iter().collect();
        sorted.sort_unstable_by(|(one, _), (other, _)| one.cmp(other)); // compaction then goes alike in each run
        for (path, mut leaf) in sorted {
            let path = leaf.rebuild(&[], &mut self.buffer).and(read_path(&path)).ok_or_else(|| malformed(py))?;
            if !leaf.contents.is_empty() {
                let path = PyTuple::new(py, path)?;
                leaves.set_item(&path, try_bytes(py, &leaf.contents)?)?;
                homes.set_item(&path, leaf.home)?;
            }
        }
        Ok((leaves, homes))
    }
}

impl Leaf {
    /// `rows.apply_rows` with the pending rows, and then the `newest`. None: the leaf or its rows are malformed.
    fn rebuild(&mut self, newest: &[u8], buffer: &mut Vec<u8>) -> Option<()> {
        if self.pending.is_empty() && newest.is_empty() {
            return Some(());
        }
        let mut rows = read_leaf(&self.contents)?;
        read_changes(&self.pending, &mut rows)?;
        read_changes(newest, &mut rows)?;
        buffer.clear();
        write_leaf(rows, buffer);
        self.pending.clear();
        if buffer.len() == self.contents.len() {
            self.contents.copy_from_slice(buffer);
        } else {
            self.contents = buffer[..].into();
        }
        Some(())
    }
}

/// The entries of a group that change leaves.
fn read_entries(group: &[u8]) -> Option<Vec<Entry<'_>>> {
    let (mut reader, mut entries) = (Reader::new(group), Vec::new());
    for _ in 0..reader.array()? {
        let mut entry = Reader::new(reader.whole()?);
        if let (3, tag @ (WHOLE_LEAF | CHANGED_ROWS)) = (entry.array()?, entry.unsigned()?) {
            entries.push((tag, entry.whole()?, entry.bytes()?));
        }
    }
    reader.is_at_end().then_some(entries)
}

fn read_path(path: &[u8]) -> Option<Vec<u64>> {
    let mut reader = Reader::new(path);
    (0..reader.array()?).map(|_| reader.unsigned()).collect()
}

fn read_leaf(leaf: &[u8]) -> Option<Vec<Row<'_>>> {
    let mut reader = Reader::new(leaf);
    let keys = reader.array()? / 2;
    let mut rows = Vec::with_capacity(2 * keys.min(leaf.len()));
    for _ in 0..keys {
        rows.push((reader.bytes()?, Some(reader.whole()?)));
    }
    reader.is_at_end().then_some(rows)
}

fn read_changes<'data>(changes: &'data [u8], into: &mut Vec<Row<'data>>) -> Option<()> {
    let mut reader = Reader::new(changes);
    while !reader.is_at_end() {
        for _ in 0..reader.array()? {
            into.push(match reader.array()? {
                1 => (reader.bytes()?, None),
                2 => (reader.bytes()?, Some(reader.whole()?)),
                _ => return None,
            });
        }
    }
    Some(())
}

/// Appends the contents of a leaf with the last row of each key.
fn write_leaf(mut rows: Vec<Row<'_>>, into: &mut Vec<u8>) {
    rows.sort_by_key(|(key, _)| *key); // stable, so the last stays the last
    rows.dedup_by(|later, kept| {
        let is_same_key = later.0 == kept.0;
        if is_same_key {
            *kept = *later;
        }
        is_same_key
    });
    rows.retain(|(_, value)| value.is_some());
    if !rows.is_empty() {
        msgpack::write_array(into, 2 * rows.len());
    }
    for (key, value) in rows {
        msgpack::write_bytes(into, key);
        into.extend_from_slice(value.unwrap_or_default());
    }
}

fn malformed(py: Python<'_>) -> PyErr {
    error(py, "msgspec", "DecodeError", "an entry is no leaf or rows of a table".to_owned())
}
