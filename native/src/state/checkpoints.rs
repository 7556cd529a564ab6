//! What a table keeps of its checkpoints.

use std::collections::hash_map::IntoIter;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use super::changes::{Before, Changes};
use super::shape::Digest;
use super::tree::Node;

/// The nodes of the tree that were replaced since a checkpoint, as they were there: each by its level and number. What is
/// not in it has not changed.
#[derive(Default)]
pub struct Replaced(HashMap<(u32, u32), Option<Node>, BuildHasherDefault<PlaceHasher>>);

impl Replaced {
    /// Keeps what is at a place, unless something older is kept already.
    pub fn keep(&mut self, place: (u32, u32), present: &Option<Node>) {
        self.0.entry(place).or_insert_with(|| present.clone());
    }

    /// What was at a place. None: it has not changed.
    pub fn get(&self, place: (u32, u32)) -> Option<&Option<Node>> {
        self.0.get(&place)
    }

    /// Takes over what a later checkpoint has kept. What is kept already is older, and stays.
    fn append(&mut self, later: Self) {
        for (place, kept) in later.0 {
            self.0.entry(place).or_insert(kept);
        }
    }
}

/// Spreads the numbers of leaves and nodes. Clients cannot choose them, as they come from a cryptographic hash.
#[derive(Default)]
pub struct PlaceHasher(u64);

impl Hasher for PlaceHasher {
    fn write(&mut self, _: &[u8]) {
        unreachable!("places are numbers of 32 bits");
    }

    fn write_u32(&mut self, number: u32) {
        self.0 = (self.0.rotate_left(32) ^ u64::from(number)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// A held checkpoint: what changed from it to the next one.
pub struct Checkpoint {
    pub sequence_number: u64,
    /// None: it is not hashed yet.
    pub digest: Option<Digest>,
    pub leaves: Changes,
    pub nodes: Replaced,
}

/// The checkpoints that are held, the oldest first.
pub struct Checkpoints {
    held: Vec<Checkpoint>,
    dropped: Vec<Dropped>,
}

/// What a released checkpoint held, while it is being freed: so much takes some time.
struct Dropped {
    leaves: IntoIter<u32, Before>,
    nodes: IntoIter<(u32, u32), Option<Node>>,
}

impl Checkpoints {
    pub fn new() -> Self {
        Checkpoints { held: Vec::new(), dropped: Vec::new() }
    }

    /// Holds a new checkpoint. `leaves` changed since the last one.
    pub fn push(&mut self, sequence_number: u64, leaves: Changes) {
        self.free_all_but_the_last();
        if let Some(last) = self.held.last_mut() {
            last.leaves = leaves;
        }
        let (leaves, nodes) = (Changes::default(), Replaced::default());
        self.held.push(Checkpoint { sequence_number, digest: None, leaves, nodes });
    }

    pub fn newest(&self) -> Option<&Checkpoint> {
        self.held.last()
    }

    pub fn newest_mut(&mut self) -> Option<&mut Checkpoint> {
        self.held.last_mut()
    }

    /// What the checkpoint before the newest one keeps of the tree.
    pub fn nodes_before(&mut self) -> Option<&mut Replaced> {
        let before = self.held.len().checked_sub(2)?;
        Some(&mut self.held[before].nodes)
    }

    /// What changed in a leaf between the two newest checkpoints. None if only one is held.
    pub fn last_changes(&self, leaf: u32) -> Option<&Before> {
        self.held[self.held.len().checked_sub(2)?].leaves.get(leaf)
    }

    /// The checkpoint with this number and all later ones. None: it is not held.
    pub fn since(&self, sequence_number: u64) -> Option<&[Checkpoint]> {
        let position = self.held.iter().position(|held| held.sequence_number == sequence_number)?;
        Some(&self.held[position..])
    }

    /// Forgets all checkpoints but the newest, and those that are to be kept.
    pub fn release(&mut self, is_kept: impl Fn(u64) -> bool) {
        let newest = self.held.len().saturating_sub(1);
        let mut kept: Vec<Checkpoint> = Vec::new();
        for (position, held) in std::mem::take(&mut self.held).into_iter().enumerate() {
            if position == newest || is_kept(held.sequence_number) {
                kept.push(held);
            } else if let Some(before) = kept.last_mut() {
                before.leaves.append(held.leaves);
                before.nodes.append(held.nodes);
            } else {
                self.dropped.push(Dropped { leaves: held.leaves.into_iter(), nodes: held.nodes.0.into_iter() });
            }
        }
        self.held = kept;
    }

    pub fn clear(&mut self) {
        self.held.clear();
    }

    /// Frees so many items of released checkpoints, or a few more. Returns how many there were too few.
    pub fn free_some(&mut self, effort: i64) -> i64 {
        let mut left = effort;
        while left > 0 {
            let Some(dropped) = self.dropped.last_mut() else { break };
            match (dropped.leaves.next(), dropped.nodes.next()) {
                (None, None) => drop(self.dropped.pop()),
                (Some((_, leaf)), _) => left -= leaf.len() as i64,
                _ => left -= 1,
            }
        }
        left
    }

    fn free_all_but_the_last(&mut self) {
        let last = self.dropped.pop();
        self.dropped.clear();
        self.dropped.extend(last);
    }
}
