//! A replica's votes on disk: `persistence.votes`, and of `runtime.disk.disk_writer` the thread that writes them. A record is
//! the msgpack that `messages.records` defines. Other compiled code uses `Journal`, and Python `VotesWriter`.

mod event;
mod file;
mod kept;
mod python;
mod record;
mod sectors;
mod segments;
mod votes;
mod writer;

pub use kept::Kept;
pub use python::{crc32, VotesWriter};
pub use record::Record;
pub use writer::Journal;
