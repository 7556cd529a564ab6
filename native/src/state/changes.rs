//! What the keys of a table had at a checkpoint, for those that have changed since: `quorate.state.changes`.

use std::collections::hash_map::{Entry, HashMap, IntoIter};
use std::hash::BuildHasherDefault;

use super::checkpoints::PlaceHasher;
use super::leaf::{Item, Leaf};
use super::shape::Address;

/// The leaves that have changed, by their numbers.
#[derive(Default)]
pub struct Changes(HashMap<u32, Before, BuildHasherDefault<PlaceHasher>>);

impl Changes {
    /// Keeps what a key has now, unless something older is kept already.
    pub fn keep(&mut self, address: Address, present: Item<'_>) {
        self.0.entry(address.leaf).or_default().keep(address.mark, present);
    }

    /// Keeps all items of a leaf, which is about to be emptied.
    pub fn keep_leaf(&mut self, number: u32, present: Leaf) {
        self.0.entry(number).or_default().keep_leaf(present);
    }

    pub fn get(&self, leaf: u32) -> Option<&Before> {
        self.0.get(&leaf)
    }

    pub fn leaves(&self) -> impl Iterator<Item = u32> + '_ {
        self.0.keys().copied()
    }

    /// Takes over what a later checkpoint has kept.
    pub fn append(&mut self, later: Self) {
        for (leaf, before) in later {
            match self.0.entry(leaf) {
                Entry::Occupied(mut older) => older.get_mut().append(before),
                Entry::Vacant(place) => drop(place.insert(before)),
            }
        }
    }
}

impl IntoIterator for Changes {
    type Item = (u32, Before);
    type IntoIter = IntoIter<u32, Before>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

/// What was in one leaf.
#[derive(Default)]
pub struct Before {
    /// The keys that have changed. One without a value was absent.
    items: Leaf,
    /// Whether the leaf had no other keys.
    is_whole: bool,
}

impl Before {
    fn keep(&mut self, mark: u8, present: Item<'_>) {
        if !self.is_whole && self.items.find(mark, present.key()).is_none() {
            self.items.put(mark, present, |_| ());
        }
    }

    fn keep_leaf(&mut self, mut present: Leaf) {
        if !self.is_whole {
            self.bring_back(&mut present);
            *self = Before { items: present, is_whole: true };
        }
    }

    fn append(&mut self, later: Before) {
        if later.is_whole {
            self.keep_leaf(later.items);
        } else {
            later.items.marked().for_each(|(mark, item)| self.keep(mark, item));
        }
    }

    /// Makes of the present leaf the one that was there at the checkpoint.
    pub fn bring_back(&self, leaf: &mut Leaf) {
        if self.is_whole {
            *leaf = self.items.clone();
            return;
        }
        for (mark, item) in self.items.marked() {
            if item.is_absent() {
                leaf.remove(mark, item.key(), |_| ());
            } else {
                leaf.put(mark, item, |_| ());
            }
        }
    }

    /// The keys that differ between the checkpoint and the present leaf, or did meanwhile.
    pub fn changed_keys<'leaf>(&'leaf self, present: &'leaf Leaf) -> impl Iterator<Item = &'leaf [u8]> {
        let is_new = |(mark, item): &(u8, Item<'_>)| self.is_whole && self.items.find(*mark, item.key()).is_none();
        self.items.marked().chain(present.marked().filter(is_new)).map(|(_, item)| item.key())
    }

    /// The changed keys with their old values. None if the whole leaf was replaced.
    pub fn rows(&self) -> Option<&Leaf> {
        (!self.is_whole).then_some(&self.items)
    }

    pub fn len(&self) -> usize {
        self.items.len()
    }
}
