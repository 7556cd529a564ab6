//! The table of a service: `quorate.state.Table`, with the same digests, leaves and order of keys.
//!
//! A leaf holds the few keys whose hashes begin alike, in one piece of memory. It is the unit of looking up and of hashing.
//! There is one copy of it. What a key had at a checkpoint is kept when the key changes, as in Python.

pub mod changes;
pub mod checkpoints;
pub mod leaf;
pub mod msgpack;
pub mod replay;
pub mod sha256;
#[cfg(target_arch = "x86_64")]
mod sha256_avx2;
pub mod shape;
pub mod sparse;
pub mod table;
pub mod tracker;
pub mod tree;
pub mod unhashed;
pub mod values;
