//! Groups of bytes in checksummed sectors. `persistence.sectors` says how they are read, and why they look so.

use std::ops::{Deref, DerefMut};

pub const SECTOR: usize = 512;
const CHECKSUM: usize = 4;
/// Before the data of a group stands its length.
const LENGTH: usize = 4;
/// The data begin with a head: `persistence.segments._OLDEST_BYTES`.
const HEAD: usize = 8;
/// Checksum, file, group, known group, place, and how many sectors of the group follow.
const HEADER: usize = 32;

/// Sectors that begin in memory at a multiple of their size, so that a disk can take them from there.
pub struct Sectors {
    /// It does not grow, so it stays where it is.
    memory: Vec<u8>,
    begin: usize,
    size: usize,
}

impl Sectors {
    /// Sectors full of zeros, with so many bytes in all.
    pub fn zeros(size: usize) -> Self {
        let memory = vec![0; size + SECTOR];
        let begin = memory.as_ptr().align_offset(SECTOR);
        Sectors { memory, begin, size }
    }
}

impl Deref for Sectors {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[self.begin..][..self.size]
    }
}

impl DerefMut for Sectors {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.begin..][..self.size]
    }
}

/// How many bytes the sectors of a group have, with so much data behind its head.
pub fn group_size(data: usize) -> usize {
    (LENGTH + HEAD + data).div_ceil(SECTOR - HEADER) * SECTOR
}

/// The sectors of a group that has `head` and then `data`. They say that all groups up to `known` are on disk.
pub fn encode_group(file: u32, group: u64, known: u64, head: [u8; HEAD], data: &[u8]) -> Sectors {
    let length = u32::try_from(HEAD + data.len()).expect("a group is smaller than 4 GiB");
    let mut sectors = Sectors::zeros(group_size(data.len()));
    let last = sectors.len() / SECTOR - 1;
    let mut left = data;
    for (place, sector) in sectors.chunks_exact_mut(SECTOR).enumerate() {
        sector[4..8].copy_from_slice(&file.to_be_bytes());
        sector[8..16].copy_from_slice(&group.to_be_bytes());
        sector[16..24].copy_from_slice(&known.to_be_bytes());
        sector[24..28].copy_from_slice(&(place as u32).to_be_bytes());
        sector[28..HEADER].copy_from_slice(&((last - place) as u32).to_be_bytes());
        let mut room = &mut sector[HEADER..];
        if place == 0 {
            room[..LENGTH].copy_from_slice(&length.to_be_bytes());
            room[LENGTH..][..HEAD].copy_from_slice(&head);
            room = &mut room[LENGTH + HEAD..];
        }
        let (piece, rest) = left.split_at(left.len().min(room.len()));
        room[..piece.len()].copy_from_slice(piece);
        left = rest;
        let checksum = crc32fast::hash(&sector[CHECKSUM..]);
        sector[..CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
    }
    sectors
}
