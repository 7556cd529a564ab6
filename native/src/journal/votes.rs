//! A replica's votes, in memory and in one file: `persistence.votes.FileJournal` and `persistence.placed_records`.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::file::{LogFile, Unsynced};
use super::kept::Kept;
use super::record::{Key, Meaning, Record};
use super::segments::Stretch;
use crate::wire::Writer;

/// A new file begins with groups of about this size.
const GROUP_BYTES: usize = 1 << 20;

/// The head of an array has so many bytes at most.
const ARRAY_BYTES: usize = 5;

/// When a sync has taken so long, the next one is left to the thread, however quick the disk was before.
const STALL: Duration = Duration::from_millis(50);

/// The number of a file, up to where it was written, and what of it is in use.
pub type Extent = (u32, u64, Vec<Stretch>);

/// Where the file is, and how it looks.
pub struct Location {
    pub path: PathBuf,
    /// The new file, until it takes the place of the old one.
    pub new: PathBuf,
    /// How a file begins, without its own number.
    pub header: Vec<u8>,
    /// The size of a segment, and of the steps in which the file grows.
    pub room: u64,
}

/// How the journal deals with the disk.
#[derive(Clone, Copy)]
pub struct Manner {
    /// Whether a commit is finished only when it is on disk. Otherwise it is when the system has it.
    pub is_synced: bool,
    /// A disk that syncs within this time is waited for at once.
    pub quick_sync: Duration,
    /// So long after a refusal the disk is asked again.
    pub retry: Duration,
}

/// After an error nobody knows what of the file is on disk, and asking the system again may give a wrong answer. So
/// `rewrite` writes everything into a new file, with what failed, and that takes the place of the old one.
pub struct Votes {
    location: Location,
    manner: Manner,
    kept: Kept,
    file: Option<LogFile>,
    /// How long the quickest sync of late has taken. Others may have waited for a processor.
    quickest_sync: Duration,
}

impl Votes {
    pub fn new(location: Location, manner: Manner, records: Vec<Record>) -> Self {
        let mut kept = Kept::default();
        records.into_iter().for_each(|record| kept.apply(record));
        Votes { location, manner, kept, file: None, quickest_sync: Duration::ZERO }
    }

    /// Applies and writes the records, and waits for the disk if that is wanted. After an error they are applied, but only
    /// `rewrite` brings them to the disk.
    pub fn commit(&mut self, records: Vec<Record>) -> io::Result<()> {
        let Some(file) = self.file.as_mut().filter(|file| !file.segments.is_oversized()) else {
            records.into_iter().for_each(|record| self.kept.apply(record));
            return self.rewrite();
        };
        let data = next_group(&mut self.kept, file, records, self.location.room);
        let mut result = file.append(&data);
        if self.manner.is_synced {
            let began = Instant::now();
            result = result.and_then(|()| file.sync());
            let took = began.elapsed();
            // Each slower one pushes the time up a little, so that a quick one does not count for long.
            let raised = self.quickest_sync * 9 / 8 + Duration::from_micros(1);
            self.quickest_sync = if took < STALL { took.min(raised) } else { took };
        }
        result.inspect_err(|_| self.file = None)
    }

    /// Whether `commit` takes so little time that it is not worth while to let a thread do it.
    pub fn is_quick(&self, records: &[Record]) -> bool {
        let bytes = ARRAY_BYTES + records.iter().map(|record| record.data.len()).sum::<usize>();
        let has_room = self.file.as_ref().is_some_and(|file| !file.segments.is_oversized() && file.is_ready_for(bytes));
        has_room && (!self.manner.is_synced || self.quickest_sync < self.manner.quick_sync)
    }

    pub fn unsynced(&self) -> Option<Unsynced> {
        self.file.as_ref().map(LogFile::unsynced)
    }

    pub fn note(&mut self, synced: &Unsynced) {
        if let Some(file) = &mut self.file {
            file.note(synced);
        }
    }

    /// Writes everything into a new file. It is on disk before it takes the place of the old one.
    pub fn rewrite(&mut self) -> io::Result<()> {
        self.file = None;
        let file = self.write_new().inspect_err(|_| {
            let _ = fs::remove_file(&self.location.new); // if that fails too, the next attempt writes over it
        })?;
        self.file = Some(file);
        Ok(())
    }

    pub fn extent(&self) -> Option<Extent> {
        self.file.as_ref().map(|file| (file.number, file.reached, file.segments.stretches()))
    }

    pub fn records(&self) -> Vec<&[u8]> {
        self.kept.in_order()
    }

    fn write_new(&mut self) -> io::Result<LogFile> {
        let mut file =
            LogFile::new(&self.location.new, &self.location.header, self.location.room, self.manner.is_synced)?;
        let portions = portions(&self.kept);
        file.promise(portions.len() as u64);
        for portion in portions {
            self.kept.group = file.groups + 1;
            file.append(&encode(self.kept.move_on(&portion).into_iter()))?;
        }
        file.sync()?;
        fs::rename(&self.location.new, &self.location.path)?;
        File::open(self.location.path.parent().unwrap_or(Path::new(".")))?.sync_all()?;
        Ok(file)
    }
}

/// Applies the records, and returns the group that has them. If it begins a segment, it takes old records along.
fn next_group(kept: &mut Kept, file: &mut LogFile, records: Vec<Record>, segment_bytes: u64) -> Vec<u8> {
    if records.iter().any(|record| matches!(record.meaning, Meaning::Forget(_))) {
        file.segments.note_checkpoint();
    }
    let (count, size) = (records.len(), records.iter().map(|record| record.data.len()).sum::<usize>());
    let data = encode(records.iter().map(|record| &record.data[..]));
    kept.group = file.groups + 1;
    records.into_iter().for_each(|record| kept.apply(record));
    if file.has_room_for(ARRAY_BYTES + size) {
        return data;
    }
    let moved = take_along(kept, file, segment_bytes as usize + size);
    if moved.is_empty() {
        return data;
    }
    let mut group = Writer::default();
    group.array(count + moved.len());
    group.data.extend_from_slice(&data[data.len() - size..]);
    moved.into_iter().for_each(|record| group.data.extend_from_slice(record));
    group.data
}

/// Moves the records that lie far back into the next group, and releases what is not needed then.
fn take_along<'a>(kept: &'a mut Kept, file: &mut LogFile, mut room: usize) -> Vec<&'a [u8]> {
    let horizon = file.segments.horizon(2 * kept.size());
    let (mut moved, mut oldest) = (Vec::new(), kept.group);
    for (key, group, size) in kept.homes() {
        if group >= horizon || room == 0 {
            oldest = group;
            break;
        }
        moved.push(key);
        room = room.saturating_sub(size);
    }
    file.segments.release(oldest, kept.group);
    kept.move_on(&moved)
}

/// The records in one portion or more, so that they are not all encoded at once.
fn portions(kept: &Kept) -> Vec<Vec<Key>> {
    let (mut portions, mut portion, mut bytes) = (Vec::new(), Vec::new(), 0);
    for (key, _, size) in kept.homes() {
        if bytes >= GROUP_BYTES {
            portions.push(std::mem::take(&mut portion));
            bytes = 0;
        }
        portion.push(key);
        bytes += size;
    }
    portions.push(portion);
    portions
}

/// A group of records: an array of them.
fn encode<'a>(records: impl ExactSizeIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut group = Writer::default();
    group.array(records.len());
    records.for_each(|record| group.data.extend_from_slice(record));
    group.data
}
