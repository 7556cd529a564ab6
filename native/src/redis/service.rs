//! `quorate.redis.engine.service.RedisService`, for operations of nothing but hot commands.

use std::sync::{Mutex, PoisonError};

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyDict, PyList};

use super::clock::Clock;
use super::commands::{keys_of, name, writes_strings, Classes, Run, Stop};
use super::database::{Database, Moment};
use super::memory::Memory;
use super::parsing::Pipeline;
use crate::failure::unless_defect;
use crate::headroom::Budget;
use crate::python::{field, get, try_bytes, Object};
use crate::state::leaf::Value;
use crate::state::msgpack::Reader;
use crate::state::shape::Address;
use crate::state::table::Table;

/// No reply to a command that changes something is longer.
const LONGEST_ANSWER: usize = 64;
/// The places of the fields of `core.ports.Context`.
const TIME: usize = 1;
const PREFIXES: usize = 4;
const STATE_FORMAT: usize = 5;
const IS_DISK_FULL: usize = 8;
/// The key under which `changes.Changes` notes until when changes are tracked.
const TRACKED_UNTIL: &[u8] = b"tracked until";

/// Executes operations for one keyspace.
#[pyclass(frozen, module = "quorate_native")]
pub struct HotCommands {
    keyspace: Py<PyAny>,
    clock: Py<Clock>,
    /// The expiry heap of keys: `deadlines.Deadlines`.
    schedule: Py<PyAny>,
    /// The databases by the numbers that clients know.
    databases: Py<PyList>,
    known: Vec<Known>,
    /// What concerns all databases.
    whole: Py<Table>,
    tracked_until: Address,
    /// All replies to one operation may have so many bytes.
    largest_reply: usize,
    /// So many expired keys are removed with each command; and with each operation, in format 1 of the state.
    purged: (usize, usize),
    /// The budget of an operation, and what a command, an argument, an addition and watching an argument cost:
    /// `quorate.redis.engine.work`.
    work: (u64, u64, u64, u64, u64),
    request_budget: Budget,
    classes: Classes,
    /// Pieces of operations and replies that are too long for one message.
    pieces: Py<Table>,
    /// Executes an operation in Python, or what is left of it.
    slow_path: Py<PyAny>,
    /// What `execute_all` has begun of the operation that `execute` gets next.
    begun: Mutex<Option<Begun>>,
}

/// The replies to the first commands of an operation, and how many these are. None: all of them.
type Begun = (Vec<u8>, Option<usize>);

/// A database, and what never changes of it.
struct Known {
    database: Py<PyAny>,
    table: Py<Table>,
    deadlines: Py<PyDict>,
    large: Py<PyDict>,
    expiring: Py<PyDict>,
}

#[pymethods]
impl HotCommands {
    #[new]
    fn new(
        keyspace: &Bound<'_, PyAny>,
        largest_reply: usize,
        purged: (usize, usize),
        work: (u64, u64, u64, u64, u64),
        slow_path: Py<PyAny>,
    ) -> PyResult<Self> {
        let databases = keyspace.getattr("databases")?.cast_into::<PyList>()?;
        let known = databases.iter().map(|database| {
            Ok(Known {
                table: database.getattr("table")?.cast_into()?.unbind(),
                deadlines: database.getattr("deadlines")?.cast_into()?.unbind(),
                large: database.getattr("large")?.getattr("values")?.cast_into()?.unbind(),
                expiring: database.getattr("expiring")?.getattr("deadlines")?.cast_into()?.unbind(),
                database: database.unbind(),
            })
        });
        let whole = keyspace.getattr("whole")?.cast_into::<Table>()?;
        Ok(HotCommands {
            known: known.collect::<PyResult<_>>()?,
            tracked_until: whole.borrow().address_of(TRACKED_UNTIL),
            whole: whole.unbind(),
            databases: databases.unbind(),
            clock: keyspace.getattr("clock")?.cast_into()?.unbind(),
            schedule: keyspace.getattr("deadlines")?.unbind(),
            keyspace: keyspace.clone().unbind(),
            largest_reply,
            purged,
            work,
            request_budget: Budget::of(&keyspace.getattr("work")?.getattr("request_budget")?)?,
            classes: Classes::new(keyspace.py())?,
            pieces: keyspace.getattr("pieces")?.getattr("table")?.cast_into()?.unbind(),
            slow_path,
            begun: Mutex::new(None),
        })
    }

    /// `RedisService.execute`.
    fn execute<'py>(&self, operation: Object<'py>, context: Object<'py>) -> PyResult<Object<'py>> {
        match self.begin(&operation, &context)? {
            Some((replies, -1)) => Ok(replies.into_any()),
            begun => self.slow_path.bind(operation.py()).call1((operation, context, begun)),
        }
    }

    /// Executes the commands of an operation up to the first that is not for this part. Returns their replies, and how
    /// many they are; -1: these are all. None: nothing was done.
    fn begin<'py>(
        &self,
        operation: &Object<'py>,
        context: &Object<'py>,
    ) -> PyResult<Option<(Bound<'py, PyBytes>, isize)>> {
        let py = operation.py();
        let before = self.begun.lock().unwrap_or_else(PoisonError::into_inner).take();
        let begun = match before {
            Some(begun) => Some(begun),
            None if field(context, IS_DISK_FULL)?.is_truthy()? => None,
            None => {
                let milliseconds = field(context, TIME)?.extract::<u64>()? / 1000;
                let state_format = field(context, STATE_FORMAT)?.extract()?;
                let prefixes: Vec<PyBackedBytes> = field(context, PREFIXES)?.extract()?;
                self.try_to_begin(py, operation.cast::<PyBytes>()?.as_bytes(), &prefixes, milliseconds, state_format)?
            }
        };
        let Some((replies, done)) = begun else { return Ok(None) };
        Ok(Some((try_bytes(py, &replies)?, done.map_or(-1, |done| done as isize))))
    }

    /// Whether all commands of an operation only read. False: Python has to tell.
    pub fn only_reads(&self, operation: &[u8]) -> bool {
        Pipeline::read(operation).is_some_and(|pipeline| {
            let names = [b"get".as_slice(), b"mget", b"exists", b"strlen", b"hget"];
            pipeline.commands().all(|arguments| {
                // A wrong number of arguments is an error, which changes nothing.
                names.contains(&name(arguments[0]).as_slice())
            })
        })
    }

    /// The answer to an operation that only reads. None: Python has to look at it.
    #[pyo3(signature = (operation, prefixes = Vec::new()))]
    fn query<'py>(
        &self,
        py: Python<'py>,
        operation: &[u8],
        prefixes: Vec<PyBackedBytes>,
    ) -> PyResult<Option<Bound<'py, PyBytes>>> {
        self.answer(py, operation, &prefixes)?.map(|replies| try_bytes(py, &replies)).transpose()
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.keyspace)?;
        visit.call(&self.schedule)?;
        visit.call(&self.slow_path)
    }
}

impl HotCommands {
    /// Executes operations that are ordered together, up to the first that is not for this part, or not wholly. `execute`
    /// has to get that one next. `done` gets the replies to each, and says whether to go on.
    pub fn execute_all<'operation>(
        &self,
        py: Python<'_>,
        operations: impl Iterator<Item = &'operation [u8]>,
        milliseconds: u64,
        state_format: u64,
        mut done: impl FnMut(&[u8]) -> bool,
    ) -> PyResult<()> {
        for operation in operations {
            match self.try_to_begin(py, operation, &[], milliseconds, state_format)? {
                Some((replies, None)) if done(&replies) => {}
                Some((_, None)) => break,
                begun => {
                    *self.begun.lock().unwrap_or_else(PoisonError::into_inner) = begun;
                    break;
                }
            }
        }
        Ok(())
    }

    /// The same as `query`.
    pub fn answer(&self, py: Python<'_>, operation: &[u8], prefixes: &[PyBackedBytes]) -> PyResult<Option<Vec<u8>>> {
        let Some(pipeline) = Pipeline::read(operation) else { return Ok(None) };
        let moment = Moment { milliseconds: None, offset: 0, version: 0, state_format: 0 };
        let (replies, done) = unless_defect(py, self.run(py, &pipeline, prefixes, moment, None))?;
        Ok(done.is_none().then_some(replies))
    }

    /// Whether something may happen to the state as time goes by: `RedisService.next_deadline` knows when.
    pub fn has_deadlines(&self, py: Python<'_>) -> bool {
        self.clock.bind(py).borrow().is_watching
            || !self.pieces.bind(py).borrow().is_empty()
            || self
                .known
                .iter()
                .any(|known| !known.deadlines.bind(py).is_empty() || !known.expiring.bind(py).is_empty())
    }

    fn try_to_begin(
        &self,
        py: Python<'_>,
        operation: &[u8],
        prefixes: &[PyBackedBytes],
        milliseconds: u64,
        state_format: u64,
    ) -> PyResult<Option<Begun>> {
        unless_defect(py, self.begin_plain(py, operation, prefixes, milliseconds, state_format))
    }

    fn begin_plain(
        &self,
        py: Python<'_>,
        operation: &[u8],
        prefixes: &[PyBackedBytes],
        milliseconds: u64,
        state_format: u64,
    ) -> PyResult<Option<Begun>> {
        let Some(pipeline) = Pipeline::read(operation) else { return Ok(None) };
        let mut clock = self.clock.bind(py).borrow_mut();
        let milliseconds = milliseconds + clock.offset;
        if state_format >= 2 && self.are_changes_tracked(py, milliseconds) {
            return Ok(None);
        }
        let has_to_purge = self.may_have_expired_keys(py, milliseconds)?;
        let mut memory = None;
        if state_format >= 2 && clock.is_watching {
            memory = Memory::of(self.keyspace.bind(py))?;
            if memory.is_none() || has_to_purge {
                return Ok(None);
            }
        }
        clock.milliseconds = milliseconds;
        clock.version += 1;
        clock.state_format = state_format;
        let moment =
            Moment { milliseconds: Some(milliseconds), offset: clock.offset, version: clock.version, state_format };
        drop(clock); // Python may look at it now
        if has_to_purge {
            let most = if state_format >= 2 { self.purged.0 * pipeline.len() } else { self.purged.1 };
            self.keyspace.call_method1(py, intern!(py, "purge"), (most,))?;
        }
        self.run(py, &pipeline, prefixes, moment, memory).map(Some)
    }

    /// Whether `Deadlines.purge` may have something to do.
    fn may_have_expired_keys(&self, py: Python<'_>, milliseconds: u64) -> PyResult<bool> {
        let deadlines = self.schedule.bind(py);
        for heap in [get!(deadlines, _heap), get!(deadlines, _old)] {
            if heap.is_truthy()? && field(&heap.get_item(0)?, 0)?.lt(milliseconds)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// `Changes.are_tracked`.
    fn are_changes_tracked(&self, py: Python<'_>, milliseconds: u64) -> bool {
        let whole = self.whole.bind(py).borrow();
        let until = whole.find_at(self.tracked_until, TRACKED_UNTIL).and_then(|item| match item.value() {
            Value::Written(written) => Reader::new(written).unsigned(),
            Value::Object(_) => None,
        });
        until.is_some_and(|until| milliseconds < until)
    }

    fn database<'py>(&self, py: Python<'py>, number: usize, moment: Moment) -> PyResult<Database<'py>> {
        let database = self.databases.bind(py).get_item(number)?;
        let is_it = |known: &&Known| known.database.is(&database);
        let known = self.known.get(number).filter(is_it).or_else(|| self.known.iter().find(is_it));
        let known = known.expect("SWAPDB exchanges databases, and nobody adds any");
        let (deadlines, large) = (known.deadlines.bind(py).clone(), known.large.bind(py).clone());
        Database::new(known.table.bind(py), deadlines, large, known.expiring.bind(py).clone(), database, moment)
    }

    /// The replies to the first commands of a pipeline, and how many were executed.
    fn run<'py>(
        &self,
        py: Python<'py>,
        pipeline: &Pipeline<'_>,
        prefixes: &[PyBackedBytes],
        moment: Moment,
        memory: Option<Memory<'py>>,
    ) -> PyResult<Begun> {
        let null = if pipeline.protocol == 2 { b"$-1\r\n".as_slice() } else { b"_\r\n" };
        let mut run = Run {
            py,
            database: self.database(py, pipeline.database, moment)?,
            classes: &self.classes,
            replies: Vec::with_capacity(64),
            largest_reply: self.largest_reply,
            null,
        };
        let (budget, a_command, an_argument, an_addition, watching) = self.work;
        let an_argument = an_argument + if memory.is_some() { watching } else { 0 };
        run.database.memory = memory;
        let is_allowed = |key: &[u8]| prefixes.iter().any(|prefix| key.starts_with(prefix));
        let mut spent = 0;
        for (number, arguments) in pipeline.commands().enumerate() {
            let length = run.replies.len();
            spent += a_command + arguments.iter().map(|argument| an_argument + argument.len() as u64).sum::<u64>();
            if matches!(name(arguments[0]).as_slice(), b"zadd" | b"xadd") {
                spent += an_addition;
            }
            if spent + length as u64 > budget {
                return Ok((run.replies, Some(number))); // Python refuses it, if the format of the state has a budget
            }
            if !prefixes.is_empty() && !keys_of(arguments).all(is_allowed) {
                return Ok((run.replies, Some(number)));
            }
            let outcome = match run.read(arguments) {
                // A command that changes something is begun only if there is room for its reply.
                Err(Stop::Unusual)
                    if moment.milliseconds.is_some()
                        && length + LONGEST_ANSWER <= self.largest_reply
                        && can_count(&run.database, arguments) =>
                {
                    run.replies.truncate(length);
                    run.write(arguments)
                }
                outcome => outcome,
            };
            match outcome {
                Ok(()) if run.replies.len() <= self.largest_reply => (),
                Err(Stop::Failed(error)) => return Err(error),
                _ => {
                    run.replies.truncate(length);
                    return Ok((run.replies, Some(number)));
                }
            }
        }
        if run.database.memory.as_ref().is_some_and(Memory::is_exceeded) {
            return Ok((run.replies, Some(pipeline.len()))); // Python evicts
        }
        // An operation that Python finishes is charged there, as a whole.
        self.request_budget.subtract(py, (spent + run.replies.len() as u64).min(budget) as i64);
        Ok((run.replies, None))
    }
}

/// Whether a write needs no Python for `maxmemory`: there is room, and it concerns only strings.
fn can_count(database: &Database<'_>, arguments: &[&[u8]]) -> bool {
    database.memory.as_ref().is_none_or(|memory| {
        !memory.is_exceeded()
            && writes_strings(arguments)
            && keys_of(arguments).all(|key| database.size_of(key).is_some())
    })
}
