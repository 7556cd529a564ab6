//! What the journal has to know of a record. It finds that in the record's msgpack, which `messages.records` defines.

use crate::wire::{Digest, Reader, DIGEST_BYTES};

const PRE_PREPARED: u64 = 1;
const PREPARED: u64 = 2;
const DECIDED: u64 = 3;
const BATCH: u64 = 4;
const VIEW: u64 = 5;
const CHECKPOINT: u64 = 6;
const STABLE: u64 = 7;
const FORGET: u64 = 8;
const KEY: u64 = 9;
const RECOVERY: u64 = 10;
const PROPOSING: u64 = 11;

const FIELDS_MAX: usize = 8;
const NO_DIGEST: Digest = [0; DIGEST_BYTES];
/// No `Forget` has such a number.
const NEVER: u64 = u64::MAX;

/// A record replaces the older one with the same key: the same kind, and what else its `key` method names.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Key {
    tag: u64,
    number: u64,
    digest: Digest,
}

pub enum Meaning {
    /// It is kept, until a `Forget` with this number or a higher one.
    Keep { key: Key, until: u64 },
    /// It removes others.
    Forget(u64),
}

/// A record as it stands in the file, and what it means.
pub struct Record {
    pub data: Vec<u8>,
    pub meaning: Meaning,
    /// The stable checkpoint that it names; 0: none.
    pub stable: u64,
    /// Whether it names a state, which has to be on disk before it.
    pub names_a_state: bool,
}

impl Record {
    /// None if this is no record.
    pub fn read(data: Vec<u8>) -> Option<Self> {
        let mut reader = Reader::new(&data);
        reader.array(FIELDS_MAX)?;
        let tag = reader.natural()?;
        let mut stable = 0;
        let meaning = match tag {
            PRE_PREPARED => {
                let (number, digest) = (reader.natural()?, *reader.digest()?);
                Meaning::Keep { key: Key { tag, number, digest }, until: number }
            }
            PREPARED | DECIDED => {
                let number = reader.natural()?;
                Meaning::Keep { key: Key { tag, number, digest: NO_DIGEST }, until: number }
            }
            BATCH => {
                let (until, digest) = (reader.natural()?, *reader.digest()?);
                Meaning::Keep { key: Key { tag, number: 0, digest }, until }
            }
            CHECKPOINT => {
                let number = reader.natural()?;
                Meaning::Keep { key: Key { tag, number, digest: NO_DIGEST }, until: number + 1 }
            }
            VIEW => {
                reader.natural()?;
                let number = u64::from(reader.flag()?);
                Meaning::Keep { key: Key { tag, number, digest: NO_DIGEST }, until: NEVER }
            }
            STABLE | KEY | RECOVERY | PROPOSING => {
                stable = if tag == STABLE { reader.natural()? } else { 0 };
                Meaning::Keep { key: Key { tag, number: 0, digest: NO_DIGEST }, until: NEVER }
            }
            FORGET => Meaning::Forget(reader.natural()?),
            _ => return None,
        };
        Some(Record { data, meaning, stable, names_a_state: tag == CHECKPOINT || tag == STABLE })
    }
}
