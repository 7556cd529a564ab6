//! The latest record of each key, as `persistence.memory` keeps them, and the group of a file in which each stands.

use std::collections::HashMap;

use super::record::{Key, Meaning, Record};

#[derive(Default)]
pub struct Kept {
    entries: HashMap<Key, Entry>,
    /// So many records were ever kept.
    count: u64,
    /// The group in which records stand that are applied or moved now.
    pub group: u64,
}

struct Entry {
    place: u64,
    group: u64,
    until: u64,
    data: Vec<u8>,
}

impl Kept {
    pub fn apply(&mut self, record: Record) {
        match record.meaning {
            Meaning::Keep { key, until } => {
                self.count += 1;
                self.entries.insert(key, Entry { place: self.count, group: self.group, until, data: record.data });
            }
            Meaning::Forget(number) => self.entries.retain(|_, entry| entry.until > number),
        }
    }

    /// The bytes of all records.
    pub fn size(&self) -> u64 {
        self.entries.values().map(|entry| entry.data.len() as u64).sum()
    }

    /// The key, the group and the size of each record, in the order in which they were written last.
    pub fn homes(&self) -> Vec<(Key, u64, usize)> {
        let mut entries: Vec<(&Key, &Entry)> = self.entries.iter().collect();
        entries.sort_unstable_by_key(|(_, entry)| entry.place);
        entries.into_iter().map(|(key, entry)| (*key, entry.group, entry.data.len())).collect()
    }

    /// Moves records that are kept into the present group, and returns them.
    pub fn move_on(&mut self, keys: &[Key]) -> Vec<&[u8]> {
        for key in keys {
            self.count += 1;
            let entry = self.entries.get_mut(key).expect("the record is kept");
            (entry.place, entry.group) = (self.count, self.group);
        }
        keys.iter().map(|key| &self.entries[key].data[..]).collect()
    }

    /// What is kept, in the order in which it was written last.
    pub fn in_order(&self) -> Vec<&[u8]> {
        let mut entries: Vec<&Entry> = self.entries.values().collect();
        entries.sort_unstable_by_key(|entry| entry.place);
        entries.into_iter().map(|entry| &entry.data[..]).collect()
    }
}
