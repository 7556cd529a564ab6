//! `quorate.state.Table` for Python. What its methods promise is said there.

use std::borrow::Cow;
use std::collections::HashSet;

use pyo3::exceptions::{PyRuntimeError, PyTypeError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyIterator, PyList, PyTuple, PyType};

use super::changes::Changes;
use super::checkpoints::Checkpoints;
use super::leaf::{Item, Leaf, NewItem, Value};
use super::msgpack::{self, Reader};
use super::sha256;
use super::shape::{Address, Digest, Shape, EMPTY};
use super::sparse::Sparse;
use super::tracker::{Tracker, EVERYTHING, KEY_SET};
use super::tree::Tree;
use super::unhashed::Unhashed;
use super::values::{path_tuple, Values};
use crate::call_log::CallLog;
use crate::headroom::Headroom;
use crate::python::{broken_invariant, error, try_bytes};

/// Hashing a leaf is as much work as hashing so many keys, besides those that it holds.
const KEYS_A_LEAF: i64 = 3;
/// Keys with long values are as much work as one key for each so many bytes.
const BYTES_A_KEY: usize = 128;
/// Hashing an inner node is as much work as hashing a key for each so many children.
const CHILDREN_A_KEY: i64 = 8;
/// So many nodes are read before they are hashed.
const HASHED_TOGETHER: usize = 32;
/// Maximum capacity of a hashing buffer that is kept for reuse.
const BUFFER_BYTES_KEPT: usize = 1 << 20;

/// The cursor for the next call, and keys.
type Scanned<'py> = (u32, Vec<Bound<'py, PyBytes>>);

#[pyclass(subclass, module = "quorate_native")]
pub struct Table {
    shape: Shape,
    values: Values,
    leaves: Sparse<Leaf>,
    keys: usize,
    #[pyo3(get, set)]
    is_asked: bool,
    tree: Tree,
    held: Checkpoints,
    /// What changed since the newest checkpoint.
    changed: Changes,
    /// The number of keys at the newest checkpoint.
    keys_before: usize,
    /// The number of the interval that began with the newest checkpoint.
    interval: u32,
    /// What of the newest checkpoint is not hashed yet.
    unhashed: Unhashed,
    /// Where the contents of changed leaves are put.
    record: Option<Py<PyDict>>,
    /// Whether `record` is a `RowChanges`.
    records_rows: bool,
    headroom: Option<Headroom>,
    tracker: Tracker,
    #[pyo3(get, set)]
    call_log: Option<Py<CallLog>>,
    /// The nodes that are being hashed, as their digests cover them.
    messages: Vec<Vec<u8>>,
}

#[pymethods]
impl Table {
    #[new]
    #[pyo3(signature = (codec, shape=None, prefix=Vec::new()))]
    fn new(codec: &Bound<'_, PyAny>, shape: Option<&Bound<'_, PyAny>>, prefix: Vec<u32>) -> PyResult<Self> {
        let default;
        let shape = match shape {
            Some(shape) => shape,
            None => {
                default = codec.py().import("quorate.state.tree")?.getattr("Shape")?.call0()?;
                &default
            }
        };
        let shape = Shape::new(shape.getattr("bits")?.extract()?, shape.getattr("levels")?.extract()?, prefix);
        Ok(Table {
            values: Values::new(codec)?,
            leaves: Sparse::new(shape.leaves()),
            keys: 0,
            is_asked: false,
            tree: Tree::new(&shape),
            held: Checkpoints::new(),
            changed: Changes::default(),
            keys_before: 0,
            interval: 0,
            unhashed: Unhashed::new(&shape, Vec::new()),
            record: None,
            records_rows: false,
            headroom: None,
            tracker: Tracker::new(codec.py())?,
            call_log: None,
            messages: Vec::new(),
            shape,
        })
    }

    /// `Table[int]` is the same class; only type checkers look at the type of the values.
    #[classmethod]
    fn __class_getitem__(class: &Bound<'_, PyType>, _values: &Bound<'_, PyAny>) -> Py<PyType> {
        class.clone().unbind()
    }

    #[getter]
    fn tracker(&self) -> &Py<PyAny> {
        &self.tracker.python
    }

    #[setter]
    fn set_tracker(&mut self, tracker: &Bound<'_, PyAny>) -> PyResult<()> {
        Tracker::of(tracker).map(|tracker| self.tracker = tracker)
    }

    // Contents

    fn get(&self, key: &Bound<'_, PyAny>) -> PyResult<Option<Py<PyAny>>> {
        let Ok(key) = key.cast::<PyBytes>() else { return Ok(None) };
        self.find(key.as_bytes()).map(|item| self.values.value(key.py(), item)).transpose()
    }

    fn __len__(&self) -> usize {
        self.tracker.read(KEY_SET);
        self.keys
    }

    fn __contains__(&self, key: &Bound<'_, PyAny>) -> bool {
        key.cast::<PyBytes>().is_ok_and(|key| self.find(key.as_bytes()).is_some())
    }

    fn put(&mut self, key: &Bound<'_, PyAny>, value: &Bound<'_, PyAny>) -> PyResult<()> {
        self.refuse_if_asked(key)?;
        self.values.check(key, value)?;
        let key = key.cast::<PyBytes>().map_err(|_| PyTypeError::new_err("a table's keys are bytes"))?;
        let item = self.values.item(key.as_bytes(), value, self.interval)?;
        self.put_at(key.py(), self.address_of(key.as_bytes()), &item)
    }

    fn count_growth(&mut self, headroom: &Bound<'_, PyAny>) -> PyResult<()> {
        self.headroom = Some(Headroom::of(headroom)?);
        Ok(())
    }

    fn modify(&mut self, key: &Bound<'_, PyAny>) -> PyResult<Option<Py<PyAny>>> {
        self.refuse_if_asked(key)?;
        let Ok(key) = key.cast::<PyBytes>() else { return Ok(None) };
        self.own(key.py(), key.as_bytes())
    }

    fn delete(&mut self, key: &Bound<'_, PyAny>) -> PyResult<bool> {
        self.refuse_if_asked(key)?;
        let Ok(key) = key.cast::<PyBytes>() else { return Ok(false) };
        let is_none = self.find(key.as_bytes()).is_some_and(|item| is_none(key.py(), item));
        self.account_for(key.py(), self.address_of(key.as_bytes()), key.as_bytes(), None)?;
        Ok(self.remove(key.as_bytes()) && !is_none)
    }

    fn clear(&mut self, py: Python<'_>) -> PyResult<()> {
        self.refuse_if_asked(PyBytes::new(py, b"").as_any())?;
        if let Some(headroom) = &self.headroom {
            headroom.subtract(py, -self.size_of(py, self.leaves.from(0).flat_map(|(_, leaf)| leaf.iter()))?);
        }
        for (number, leaf) in std::mem::replace(&mut self.leaves, Sparse::new(self.shape.leaves())).take_all() {
            self.changed.keep_leaf(number, leaf);
        }
        self.keys = 0;
        self.tracker.change(EVERYTHING);
        Ok(())
    }

    // Order

    fn __iter__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyIterator>> {
        self.tracker.read(KEY_SET);
        let keys = self.leaves.from(0).flat_map(|(_, leaf)| leaf.iter()).map(|item| PyBytes::new(py, item.key()));
        PyList::new(py, keys.collect::<Vec<_>>())?.try_iter()
    }

    fn select<'py>(&self, py: Python<'py>, is_wanted: &Bound<'py, PyAny>) -> PyResult<Vec<Bound<'py, PyBytes>>> {
        self.tracker.read(KEY_SET);
        let mut wanted = Vec::new();
        for item in self.leaves.from(0).flat_map(|(_, leaf)| leaf.iter()) {
            let key = PyBytes::new(py, item.key());
            if is_wanted.call1((&key,))?.is_truthy()? {
                wanted.push(key);
            }
        }
        Ok(wanted)
    }

    fn scan<'py>(&self, cursor: &Bound<'py, PyAny>, count: &Bound<'py, PyAny>) -> PyResult<Scanned<'py>> {
        Ok(self.scan_from(cursor.py(), clamped(cursor)?, clamped(count)? as usize))
    }

    fn sample<'py>(&self, place: &Bound<'py, PyAny>, count: &Bound<'py, PyAny>) -> PyResult<Vec<Bound<'py, PyBytes>>> {
        let (py, count) = (place.py(), clamped(count)? as usize);
        let (cursor, mut keys) = self.scan_from(py, place.rem(self.shape.leaves())?.extract()?, count);
        if cursor == 0 && keys.len() < count {
            keys.extend(self.scan_from(py, 0, count - keys.len()).1);
        }
        let mut seen = HashSet::new();
        keys.retain(|key| seen.insert(key.as_bytes().to_vec()));
        Ok(keys)
    }

    fn keys_to_index<'py>(&self, py: Python<'py>, path: Vec<i64>) -> PyResult<Vec<Bound<'py, PyBytes>>> {
        let mut keys = Vec::new();
        let Some(number) = self.shape.number_of(&path) else { return Ok(keys) };
        for item in self.leaves_below(path.len() as u32, number).flat_map(|(_, leaf)| leaf.iter()) {
            if self.values.needs_index(py, item)? {
                keys.push(PyBytes::new(py, item.key()));
            }
        }
        Ok(keys)
    }

    // Checkpoints

    fn freeze(&mut self, py: Python<'_>, sequence_number: u64) -> PyResult<()> {
        self.hash_rest(py)?;
        let changed = std::mem::take(&mut self.changed);
        self.unhashed = Unhashed::new(&self.shape, changed.leaves().collect());
        self.held.push(sequence_number, changed);
        self.keys_before = self.keys;
        self.interval = self.interval.wrapping_add(1);
        Ok(())
    }

    #[getter]
    fn is_hashed(&self) -> bool {
        self.held.newest().is_none_or(|newest| newest.digest.is_some())
    }

    #[getter]
    fn unhashed(&self) -> usize {
        self.unhashed.len().max(usize::from(!self.is_hashed()))
    }

    fn hash_some(&mut self, py: Python<'_>, effort: i64) -> PyResult<bool> {
        if self.is_hashed() {
            return Ok(true);
        }
        let mut left = self.held.free_some(effort);
        while left > 0 {
            match self.hash_next(py, left)? {
                0 => {
                    if let Some(newest) = self.held.newest_mut() {
                        newest.digest = Some(self.tree.digest);
                    }
                    return Ok(true);
                }
                done => left -= done,
            }
        }
        Ok(false)
    }

    fn record_changes(&mut self, into: Bound<'_, PyDict>) -> PyResult<()> {
        self.records_rows = into.is_instance(&into.py().import("quorate.messages.rows")?.getattr("RowChanges")?)?;
        self.record = Some(into.unbind());
        Ok(())
    }

    fn digest<'py>(&mut self, py: Python<'py>, sequence_number: u64) -> PyResult<Bound<'py, PyBytes>> {
        self.hash_rest(py)?;
        match self.held.since(sequence_number) {
            Some(held) => Ok(PyBytes::new(py, &held[0].digest.expect("all checkpoints are hashed"))),
            None => Err(broken_invariant(
                py,
                format!("a digest is asked for checkpoints that are held, not {sequence_number}"),
            )),
        }
    }

    fn checkpoint<'py>(&mut self, py: Python<'py>, sequence_number: u64) -> PyResult<Bound<'py, PyBytes>> {
        self.freeze(py, sequence_number)?;
        self.digest(py, sequence_number)
    }

    /// Unlike the Python table, this one returns no keys that came and went before `clear`.
    fn revert<'py>(&mut self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyBytes>>> {
        let mut keys = Vec::new();
        for (number, before) in std::mem::take(&mut self.changed) {
            let mut leaf = self.leaves.take(number).unwrap_or_default();
            keys.extend(before.changed_keys(&leaf).map(|key| PyBytes::new(py, key)));
            before.bring_back(&mut leaf);
            if !leaf.is_empty() {
                *self.leaves.place(number) = Some(leaf);
            }
        }
        self.keys = self.keys_before;
        Ok(keys)
    }

    fn release(&mut self, keep: &Bound<'_, PyAny>) -> PyResult<()> {
        let kept = keep.try_iter()?.map(|number| number?.extract()).collect::<PyResult<Vec<u64>>>()?;
        self.held.release(|sequence_number| kept.contains(&sequence_number));
        Ok(())
    }

    fn fetch<'py>(
        &mut self,
        py: Python<'py>,
        sequence_number: u64,
        path: Vec<i64>,
    ) -> PyResult<Option<Bound<'py, PyBytes>>> {
        let Some(number) = self.shape.number_of(&path) else { return Ok(None) };
        if self.held.newest().is_some_and(|newest| newest.sequence_number == sequence_number) {
            self.hash_rest(py)?;
        }
        let Some(held) = self.held.since(sequence_number) else { return Ok(None) };
        let level = path.len() as u32;
        if level < self.shape.levels {
            let replaced = held.iter().find_map(|checkpoint| checkpoint.nodes.get((level, number)));
            let node = replaced.map_or_else(|| self.tree.node(level, number), Option::as_ref);
            return Ok(Some(PyBytes::new(py, node.map_or(&[], |node| node))));
        }
        let mut leaf = self.frozen_leaf(number);
        for changes in held.iter().rev().filter_map(|checkpoint| checkpoint.leaves.get(number)) {
            changes.bring_back(leaf.to_mut());
        }
        let mut contents = Vec::new();
        self.values.write_leaf(py, &leaf, &mut contents)?;
        Ok(Some(try_bytes(py, &contents)?))
    }

    fn install(&mut self, py: Python<'_>, sequence_number: u64, leaves: &Bound<'_, PyAny>) -> PyResult<()> {
        self.hash_rest(py)?;
        let mut contents = Vec::new();
        for pair in leaves.call_method0("items")?.try_iter()? {
            let (path, data) = pair?.extract::<(Bound<'_, PyTuple>, Bound<'_, PyBytes>)>()?;
            contents.push(self.read_leaf(&path, data.as_bytes())?);
        }
        for (level, number, _) in &contents {
            self.empty_below(*level, *number);
        }
        for (_, number, leaf) in contents.into_iter().filter(|(_, _, leaf)| !leaf.is_empty()) {
            self.changed.keep_leaf(number, Leaf::new());
            *self.leaves.place(number) = Some(leaf);
        }
        self.tracker.change(EVERYTHING);
        // Counted anew, since a damaged table is repaired so.
        self.keys = self.leaves.from(0).map(|(_, leaf)| leaf.len()).sum();
        self.held.clear();
        self.freeze(py, sequence_number)?;
        self.hash_rest(py)
    }

    // For tests of what finds damage

    /// Changes the value of a key, or removes it if the value is None, as damaged memory does: nobody notices.
    fn damage_value(&mut self, key: &Bound<'_, PyBytes>, value: &Bound<'_, PyAny>) -> PyResult<()> {
        let (key, address) = (key.as_bytes(), self.shape.address_of(key.as_bytes()));
        let leaf = self.leaves.place(address.leaf).get_or_insert_default();
        if leaf.remove(address.mark, key, |_| ()) && !value.is_none() {
            leaf.put(address.mark, self.values.item(key, value, self.interval)?.look(), |_| ());
        }
        Ok(())
    }

    /// Changes a bit of the digest that a node's parent has of it. Returns whether there is a parent.
    fn damage_digest(&mut self, path: Vec<i64>) -> bool {
        let Some((child, parent)) = path.split_last() else { return false };
        let number = self.shape.number_of(parent);
        number.is_some_and(|number| self.tree.damage(parent.len() as u32, number, *child as usize * 32))
    }
}

/// What the hot commands use too.
impl Table {
    pub fn is_empty(&self) -> bool {
        self.keys == 0
    }

    pub fn address_of(&self, key: &[u8]) -> Address {
        self.shape.address_of(key)
    }

    pub fn find(&self, key: &[u8]) -> Option<Item<'_>> {
        self.find_at(self.address_of(key), key)
    }

    pub fn find_at(&self, address: Address, key: &[u8]) -> Option<Item<'_>> {
        self.tracker.read_key(key);
        self.leaves.get(address.leaf)?.find(address.mark, key)
    }

    pub fn set(&mut self, item: &NewItem) {
        self.set_at(self.address_of(item.look().key()), item);
    }

    /// The same if it is known where the key is.
    pub fn set_at(&mut self, address: Address, item: &NewItem) {
        let item = item.look();
        self.tracker.change_key(item.key());
        let leaf = self.leaves.place(address.leaf).get_or_insert_default();
        if leaf.put(address.mark, item, |present| self.changed.keep(address, present)) {
            self.keys += 1;
            self.tracker.change(KEY_SET);
        }
    }

    /// The bytes of these keys, and of their values in msgpack.
    fn size_of<'a>(&self, py: Python<'_>, items: impl IntoIterator<Item = Item<'a>>) -> PyResult<i64> {
        items.into_iter().map(|item| Ok((item.key().len() + self.values.size(py, item)?) as i64)).sum()
    }

    /// `set_at` that counts the growth.
    fn put_at(&mut self, py: Python<'_>, address: Address, item: &NewItem) -> PyResult<()> {
        self.account_for(py, address, item.look().key(), Some(item.look()))?;
        self.set_at(address, item);
        Ok(())
    }

    /// `Table._account_for`.
    fn account_for(&self, py: Python<'_>, address: Address, key: &[u8], item: Option<Item<'_>>) -> PyResult<()> {
        if self.headroom.is_none() && self.call_log.is_none() {
            return Ok(());
        }
        let (before, after) = (self.values.bytes_of(py, self.find_at(address, key))?, self.values.bytes_of(py, item)?);
        if let Some(headroom) = &self.headroom {
            let size = |value: &[u8]| if value.is_empty() { 0 } else { (key.len() + value.len()) as i64 };
            headroom.subtract(py, size(&after) - size(&before));
        }
        if let Some(log) = &self.call_log {
            log.get().change(key, &before, &after);
        }
        Ok(())
    }

    pub fn has_headroom(&self, py: Python<'_>, size: usize) -> bool {
        self.headroom.as_ref().is_none_or(|headroom| size as i64 <= headroom.left(py))
    }

    /// Sets the value of a key to bytes.
    pub fn put_bytes(&mut self, py: Python<'_>, address: Address, key: &[u8], value: &[u8]) -> PyResult<()> {
        self.put_at(py, address, &NewItem::written(key, value.len(), |into| msgpack::write_bytes(into, value)))
    }

    /// The value of a key, to be changed in place. None: there is no such key.
    pub fn own(&mut self, py: Python<'_>, key: &[u8]) -> PyResult<Option<Py<PyAny>>> {
        self.tracker.change_key(key);
        let Some(item) = self.find(key) else { return Ok(None) };
        match self.values.own(py, item, self.interval)? {
            None => self.values.value(py, item).map(Some),
            Some(own) => {
                self.set(&own);
                self.values.value(py, own.look()).map(Some)
            }
        }
    }

    /// Sets the value of a key to an object that may be changed in place.
    pub fn set_object(&mut self, key: &[u8], value: Py<PyAny>) {
        self.set(&NewItem::object(key, value, self.interval));
    }

    /// Holds the string of a Redis key in msgpack again, after Python has changed its entry. The contents stay the same.
    pub fn write_back(&mut self, py: Python<'_>, address: Address, key: &[u8]) -> PyResult<()> {
        let Some(leaf) = self.leaves.get_mut(address.leaf) else { return Ok(()) };
        let Some(item) = leaf.find(address.mark, key) else { return Ok(()) };
        if let Some(written) = self.values.written_back(py, item)? {
            leaf.put(address.mark, written.look(), |_| ());
        }
        Ok(())
    }

    /// Removes a key. Returns whether it was there.
    pub fn remove(&mut self, key: &[u8]) -> bool {
        let address = self.address_of(key);
        let Some(leaf) = self.leaves.get_mut(address.leaf) else { return false };
        if !leaf.remove(address.mark, key, |present| self.changed.keep(address, present)) {
            return false;
        }
        if leaf.is_empty() {
            self.leaves.take(address.leaf);
        }
        self.keys -= 1;
        self.tracker.change_key(key);
        self.tracker.change(KEY_SET);
        true
    }
}

impl Table {
    fn refuse_if_asked(&self, key: &Bound<'_, PyAny>) -> PyResult<()> {
        if !self.is_asked {
            return Ok(());
        }
        let key = key.repr()?;
        Err(PyRuntimeError::new_err(format!(
            "`only_reads` says that this operation changes nothing, but it changes {key}"
        )))
    }

    /// A leaf as it was at the newest checkpoint.
    fn frozen_leaf(&self, number: u32) -> Cow<'_, Leaf> {
        static NOTHING: Leaf = Leaf::new();
        let mut leaf = Cow::Borrowed(self.leaves.get(number).unwrap_or(&NOTHING));
        if let Some(before) = self.changed.get(number) {
            before.bring_back(leaf.to_mut());
        }
        leaf
    }

    /// Hashes a few nodes of the newest checkpoint, or fewer if that is `enough` work. Returns how much it was; 0: they are
    /// all hashed.
    fn hash_next(&mut self, py: Python<'_>, enough: i64) -> PyResult<i64> {
        let (level, numbers) = self.unhashed.next(HASHED_TOGETHER);
        let (mut numbers, is_leaf) = (numbers.to_vec(), level == self.shape.levels);
        numbers.reverse(); // the next one is the last
        let mut messages = std::mem::take(&mut self.messages);
        messages.resize_with(HASHED_TOGETHER, Vec::new);
        let (mut work, mut count) = (0, 0);
        for (number, message) in numbers.iter().zip(&mut messages) {
            message.clear();
            self.shape.write_header(level, *number, message);
            if is_leaf {
                let leaf = self.frozen_leaf(*number);
                self.values.write_leaf(py, &leaf, message)?;
                work += leaf.len().max(message.len() / BYTES_A_KEY) as i64 + KEYS_A_LEAF;
            } else {
                message.extend_from_slice(self.tree.node(level, *number).map_or(&[], |node| node));
                work += self.shape.fanout() as i64 / CHILDREN_A_KEY + 1;
            }
            count += 1;
            if work >= enough {
                break;
            }
        }
        let header = self.shape.header_size(level);
        let digests = sha256::digests(&mut messages[..count]);
        for ((number, message), digest) in numbers.iter().zip(&messages).zip(digests) {
            let digest = if message.len() == header { EMPTY } else { digest };
            if is_leaf {
                self.note_change(py, *number, digest, &message[header..])?;
            }
            self.tree.set_digest(&self.shape, level, *number, digest, self.held.nodes_before());
        }
        self.unhashed.advance(&self.shape, count);
        messages.retain(|message| message.capacity() <= BUFFER_BYTES_KEPT);
        self.messages = messages;
        Ok(work)
    }

    /// Puts the contents of a leaf where changed ones are wanted, if it has changed.
    fn note_change(&self, py: Python<'_>, number: u32, digest: Digest, contents: &[u8]) -> PyResult<()> {
        let Some(record) = &self.record else { return Ok(()) };
        if digest != self.tree.leaf_digest(&self.shape, number) {
            let path = path_tuple(py, self.shape.path_of(self.shape.levels, number))?;
            let record = record.bind(py);
            match self.changed_rows(py, number)? {
                Some(rows) if 2 * rows.len() <= contents.len() && !record.contains(&path)? => {
                    record.set_item(path, (try_bytes(py, &rows)?, contents.len()))?;
                }
                _ => record.set_item(path, try_bytes(py, contents)?)?,
            }
        }
        Ok(())
    }

    /// The encoded rows of a leaf that the newest checkpoint changed. None if the leaf must be recorded whole.
    fn changed_rows(&self, py: Python<'_>, number: u32) -> PyResult<Option<Vec<u8>>> {
        let changed = self.held.last_changes(number).and_then(|before| before.rows());
        let Some(changed) = changed.filter(|_| self.records_rows) else { return Ok(None) };
        let leaf = self.frozen_leaf(number);
        if changed.len() >= leaf.len() || self.tree.leaf_digest(&self.shape, number) == EMPTY {
            return Ok(None);
        }
        let mut rows = Vec::with_capacity(2 * BYTES_A_KEY);
        msgpack::write_array(&mut rows, changed.len());
        for (mark, old) in changed.marked() {
            let item = leaf.find(mark, old.key()).filter(|item| !is_none(py, *item));
            msgpack::write_array(&mut rows, 1 + usize::from(item.is_some()));
            msgpack::write_bytes(&mut rows, old.key());
            rows.extend_from_slice(&self.values.bytes_of(py, item)?);
        }
        Ok(Some(rows))
    }

    fn hash_rest(&mut self, py: Python<'_>) -> PyResult<()> {
        while !self.hash_some(py, i64::MAX)? {}
        Ok(())
    }

    fn scan_from<'py>(&self, py: Python<'py>, first: u32, count: usize) -> Scanned<'py> {
        self.tracker.read(KEY_SET);
        let mut keys = Vec::new();
        for (number, leaf) in self.leaves.from(first) {
            if keys.len() >= count {
                return (number, keys);
            }
            keys.extend(leaf.iter().map(|item| PyBytes::new(py, item.key())));
        }
        (0, keys)
    }

    /// The level and the number of a node to be installed, and the items that it is to hold.
    fn read_leaf(&self, path: &Bound<'_, PyTuple>, data: &[u8]) -> PyResult<(u32, u32, Leaf)> {
        let py = path.py();
        let refusal = || broken_invariant(py, format!("a table is installed at paths of its tree, not at {path}"));
        let number = self.shape.number_of(&path.extract::<Vec<i64>>()?).ok_or_else(refusal)?;
        let level = path.len() as u32;
        let mut items = Vec::new();
        let mut reader = Reader::new(data);
        if !reader.is_at_end() {
            let foreign = || broken_invariant(py, format!("the leaf {path} holds keys of its own partition only"));
            let unreadable =
                || error(py, "msgspec", "ValidationError", format!("the leaf {path} is no list of keys and values"));
            let size = reader.array().filter(|size| size % 2 == 0).ok_or_else(unreadable)?;
            for _ in 0..size / 2 {
                let (key, value) = reader.bytes().zip(reader.whole()).ok_or_else(unreadable)?;
                let address = self.address_of(key);
                if level != self.shape.levels || address.leaf != number {
                    return Err(foreign());
                }
                items.push((address.mark, self.values.restored(py, key, value, self.interval)?));
            }
        }
        Ok((level, number, Leaf::of(&items)))
    }

    /// The leaves at or below a node that have keys, with their numbers.
    fn leaves_below(&self, level: u32, number: u32) -> impl Iterator<Item = (u32, &Leaf)> {
        let span = self.shape.bits * (self.shape.levels - level);
        let first = u64::from(number) << span;
        self.leaves.from(first as u32).take_while(move |(leaf, _)| u64::from(*leaf) >> span == u64::from(number))
    }

    /// Removes all keys below a node. What has a digest without having keys is damaged, and is hashed again too.
    fn empty_below(&mut self, level: u32, number: u32) {
        let mut leaves = self.tree.leaves_below(&self.shape, level, number);
        leaves.extend(self.leaves_below(level, number).map(|(leaf, _)| leaf));
        for leaf in leaves {
            let present = self.leaves.take(leaf).unwrap_or_default();
            self.keys -= present.len();
            self.changed.keep_leaf(leaf, present);
        }
    }
}

/// A cursor or a count that a service names. It may be any number, and no table has so many leaves or keys.
fn clamped(number: &Bound<'_, PyAny>) -> PyResult<u32> {
    if number.le(0)? {
        Ok(0)
    } else if number.ge(u32::MAX)? {
        Ok(u32::MAX)
    } else {
        number.extract()
    }
}

fn is_none(py: Python<'_>, item: Item<'_>) -> bool {
    matches!(item.value(), Value::Object(object) if object.value.is_none(py))
}
