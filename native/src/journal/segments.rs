//! Where the groups of a file go, and which of its segments are free. `persistence.segments` has the rules and their reasons.

use std::collections::VecDeque;
use std::ops::Range;

use super::sectors::SECTOR;

/// So many segments of garbage are never worth copying a record.
const SPARE_SEGMENTS: usize = 4;
/// A file of so many segments is never too large.
const SEGMENTS_KEPT: usize = 16;
/// A larger one is, if less than a quarter of it was in use at so many checkpoints in a row.
const OVERSIZED_CHECKPOINTS: u32 = 16;

/// From the first offset to the second, no sector is of a group before the third number.
pub type Stretch = (u64, u64, u64);

struct Segment {
    begin: u64,
    used: u64,
    first_group: u64,
    last_group: u64,
    /// The first group that does not need it.
    freed_by: Option<u64>,
}

pub struct Segments {
    segment_bytes: u64,
    /// In the order in which they were begun.
    ring: VecDeque<Segment>,
    /// The oldest group that is needed.
    pub oldest: u64,
    /// At so many checkpoints in a row.
    oversized_at: u32,
}

impl Segments {
    pub fn new(segment_bytes: u64) -> Self {
        Segments { segment_bytes, ring: VecDeque::new(), oldest: 1, oversized_at: 0 }
    }

    /// Takes room for a group, while all up to `known` are on disk. Pieces that are neighbours are one piece.
    pub fn place(&mut self, mut size: u64, group: u64, known: u64) -> Vec<Range<u64>> {
        let mut pieces: Vec<Range<u64>> = Vec::new();
        while size > 0 {
            let Some(present) = self.ring.back_mut().filter(|present| present.used < self.segment_bytes) else {
                let begin = self.take_segment(known);
                self.ring.push_back(Segment { begin, used: 0, first_group: group, last_group: group, freed_by: None });
                continue;
            };
            let (begin, taken) = (present.begin + present.used, size.min(self.segment_bytes - present.used));
            present.used += taken;
            present.last_group = group;
            size -= taken;
            match pieces.last_mut() {
                Some(last) if last.end == begin => last.end += taken,
                _ => pieces.push(begin..begin + taken),
            }
        }
        pieces
    }

    /// Where so many bytes would go, if they fit into the present segment.
    pub fn place_in_present(&self, size: u64) -> Option<Range<u64>> {
        let present = self.ring.back().filter(|present| present.used + size <= self.segment_bytes)?;
        Some(present.begin + present.used..present.begin + present.used + size)
    }

    /// The first group of the newest segments: as many as hold `size` bytes, and the spare ones.
    pub fn horizon(&self, size: u64) -> u64 {
        let count = (size / self.segment_bytes) as usize + SPARE_SEGMENTS;
        self.ring.iter().nth_back(count - 1).map_or(0, |segment| segment.first_group)
    }

    /// From `group` on, which is the next one, none before `oldest` is needed. It may begin in the present segment.
    pub fn release(&mut self, oldest: u64, group: u64) {
        self.oldest = oldest;
        for segment in self.ring.iter_mut().rev().skip(1).filter(|segment| segment.last_group < oldest) {
            segment.freed_by.get_or_insert(group);
        }
    }

    /// A checkpoint is about to free segments, so now the most are in use.
    pub fn note_checkpoint(&mut self) {
        let is_large = self.ring.len() > SEGMENTS_KEPT.max(4 * self.in_use().count());
        self.oversized_at = if is_large { self.oversized_at + 1 } else { 0 };
    }

    /// Whether the load that made the file large has passed, and a new file should give its room back.
    pub fn is_oversized(&self) -> bool {
        self.oversized_at >= OVERSIZED_CHECKPOINTS
    }

    /// What is written and in use. It stays true whatever is written later.
    pub fn stretches(&self) -> Vec<Stretch> {
        self.in_use().map(|segment| (segment.begin, segment.begin + segment.used, segment.first_group)).collect()
    }

    fn in_use(&self) -> impl Iterator<Item = &Segment> {
        self.ring.iter().filter(|segment| segment.freed_by.is_none())
    }

    fn take_segment(&mut self, known: u64) -> u64 {
        match self.ring.front() {
            Some(&Segment { begin, freed_by: Some(group), .. }) if group <= known => {
                self.ring.pop_front();
                begin
            }
            _ => SECTOR as u64 + self.ring.len() as u64 * self.segment_bytes,
        }
    }
}
