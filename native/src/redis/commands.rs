//! What the hot commands do. Each is as its handler in `quorate.redis.engine`, for the usual case.

use std::io::Write;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyList};

use super::database::Database;
use super::parsing::{decimal, integer};

/// Why a command is not executed here. It has changed nothing.
pub enum Stop {
    /// Python has to execute it, and whatever comes behind it.
    Unusual,
    Failed(PyErr),
}

impl From<PyErr> for Stop {
    fn from(error: PyErr) -> Self {
        Stop::Failed(error)
    }
}

const OK: &[u8] = b"+OK\r\n";

/// What a key holds, if that is no string.
pub struct Classes {
    entry: Py<PyAny>,
    hash: Kind,
    list: Kind,
    set: Kind,
    sorted_set: Kind,
    stream: Kind,
    /// `splitting.has_outgrown`. A stream counts more than its entries.
    has_outgrown: Py<PyAny>,
}

/// The classes of one kind of container: `quorate.redis.engine.splitting`.
pub struct Kind {
    pub whole: Py<PyAny>,
    pub large: Py<PyAny>,
    /// With more elements, Python splits it before it changes.
    pub most_whole: usize,
}

impl Kind {
    fn new(whole: Bound<'_, PyAny>) -> PyResult<Self> {
        let splitting = whole.py().import("quorate.redis.engine.splitting")?;
        Ok(Kind {
            large: splitting.getattr("LARGE")?.get_item(&whole)?.unbind(),
            most_whole: splitting.getattr("MOST_WHOLE")?.get_item(&whole)?.extract()?,
            whole: whole.unbind(),
        })
    }
}

impl Classes {
    pub fn new(py: Python<'_>) -> PyResult<Self> {
        let values = py.import("quorate.redis.engine.values")?;
        Ok(Classes {
            entry: values.getattr("Entry")?.unbind(),
            hash: Kind::new(py.get_type::<PyDict>().into_any())?,
            list: Kind::new(py.import("collections")?.getattr("deque")?)?,
            set: Kind::new(values.getattr("MemberSet")?)?,
            sorted_set: Kind::new(values.getattr("SortedSet")?)?,
            stream: Kind::new(values.getattr("Stream")?)?,
            has_outgrown: py.import("quorate.redis.engine.splitting")?.getattr("has_outgrown")?.unbind(),
        })
    }
}

/// The commands of one operation while they run.
pub struct Run<'run, 'py> {
    pub py: Python<'py>,
    pub database: Database<'py>,
    pub classes: &'run Classes,
    pub replies: Vec<u8>,
    pub largest_reply: usize,
    pub null: &'static [u8],
}

impl<'py> Run<'_, 'py> {
    /// Executes a command that only reads.
    pub fn read(&mut self, arguments: &[&[u8]]) -> Result<(), Stop> {
        match (name(arguments[0]).as_slice(), &arguments[1..]) {
            (b"get", [key]) => self.get(key),
            (b"mget", keys @ [_, ..]) => {
                write!(self.replies, "*{}\r\n", keys.len()).expect("memory can be written to");
                keys.iter().try_for_each(|key| self.get(key))
            }
            (b"exists" | b"touch", keys @ [_, ..]) => {
                let mut count = 0;
                for key in keys {
                    count += i64::from(self.database.deadline(key)?.is_some());
                }
                self.integer(count)
            }
            (b"strlen", [key]) => {
                let length = self.database.string(key)?.map_or(0, |entry| entry.value.len());
                self.integer(length as i64)
            }
            (b"hget", [key, field]) => {
                let fields = self.database.container(key, &self.classes.hash)?;
                let value = fields.map(|fields| fields.call_method1(intern!(self.py, "get"), (self.bytes(field),)));
                self.bulk(value.transpose()?.filter(|value| !value.is_none()))
            }
            _ => Err(Stop::Unusual),
        }
    }

    /// Executes a command that changes something. It stops before the first change, or not at all.
    pub fn write(&mut self, arguments: &[&[u8]]) -> Result<(), Stop> {
        match (name(arguments[0]).as_slice(), &arguments[1..]) {
            (b"set", [key, value]) => {
                self.database.put(key, value, 0)?;
                self.reply(OK)
            }
            (b"set", [key, value, options @ ..]) => self.set(key, value, options),
            (b"setex", [key, seconds, value]) => self.set_with_deadline(key, value, seconds, 1000),
            (b"psetex", [key, milliseconds, value]) => self.set_with_deadline(key, value, milliseconds, 1),
            (b"setnx", [key, value]) => {
                let is_new = self.database.deadline(key)?.is_none();
                if is_new {
                    self.database.put(key, value, 0)?;
                }
                self.integer(i64::from(is_new))
            }
            (b"mset", pairs @ [_, _, ..]) if pairs.len() % 2 == 0 => {
                pairs.chunks(2).try_for_each(|pair| self.database.put(pair[0], pair[1], 0))?;
                self.reply(OK)
            }
            (b"incr", [key]) => self.add(key, 1),
            (b"decr", [key]) => self.add(key, -1),
            (b"incrby", [key, amount]) => self.add(key, integer(amount).ok_or(Stop::Unusual)?),
            (b"decrby", [key, amount]) => {
                self.add(key, integer(amount).and_then(i64::checked_neg).ok_or(Stop::Unusual)?)
            }
            (b"del" | b"unlink", keys @ [_, ..]) => self.delete(keys),
            (b"hset", [key, pairs @ ..]) if !pairs.is_empty() && pairs.len() % 2 == 0 => {
                let fields = self.change(key, &self.classes.hash)?;
                let before = fields.len()?;
                for pair in pairs.chunks(2) {
                    fields.set_item(self.bytes(pair[0]), self.bytes(pair[1]))?;
                }
                self.integer((fields.len()? - before) as i64)
            }
            (b"lpush", [key, values @ ..]) if !values.is_empty() => self.push(key, values, "appendleft"),
            (b"rpush", [key, values @ ..]) if !values.is_empty() => self.push(key, values, "append"),
            (b"lpop", [key]) => self.pop(key, 0, "popleft"),
            (b"rpop", [key]) => self.pop(key, -1, "pop"),
            (b"sadd", [key, members @ ..]) if !members.is_empty() => self.add_members(key, members),
            (b"zadd", [key, score, member]) => self.add_scored(key, score, member),
            (b"xadd", [key, b"*", fields @ ..]) if !fields.is_empty() && fields.len() % 2 == 0 => {
                self.add_entry(key, fields)
            }
            (b"expire", [key, seconds]) => self.expire(key, seconds, 1000),
            (b"pexpire", [key, milliseconds]) => self.expire(key, milliseconds, 1),
            _ => Err(Stop::Unusual),
        }
    }

    fn reply(&mut self, reply: &[u8]) -> Result<(), Stop> {
        self.replies.extend_from_slice(reply);
        Ok(())
    }

    fn integer(&mut self, value: i64) -> Result<(), Stop> {
        write!(self.replies, ":{value}\r\n").expect("memory can be written to");
        Ok(())
    }

    fn get(&mut self, key: &[u8]) -> Result<(), Stop> {
        match self.database.string_for_reply(key)? {
            None => self.replies.extend_from_slice(self.null),
            // Before the value is copied: MGET may name it a hundred thousand times.
            Some(entry) if self.replies.len() + entry.value.len() > self.largest_reply => return Err(Stop::Unusual),
            Some(entry) => {
                write!(self.replies, "${}\r\n", entry.value.len()).expect("memory can be written to");
                self.replies.extend_from_slice(entry.value);
                self.replies.extend_from_slice(b"\r\n");
            }
        }
        Ok(())
    }

    fn bytes(&self, value: &[u8]) -> Bound<'py, PyBytes> {
        PyBytes::new(self.py, value)
    }

    fn bulk(&mut self, value: Option<Bound<'py, PyAny>>) -> Result<(), Stop> {
        let Some(value) = value else { return self.reply(self.null) };
        let value = value.cast::<PyBytes>().map_err(PyErr::from)?.as_bytes();
        write!(self.replies, "${}\r\n", value.len()).expect("memory can be written to");
        self.replies.extend_from_slice(value);
        self.reply(b"\r\n")
    }

    /// The container of a key, to be changed in place.
    fn change(&mut self, key: &[u8], kind: &Kind) -> Result<Bound<'py, PyAny>, Stop> {
        self.database.change(key, kind, self.classes.entry.bind(self.py))
    }

    fn push(&mut self, key: &[u8], values: &[&[u8]], method: &str) -> Result<(), Stop> {
        let list = self.change(key, &self.classes.list)?;
        for value in values {
            list.call_method1(method, (self.bytes(value),))?;
        }
        self.integer(list.len()? as i64)
    }

    fn pop(&mut self, key: &[u8], place: isize, method: &str) -> Result<(), Stop> {
        let Some(list) = self.database.container(key, &self.classes.list)? else {
            return self.reply(self.null);
        };
        self.bulk(Some(list.get_item(place)?))?;
        if self.replies.len() > self.largest_reply {
            return Err(Stop::Unusual);
        }
        let list = self.change(key, &self.classes.list)?;
        list.call_method0(method)?;
        if list.is_empty()? {
            self.database.delete(key)
        } else {
            Ok(())
        }
    }

    fn add_members(&mut self, key: &[u8], members: &[&[u8]]) -> Result<(), Stop> {
        let present = self.database.container(key, &self.classes.set)?;
        let mut are_in = present.is_some();
        for member in members {
            are_in = are_in && present.as_ref().map_or(Ok(false), |present| present.contains(self.bytes(member)))?;
        }
        let mut count = 0;
        if !are_in {
            let set = self.change(key, &self.classes.set)?;
            for member in members {
                count += i64::from(set.call_method1(intern!(self.py, "add"), (self.bytes(member),))?.is_truthy()?);
            }
        }
        self.integer(count)
    }

    /// ZADD of one member, without options.
    fn add_scored(&mut self, key: &[u8], score: &[u8], member: &[u8]) -> Result<(), Stop> {
        let (py, member, score) = (self.py, self.bytes(member), decimal(score).ok_or(Stop::Unusual)?);
        let before: Option<f64> = match self.database.container(key, &self.classes.sorted_set)? {
            Some(present) => {
                present.getattr(intern!(py, "scores"))?.call_method1(intern!(py, "get"), (&member,))?.extract()?
            }
            None => None,
        };
        if before != Some(score) {
            self.change(key, &self.classes.sorted_set)?.call_method1(intern!(py, "set"), (member, score))?;
        }
        self.integer(i64::from(before.is_none()))
    }

    /// XADD with the id `*`, without options.
    fn add_entry(&mut self, key: &[u8], fields: &[&[u8]]) -> Result<(), Stop> {
        let (py, moment) = (self.py, self.database.moment);
        let now = moment.milliseconds.filter(|_| moment.state_format >= 2).ok_or(Stop::Unusual)? - moment.offset;
        let mut last = (0_u64, 0_u64);
        if let Some(present) = self.database.container(key, &self.classes.stream)? {
            let is_whole = present.get_type().is(&self.classes.stream.whole);
            if is_whole
                && moment.state_format >= 3
                && self.classes.has_outgrown.bind(py).call1((&present,))?.is_truthy()?
            {
                return Err(Stop::Unusual);
            }
            last = present.getattr(intern!(py, "last"))?.extract()?;
        }
        let id = if now > last.0 { (now, 0) } else { (last.0, last.1.checked_add(1).ok_or(Stop::Unusual)?) };
        let fields = PyList::new(py, fields.iter().map(|field| self.bytes(field)))?;
        self.change(key, &self.classes.stream)?.call_method1(intern!(py, "add"), (id, fields))?;
        let text = format!("{}-{}", id.0, id.1);
        write!(self.replies, "${}\r\n{text}", text.len()).expect("memory can be written to");
        self.reply(b"\r\n")
    }

    /// SET with options, but for GET.
    fn set(&mut self, key: &[u8], value: &[u8], options: &[&[u8]]) -> Result<(), Stop> {
        let (mut wanted, mut deadline, mut keeps_deadline) = (None, None, false);
        let mut rest = options.iter();
        while let Some(option) = rest.next() {
            let option = name(option);
            match option.as_slice() {
                b"nx" | b"xx" if wanted.is_none() => wanted = Some(option.as_slice() == b"xx"),
                b"keepttl" if deadline.is_none() && !keeps_deadline => keeps_deadline = true,
                b"ex" | b"px" | b"exat" | b"pxat" if deadline.is_none() && !keeps_deadline => {
                    let time = rest.next().and_then(|time| integer(time)).filter(|time| *time > 0);
                    let unit = if option.as_slice()[0] == b'e' { 1000 } else { 1 };
                    deadline = Some(self.deadline(time.ok_or(Stop::Unusual)?, unit, option.as_slice().len() == 2)?);
                }
                _ => return Err(Stop::Unusual),
            }
        }
        let present = self.database.deadline(key)?;
        if wanted.is_some_and(|is_present| is_present != present.is_some()) {
            return self.reply(self.null);
        }
        if keeps_deadline {
            self.database.replace(key, value, present.unwrap_or(0))?;
        } else {
            self.database.put(key, value, deadline.unwrap_or(0))?;
        }
        self.reply(OK)
    }

    /// SETEX and PSETEX.
    fn set_with_deadline(&mut self, key: &[u8], value: &[u8], time: &[u8], unit: i64) -> Result<(), Stop> {
        let time = integer(time).filter(|time| *time > 0).ok_or(Stop::Unusual)?;
        self.database.put(key, value, self.deadline(time, unit, true)?)?;
        self.reply(OK)
    }

    /// A deadline in monotonic milliseconds. The time is counted in units, and perhaps from now on.
    fn deadline(&self, time: i64, unit: i64, is_relative: bool) -> Result<u64, Stop> {
        let moment = self.database.moment;
        let now = if is_relative { moment.milliseconds.unwrap_or(0) } else { moment.offset } as i64;
        let deadline = time.checked_mul(unit).and_then(|time| time.checked_add(now)).ok_or(Stop::Unusual)?;
        u64::try_from(deadline).map_err(|_| Stop::Unusual)
    }

    fn add(&mut self, key: &[u8], amount: i64) -> Result<(), Stop> {
        let (present, deadline) = match self.database.string(key)? {
            None => (0, 0),
            Some(entry) => (integer(entry.value).ok_or(Stop::Unusual)?, entry.deadline),
        };
        let value = present.checked_add(amount).ok_or(Stop::Unusual)?;
        self.database.replace(key, value.to_string().as_bytes(), deadline)?;
        self.integer(value)
    }

    fn delete(&mut self, keys: &[&[u8]]) -> Result<(), Stop> {
        for key in keys {
            self.database.deadline(key)?; // stops before the first change
        }
        let mut count = 0;
        for key in keys {
            if self.database.deadline(key)?.is_some() {
                self.database.delete(key)?;
                count += 1;
            }
        }
        self.integer(count)
    }

    /// EXPIRE for a string, without options.
    fn expire(&mut self, key: &[u8], time: &[u8], unit: i64) -> Result<(), Stop> {
        let time = integer(time).filter(|time| *time > 0).ok_or(Stop::Unusual)?;
        let deadline = self.deadline(time, unit, true)?;
        let Some(value) = self.database.string(key)?.map(|entry| entry.value.to_vec()) else { return self.integer(0) };
        self.database.put(key, &value, deadline)?;
        self.integer(1)
    }
}

/// `permission.keys_of`, for the commands of `Run::read` and `Run::write`.
pub fn keys_of<'words>(arguments: &'words [&'words [u8]]) -> impl Iterator<Item = &'words [u8]> {
    let (step, count) = match name(arguments[0]).as_slice() {
        b"mset" => (2, usize::MAX),
        b"mget" | b"exists" | b"touch" | b"del" | b"unlink" => (1, usize::MAX),
        _ => (1, 1),
    };
    arguments[1..].iter().copied().step_by(step).take(count)
}

/// Whether a command of `Run::write` leaves each of its keys a string, or removes it.
pub fn writes_strings(arguments: &[&[u8]]) -> bool {
    matches!(
        name(arguments[0]).as_slice(),
        b"set"
            | b"setex"
            | b"psetex"
            | b"setnx"
            | b"mset"
            | b"incr"
            | b"decr"
            | b"incrby"
            | b"decrby"
            | b"del"
            | b"unlink"
            | b"expire"
            | b"pexpire"
    )
}

/// The name of a command or an option in small letters.
pub struct Name([u8; 8], usize);

impl Name {
    pub fn as_slice(&self) -> &[u8] {
        &self.0[..self.1]
    }
}

/// No name of a hot command is longer than eight letters. A longer one becomes empty, which is unknown too.
pub fn name(word: &[u8]) -> Name {
    let mut name = [0; 8];
    let length = if word.len() <= name.len() { word.len() } else { 0 };
    name[..length].copy_from_slice(&word[..length]);
    name.make_ascii_lowercase();
    Name(name, length)
}
