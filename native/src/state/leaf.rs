//! The items of one leaf: its keys with their values.
//!
//! A leaf is looked up, changed and hashed as a whole. So its items lie one behind the other, in the order of their keys,
//! as the leaf's contents have them. That takes little memory, and the processor reads it ahead. Objects and long strings
//! are kept apart, so that nobody has to move them.

use std::ops::Range;
use std::sync::Arc;

use pyo3::prelude::*;

use super::msgpack::{self, Reader};

/// A longer item is kept apart.
const LONGEST_PACKED: usize = 1024;
/// Once a leaf has so many bytes, further items are kept apart. That happens in tables with too few leaves.
const LARGEST_LEAF: usize = 1 << 16;
/// Up to this size a leaf takes no more memory than it needs: there are many, and each grows seldom.
const LARGEST_EXACT: usize = 1 << 13;
/// In a leaf with more items, a key is looked for by halves.
const MOST_MARKS: usize = 256;

/// A value that only Python knows.
pub struct Object {
    pub value: Py<PyAny>,
    /// The interval between two checkpoints in which the value may be changed in place.
    pub interval: u32,
}

/// An item that is not packed. It never changes, so a leaf and what a checkpoint keeps share it.
pub struct Apart {
    /// The key in msgpack; behind it the value too, unless that is an object.
    written: Box<[u8]>,
    object: Option<Object>,
}

/// An item that is to be put into a leaf.
pub enum NewItem {
    Written(Vec<u8>),
    Apart(Arc<Apart>),
}

impl NewItem {
    /// `write` appends the value in msgpack, which has about `size` bytes.
    pub fn written(key: &[u8], size: usize, write: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut written = Vec::with_capacity(key.len() + size + 32);
        msgpack::write_bytes(&mut written, key);
        write(&mut written);
        NewItem::Written(written)
    }

    pub fn object(key: &[u8], value: Py<PyAny>, interval: u32) -> Self {
        let mut written = Vec::with_capacity(key.len() + 5);
        msgpack::write_bytes(&mut written, key);
        NewItem::Apart(Arc::new(Apart { written: written.into(), object: Some(Object { value, interval }) }))
    }

    pub fn look(&self) -> Item<'_> {
        match self {
            NewItem::Written(written) => Item { written, apart: None },
            NewItem::Apart(apart) => apart.into(),
        }
    }
}

/// A key with its value, to look at.
#[derive(Clone, Copy)]
pub struct Item<'leaf> {
    written: &'leaf [u8],
    apart: Option<&'leaf Arc<Apart>>,
}

/// What an item has for its key.
pub enum Value<'leaf> {
    /// In msgpack. Empty: a checkpoint notes so that there was no such key.
    Written(&'leaf [u8]),
    Object(&'leaf Object),
}

impl<'leaf> Item<'leaf> {
    pub fn key(&self) -> &'leaf [u8] {
        self.split().0
    }

    pub fn value(&self) -> Value<'leaf> {
        match self.apart.and_then(|apart| apart.object.as_ref()) {
            Some(object) => Value::Object(object),
            None => Value::Written(self.split().1),
        }
    }

    /// The key and all that is behind it, as they are in a leaf's contents.
    pub fn as_written(&self) -> &'leaf [u8] {
        self.written
    }

    /// The same key without a value: there is no such key.
    pub fn absent(&self) -> Self {
        Item { written: &self.written[..self.written.len() - self.split().1.len()], apart: None }
    }

    /// Whether a checkpoint notes so that there was no such key.
    pub fn is_absent(&self) -> bool {
        matches!(self.value(), Value::Written([]))
    }

    fn split(&self) -> (&'leaf [u8], &'leaf [u8]) {
        let mut reader = Reader::new(self.written);
        let key = reader.bytes().expect("an item begins with its key");
        (key, reader.rest())
    }
}

impl<'leaf> From<&'leaf Arc<Apart>> for Item<'leaf> {
    fn from(apart: &'leaf Arc<Apart>) -> Self {
        Item { written: &apart.written, apart: Some(apart) }
    }
}

/// The items whose keys belong to one leaf, in the order of their keys.
///
/// Whoever looks for a key also gives its mark: a byte of its hash. Few keys of a leaf share it, so the others need not be
/// read.
#[derive(Clone, Default)]
pub struct Leaf {
    /// A slot for each item, and behind all slots the packed items.
    data: Vec<u8>,
    count: usize,
    apart: Vec<Arc<Apart>>,
}

/// Where an item is.
#[derive(Clone, Copy)]
struct Slot {
    /// Its first byte, counted from the end of the slots; or its place among those that are kept apart.
    place: u32,
    /// The number of its bytes, if it is packed.
    length: u16,
    mark: u8,
    is_apart: bool,
}

impl Slot {
    const SIZE: usize = 8;

    fn read(data: &[u8]) -> Self {
        let [a, b, c, d, e, f, mark, is_apart] = data.try_into().expect("a slot has eight bytes");
        let (place, length) = (u32::from_le_bytes([a, b, c, d]), u16::from_le_bytes([e, f]));
        Slot { place, length, mark, is_apart: is_apart != 0 }
    }

    fn write(self, into: &mut [u8]) {
        into[..4].copy_from_slice(&self.place.to_le_bytes());
        into[4..6].copy_from_slice(&self.length.to_le_bytes());
        into[6..].copy_from_slice(&[self.mark, u8::from(self.is_apart)]);
    }

    /// The bytes of a packed item, counted from the end of the slots.
    fn range(self) -> Range<usize> {
        self.place as usize..self.place as usize + usize::from(self.length)
    }
}

impl Leaf {
    pub const fn new() -> Self {
        Leaf { data: Vec::new(), count: 0, apart: Vec::new() }
    }

    /// A leaf of these items with their marks. Its memory is allocated once.
    pub fn of(items: &[(u8, NewItem)]) -> Self {
        let packed = items.iter().map(|(_, item)| item.look().written.len()).filter(|size| *size <= LONGEST_PACKED);
        let mut leaf = Leaf::new();
        leaf.data.reserve_exact(Slot::SIZE * items.len() + packed.sum::<usize>());
        for (mark, item) in items {
            leaf.put(*mark, item.look(), |_| ());
        }
        leaf.data.shrink_to_fit();
        leaf
    }

    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn iter(&self) -> impl Iterator<Item = Item<'_>> {
        (0..self.count).map(|number| self.item(number))
    }

    /// The items with their marks.
    pub fn marked(&self) -> impl Iterator<Item = (u8, Item<'_>)> {
        (0..self.count).map(|number| self.slot(number)).map(|slot| (slot.mark, self.item_at(slot)))
    }

    /// All items as they are written, one behind the other. None: some are kept apart.
    pub fn packed(&self) -> Option<&[u8]> {
        self.apart.is_empty().then(|| &self.data[self.slots_end()..])
    }

    pub fn find(&self, mark: u8, key: &[u8]) -> Option<Item<'_>> {
        self.number_of(mark, key).map(|number| self.item(number))
    }

    /// Puts an item in the place of the one with the same key. Returns whether there was none. `keep` gets what the key has
    /// until now.
    pub fn put(&mut self, mark: u8, item: Item<'_>, keep: impl FnOnce(Item<'_>)) -> bool {
        match self.number_of(mark, item.key()) {
            Some(number) => {
                keep(self.item(number));
                self.replace(number, mark, item);
                false
            }
            None => {
                keep(item.absent());
                let number = self.position(item.key()).unwrap_or_else(|number| number);
                self.insert(number, mark, item);
                true
            }
        }
    }

    /// Removes the item with this key, which `keep` gets before. Returns whether there was one.
    pub fn remove(&mut self, mark: u8, key: &[u8], keep: impl FnOnce(Item<'_>)) -> bool {
        let Some(number) = self.number_of(mark, key) else { return false };
        keep(self.item(number));
        self.take_out(number);
        true
    }

    fn slots_end(&self) -> usize {
        self.count * Slot::SIZE
    }

    fn slot(&self, number: usize) -> Slot {
        Slot::read(&self.data[number * Slot::SIZE..(number + 1) * Slot::SIZE])
    }

    fn set_slot(&mut self, number: usize, slot: Slot) {
        slot.write(&mut self.data[number * Slot::SIZE..(number + 1) * Slot::SIZE]);
    }

    fn item(&self, number: usize) -> Item<'_> {
        self.item_at(self.slot(number))
    }

    fn item_at(&self, slot: Slot) -> Item<'_> {
        if slot.is_apart {
            return (&self.apart[slot.place as usize]).into();
        }
        Item { written: &self.data[self.slots_end()..][slot.range()], apart: None }
    }

    fn number_of(&self, mark: u8, key: &[u8]) -> Option<usize> {
        if self.count > MOST_MARKS {
            return self.position(key).ok();
        }
        (0..self.count).find(|number| {
            let slot = self.slot(*number);
            slot.mark == mark && self.item_at(slot).key() == key
        })
    }

    /// The number of the item with this key, or the one that it would have.
    fn position(&self, key: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = (low + high) / 2;
            match self.item(middle).key().cmp(key) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Equal => return Ok(middle),
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    fn may_be_packed(&self, item: Item<'_>) -> bool {
        item.apart.is_none() && item.written.len() <= LONGEST_PACKED && self.data.len() <= LARGEST_LEAF
    }

    fn replace(&mut self, number: usize, mark: u8, item: Item<'_>) {
        let slot = self.slot(number);
        if slot.is_apart == self.may_be_packed(item) {
            self.take_out(number);
            self.insert(number, mark, item);
            return;
        }
        if slot.is_apart {
            self.apart[slot.place as usize] = shared(item);
            return;
        }
        self.reserve(item.written.len().saturating_sub(slot.range().len()));
        self.write(slot.range(), item.written);
        self.set_slot(number, Slot { length: item.written.len() as u16, ..slot });
        self.move_behind(number, slot.range().len(), item.written.len());
    }

    fn insert(&mut self, number: usize, mark: u8, item: Item<'_>) {
        let (slot, packed) = if self.may_be_packed(item) {
            // It begins where the next packed one has begun.
            let next = (number..self.count).map(|number| self.slot(number)).find(|slot| !slot.is_apart);
            let place = next.map_or(self.data.len() - self.slots_end(), |slot| slot.place as usize);
            (Slot { place: place as u32, length: item.written.len() as u16, mark, is_apart: false }, item.written)
        } else {
            self.apart.push(shared(item));
            (Slot { place: self.apart.len() as u32 - 1, length: 0, mark, is_apart: true }, &[][..])
        };
        self.reserve(Slot::SIZE + packed.len());
        if !slot.is_apart {
            self.write(slot.place as usize..slot.place as usize, packed);
        }
        splice(&mut self.data, number * Slot::SIZE..number * Slot::SIZE, &[0; Slot::SIZE]);
        self.count += 1;
        self.set_slot(number, slot);
        self.move_behind(number, 0, packed.len());
    }

    fn take_out(&mut self, number: usize) {
        let slot = self.slot(number);
        if slot.is_apart {
            self.apart.swap_remove(slot.place as usize);
            self.rename_apart(self.apart.len() as u32, slot.place);
        } else {
            self.write(slot.range(), &[]);
            self.move_behind(number, slot.range().len(), 0);
        }
        splice(&mut self.data, number * Slot::SIZE..(number + 1) * Slot::SIZE, &[]);
        self.count -= 1;
        if self.data.capacity() > 2 * self.data.len() {
            self.data.shrink_to_fit();
        }
    }

    /// An item that is kept apart has another place now.
    fn rename_apart(&mut self, before: u32, after: u32) {
        let number = (0..self.count).find(|number| {
            let slot = self.slot(*number);
            slot.is_apart && slot.place == before
        });
        if let Some(number) = number {
            self.set_slot(number, Slot { place: after, ..self.slot(number) });
        }
    }

    /// Puts `new` in the place of some packed bytes.
    fn write(&mut self, range: Range<usize>, new: &[u8]) {
        let start = self.slots_end();
        splice(&mut self.data, start + range.start..start + range.end, new);
    }

    /// The packed item with this number has another length: those behind it have moved.
    fn move_behind(&mut self, number: usize, before: usize, after: usize) {
        if before == after {
            return;
        }
        for number in number + 1..self.count {
            let slot = self.slot(number);
            if !slot.is_apart {
                self.set_slot(number, Slot { place: slot.place - before as u32 + after as u32, ..slot });
            }
        }
    }

    fn reserve(&mut self, more: usize) {
        if self.data.len() <= LARGEST_EXACT {
            self.data.reserve_exact(more);
        } else {
            self.data.reserve(more);
        }
    }
}

/// An item as it is kept apart.
fn shared(item: Item<'_>) -> Arc<Apart> {
    item.apart.cloned().unwrap_or_else(|| Arc::new(Apart { written: item.written.into(), object: None }))
}

/// Puts `new` in the place of the bytes in a range.
fn splice(data: &mut Vec<u8>, range: Range<usize>, new: &[u8]) {
    let (length, end) = (data.len(), range.start + new.len());
    if end > range.end {
        data.resize(length + end - range.end, 0);
    }
    data.copy_within(range.end..length, end);
    data.truncate(length + new.len() - range.len());
    data[range.start..end].copy_from_slice(new);
}
