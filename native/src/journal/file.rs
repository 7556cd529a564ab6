//! The file of votes, open for writing: `persistence.log_file.LogFile`, with the groups of `persistence.segments`.

use std::collections::hash_map::RandomState;
use std::fs::{File, OpenOptions};
use std::hash::{BuildHasher, Hasher};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use super::sectors::{encode_group, group_size, Sectors, SECTOR};
use super::segments::Segments;

/// Where the header has its checksum and the file's number. The rest of it comes from Python.
const CHECKSUM: Range<usize> = 8..12;
const NUMBER: Range<usize> = 96..100;

/// After an error its contents are not certain, and it must not be used any more.
pub struct LogFile {
    file: Arc<File>,
    /// Stands in every sector, so that those of an older file do not count.
    pub number: u32,
    pub groups: u64,
    /// All groups up to this one are on disk, or will be before anybody reads the file.
    known: u64,
    size: u64,
    room: u64,
    /// Up to here the file was written, once or more often.
    pub reached: u64,
    pub segments: Segments,
}

/// What was written to a file up to now.
pub struct Unsynced {
    file: Arc<File>,
    groups: u64,
}

impl Unsynced {
    pub fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

impl LogFile {
    /// Makes the file. Whatever was at `path` is gone. The file grows in steps of `room` bytes. If every write is followed by
    /// a sync, the disk takes the bytes from here: to copy them into the system's cache first costs more than the rest.
    pub fn new(path: &Path, header: &[u8], room: u64, is_synced: bool) -> io::Result<Self> {
        if is_synced {
            match Self::open(path, header, room, libc::O_DIRECT) {
                Err(error) if error.raw_os_error() == Some(libc::EINVAL) => (), // not on this disk
                result => return result,
            }
        }
        Self::open(path, header, room, 0)
    }

    fn open(path: &Path, header: &[u8], room: u64, flags: i32) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(true).mode(0o600).custom_flags(flags).open(path)?;
        let number = RandomState::new().build_hasher().finish() as u32; // the system's random numbers are its seed
        let (file, segments) = (Arc::new(file), Segments::new(room));
        let mut log = LogFile { file, number, groups: 0, known: 0, size: 0, room, reached: 0, segments };
        let mut sector = Sectors::zeros(SECTOR);
        sector[..header.len()].copy_from_slice(header);
        sector[NUMBER].copy_from_slice(&number.to_be_bytes());
        sector[CHECKSUM].fill(0);
        let checksum = crc32fast::hash(&sector);
        sector[CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
        log.write_at(0, &sector)?;
        Ok(log)
    }

    /// So many groups will be on disk before anybody reads the file, and say so.
    pub fn promise(&mut self, groups: u64) {
        self.known = groups;
    }

    /// Writes a group. It survives a crash of the machine once it is synced.
    pub fn append(&mut self, data: &[u8]) -> io::Result<()> {
        let group = self.groups + 1;
        let sectors = encode_group(self.number, group, self.known, self.segments.oldest.to_be_bytes(), data);
        let mut left = &sectors[..];
        for place in self.segments.place(left.len() as u64, group, self.known) {
            let (piece, rest) = left.split_at((place.end - place.start) as usize);
            self.write_at(place.start, piece)?;
            left = rest;
        }
        self.groups = group;
        Ok(())
    }

    pub fn sync(&mut self) -> io::Result<()> {
        let unsynced = self.unsynced();
        unsynced.sync()?;
        self.note(&unsynced);
        Ok(())
    }

    /// What has to be synced. Others may write meanwhile.
    pub fn unsynced(&self) -> Unsynced {
        Unsynced { file: self.file.clone(), groups: self.groups }
    }

    /// Notes what was synced, if it was this file.
    pub fn note(&mut self, synced: &Unsynced) {
        if Arc::ptr_eq(&self.file, &synced.file) {
            self.known = self.known.max(synced.groups);
        }
    }

    /// Whether a group of so many bytes fits into the present segment.
    pub fn has_room_for(&self, data: usize) -> bool {
        self.segments.place_in_present(group_size(data) as u64).is_some()
    }

    /// Whether it fits there, and the file need not grow for it. To grow means to wait for the disk.
    pub fn is_ready_for(&self, data: usize) -> bool {
        let place = self.segments.place_in_present(group_size(data) as u64);
        place.is_some_and(|place| place.end + SECTOR as u64 <= self.size)
    }

    fn write_at(&mut self, offset: u64, sectors: &[u8]) -> io::Result<()> {
        let end = offset + sectors.len() as u64;
        let needed = end + SECTOR as u64;
        if needed > self.size {
            // The file grows, for good, before anything is written there: a file without a zero sector was cut off.
            // What these sectors leave of the new room is written with zeros, once in the life of the file. Where room
            // is only reserved, the file system has more to write at many a sync.
            let (begin, size) = (end.max(self.size), needed.div_ceil(self.room) * self.room);
            self.file.write_all_at(&Sectors::zeros((size - begin) as usize), begin)?;
            self.file.sync_data()?;
            self.size = size;
        }
        self.file.write_all_at(sectors, offset)?;
        self.reached = self.reached.max(end);
        Ok(())
    }
}
