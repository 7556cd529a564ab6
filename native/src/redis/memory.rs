//! `quorate.redis.engine.memory.Memory`, for strings. Containers and eviction are left to Python.

use pyo3::prelude::*;
use pyo3::types::PyList;

use crate::python::{get, Object};

/// What a key takes besides its bytes: `memory._KEY`.
const KEY: usize = 350;

/// `memory.size_of` a string.
pub fn size_of(key: &[u8], value: &[u8]) -> i64 {
    (KEY + key.len() + value.len()) as i64
}

/// The sums of sizes during one operation.
pub struct Memory<'py> {
    /// Python's list, by table. It is settled between operations.
    sizes: Bound<'py, PyList>,
    room: i64,
}

impl<'py> Memory<'py> {
    /// None: the settings need more than sizes, so Python has to watch each change.
    pub fn of(keyspace: &Object<'py>) -> PyResult<Option<Self>> {
        let memory = get!(keyspace, memory);
        if get!(keyspace, events).is_truthy()?
            || !get!(memory, frequencies).is_none()
            || !get!(memory, cursor).is_none()
            || !get!(memory, counts_all).is_truthy()?
        {
            return Ok(None);
        }
        let Ok(mut room) = get!(memory, limit).extract::<i64>() else { return Ok(None) };
        let sizes = get!(memory, _sizes).cast_into::<PyList>()?;
        for size in sizes.iter() {
            room = room.saturating_sub(size.extract()?);
        }
        Ok(Some(Memory { sizes, room }))
    }

    pub fn is_exceeded(&self) -> bool {
        self.room < 0
    }

    pub fn add(&mut self, database: &Object<'py>, growth: i64) -> PyResult<()> {
        let table = get!(database, number).extract()?;
        self.room = self.room.saturating_sub(growth);
        self.sizes.set_item(table, self.sizes.get_item(table)?.extract::<i64>()? + growth)
    }
}
