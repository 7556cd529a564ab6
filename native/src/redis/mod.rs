//! The Redis commands that are used most, on the tables of `quorate.redis.engine`.
//!
//! A command is executed here only if it succeeds and nothing is unusual about it. Before whatever else this part stops,
//! and Python goes on from there. So all errors, expired keys and limits are Python's alone, and both give the same.

mod clock;
mod commands;
mod database;
mod memory;
mod parsing;
mod service;

pub use clock::Clock;
pub use service::HotCommands;
