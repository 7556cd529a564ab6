//! One database while commands run on it: `quorate.redis.engine.database.Database`.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};

use super::commands::{Kind, Stop};
use super::memory::{self, Memory};
use crate::state::leaf::{NewItem, Value};
use crate::state::table::Table;
use crate::state::values::StringEntry;

/// To look at a longer string costs work, which Python counts: `work.LONG_STRING`.
const LONG_STRING: usize = 64 << 10;

/// The agreed time, and what else an operation brings with it.
#[derive(Clone, Copy)]
pub struct Moment {
    /// The agreed time in milliseconds, plus `offset`. None: a query has no time.
    pub milliseconds: Option<u64>,
    pub offset: u64,
    /// The keys that the operation changes get this version.
    pub version: u64,
    pub state_format: u64,
}

pub struct Database<'py> {
    table: PyRefMut<'py, Table>,
    /// The deadlines of the keys that have one, as Python keeps them.
    deadlines: Bound<'py, PyDict>,
    /// The keys that hold large values: `splitting.LargeKeys.values`.
    large: Bound<'py, PyDict>,
    /// The hashes with fields that expire, which only Python may look at: `fields.ExpiringHashes.deadlines`.
    expiring: Bound<'py, PyDict>,
    python: Bound<'py, PyAny>,
    pub moment: Moment,
    /// None: there is no `maxmemory`, and nothing is counted.
    pub memory: Option<Memory<'py>>,
}

impl<'py> Database<'py> {
    pub fn new(
        table: &Bound<'py, Table>,
        deadlines: Bound<'py, PyDict>,
        large: Bound<'py, PyDict>,
        expiring: Bound<'py, PyDict>,
        python: Bound<'py, PyAny>,
        moment: Moment,
    ) -> PyResult<Self> {
        Ok(Database { table: table.try_borrow_mut()?, deadlines, large, expiring, python, moment, memory: None })
    }

    /// The string that a key holds, with its version and deadline. None: there is no such key.
    pub fn string(&mut self, key: &[u8]) -> Result<Option<StringEntry<'_>>, Stop> {
        self.string_for_reply(key)?.map(unless_long).transpose()
    }

    /// The same for a string of any length. It is paid for as part of the reply.
    pub fn string_for_reply(&mut self, key: &[u8]) -> Result<Option<StringEntry<'_>>, Stop> {
        let address = self.table.address_of(key);
        if self.table.find_at(address, key).is_some_and(|item| matches!(item.value(), Value::Object(_))) {
            self.table.write_back(self.python.py(), address, key)?;
        }
        let Some(item) = self.table.find_at(address, key) else { return Ok(None) };
        let Value::Written(written) = item.value() else { return Err(Stop::Unusual) };
        let entry = StringEntry::read(written).ok_or(Stop::Unusual)?;
        self.moment.check(entry.deadline)?;
        Ok(Some(entry))
    }

    /// The deadline of a key, whatever it holds; 0: it has none. None: there is no such key.
    pub fn deadline(&self, key: &[u8]) -> Result<Option<u64>, Stop> {
        let Some(item) = self.table.find(key) else { return Ok(None) };
        let deadline = match item.value() {
            Value::Written(written) => unless_long(StringEntry::read(written).ok_or(Stop::Unusual)?)?.deadline,
            Value::Object(object) => {
                self.check_fields(key)?;
                let py = self.python.py();
                let entry = object.value.bind(py);
                let value = entry.getattr(intern!(py, "value"))?;
                if value.cast::<PyBytes>().is_ok_and(|text| text.as_bytes().len() > LONG_STRING) {
                    return Err(Stop::Unusual);
                }
                entry.getattr(intern!(py, "deadline"))?.extract()?
            }
        };
        self.moment.check(deadline)?;
        Ok(Some(deadline))
    }

    /// Sets the string of a key, and its deadline. 0: it has none.
    pub fn put(&mut self, key: &[u8], value: &[u8], deadline: u64) -> Result<(), Stop> {
        if deadline != 0 {
            let py = self.python.py();
            self.python.call_method1(intern!(py, "note_deadline"), (PyBytes::new(py, key), deadline))?;
        } else {
            self.forget_deadline(key)?;
        }
        self.replace(key, value, deadline)
    }

    /// Sets the string of a key whose deadline is known and stays.
    pub fn replace(&mut self, key: &[u8], value: &[u8], deadline: u64) -> Result<(), Stop> {
        self.release_large(key)?;
        self.resize(key, memory::size_of(key, value))?;
        let entry = StringEntry { value, version: self.moment.version, deadline };
        self.table.set(&NewItem::written(key, value.len(), |into| entry.write(into)));
        Ok(())
    }

    /// The container of this kind that a key holds, to look at. None: there is no such key.
    pub fn container(&self, key: &[u8], kind: &Kind) -> Result<Option<Bound<'py, PyAny>>, Stop> {
        let py = self.python.py();
        let Some(item) = self.table.find(key) else { return Ok(None) };
        let Value::Object(object) = item.value() else { return Err(Stop::Unusual) };
        self.check_fields(key)?;
        let entry = object.value.bind(py);
        self.moment.check(entry.getattr(intern!(py, "deadline"))?.extract()?)?;
        let value = entry.getattr(intern!(py, "value"))?;
        if value.get_type().is(&kind.whole) || value.get_type().is(&kind.large) {
            Ok(Some(value))
        } else {
            Err(Stop::Unusual)
        }
    }

    /// The container of a key, to be changed in place. If there is no such key, it gets a new one in an `entry`.
    pub fn change(&mut self, key: &[u8], kind: &Kind, entry: &Bound<'py, PyAny>) -> Result<Bound<'py, PyAny>, Stop> {
        let py = self.python.py();
        let Some(present) = self.container(key, kind)? else {
            let value = kind.whole.bind(py).call0()?;
            self.forget_deadline(key)?;
            self.table.set_object(key, entry.call1((&value, self.moment.version))?.unbind());
            return Ok(value);
        };
        if self.moment.state_format >= 3 && present.get_type().is(&kind.whole) && present.len()? > kind.most_whole {
            return Err(Stop::Unusual);
        }
        let entry = self.table.own(py, key)?.ok_or(Stop::Unusual)?.into_bound(py);
        entry.setattr(intern!(py, "version"), self.moment.version)?;
        Ok(entry.getattr(intern!(py, "value"))?)
    }

    /// Removes a key that exists.
    pub fn delete(&mut self, key: &[u8]) -> Result<(), Stop> {
        self.forget_deadline(key)?;
        self.release_large(key)?;
        self.resize(key, 0)?;
        self.table.remove(key);
        if self.moment.state_format >= 2 {
            let py = self.python.py();
            self.python.call_method1(intern!(py, "note_removal"), (PyBytes::new(py, key),))?;
        }
        Ok(())
    }

    /// What a key counts towards `maxmemory`. None: only Python can tell.
    pub fn size_of(&self, key: &[u8]) -> Option<i64> {
        let Some(item) = self.table.find(key) else { return Some(0) };
        let Value::Written(written) = item.value() else { return None };
        Some(memory::size_of(key, StringEntry::read(written)?.value))
    }

    /// Counts a change of a key that is about to happen.
    fn resize(&mut self, key: &[u8], size: i64) -> PyResult<()> {
        if self.memory.is_none() {
            return Ok(());
        }
        let growth = size - self.size_of(key).expect("the keys were checked before the command");
        self.memory.as_mut().map_or(Ok(()), |memory| memory.add(&self.python, growth))
    }

    /// Stops if the key holds a hash with fields that expire.
    fn check_fields(&self, key: &[u8]) -> Result<(), Stop> {
        if !self.expiring.is_empty() && self.expiring.contains(PyBytes::new(self.python.py(), key))? {
            return Err(Stop::Unusual);
        }
        Ok(())
    }

    /// If the key holds a large value, that loses its pages.
    fn release_large(&mut self, key: &[u8]) -> Result<(), Stop> {
        if !self.large.is_empty() {
            let py = self.python.py();
            let name = PyBytes::new(py, key);
            if self.large.contains(&name)? {
                self.python.getattr(intern!(py, "large"))?.call_method1(intern!(py, "release"), (name,))?;
            }
        }
        Ok(())
    }

    fn forget_deadline(&mut self, key: &[u8]) -> Result<(), Stop> {
        if !self.deadlines.is_empty() {
            let name = PyBytes::new(self.python.py(), key);
            if self.deadlines.contains(&name)? {
                self.deadlines.del_item(name)?;
            }
        }
        Ok(())
    }
}

fn unless_long(entry: StringEntry<'_>) -> Result<StringEntry<'_>, Stop> {
    if entry.value.len() > LONG_STRING {
        Err(Stop::Unusual)
    } else {
        Ok(entry)
    }
}

impl Moment {
    /// Stops if the key has expired, or if a query finds that the answer depends on the time.
    fn check(&self, deadline: u64) -> Result<(), Stop> {
        let is_there = deadline == 0 || self.milliseconds.is_some_and(|now| now <= deadline);
        if is_there {
            Ok(())
        } else {
            Err(Stop::Unusual)
        }
    }
}
