//! The parts of the Python package that the compiled rules know: classes, functions, and the objects of one replica.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyTuple};

use super::meter::Meter;
use super::waiting::Limits;
use crate::execution::OperationRunner;
use crate::headroom::{Budget, Flag, Headroom};
use crate::python::{dict, get, number, Object};
use crate::redis::HotCommands;
use crate::wire::Digest;

/// Finds classes and functions of the Python package once.
macro_rules! known {
    ($($name:ident: $module:literal $attribute:ident,)*) => {
        pub struct Known { $(pub $name: Py<PyAny>,)* }

        impl Known {
            pub fn find(py: Python<'_>) -> PyResult<Self> {
                Ok(Known { $($name: py.import($module)?.getattr(stringify!($attribute))?.unbind(),)* })
            }
        }
    };
}

known! {
    agreed_time: "quorate.core.agreed_time" AgreedTime,
    answer_bytes_max: "quorate.core.retransmission" answer_bytes_max,
    batch_record: "quorate.messages.records" BatchRecord,
    batches: "quorate.messages.protocol" Batches,
    broadcast: "quorate.core.effects" Broadcast,
    charge: "quorate.core.allowance" charge,
    commit: "quorate.messages.protocol" Commit,
    context: "quorate.core.ports" Context,
    decided_record: "quorate.messages.records" DecidedRecord,
    decode: "quorate.messages.codec" decode,
    encode: "msgspec.msgpack" encode,
    execute_ready: "quorate.core.execution" execute_ready,
    execution: "quorate.core.state" ExecutedRequest,
    fill_interval: "quorate.core.normal_case" fill_interval,
    give_up: "quorate.core.execution" give_up,
    go_back: "quorate.core.execution" go_back,
    raise_if_interrupted: "quorate.core.execution" raise_if_interrupted,
    raise_if_skipped: "quorate.core.execution" raise_if_skipped,
    held_batch: "quorate.core.log" HeldBatch,
    hash_some: "quorate.core.checkpoints" hash_some,
    interval: "quorate.core.state" Interval,
    is_executed: "quorate.core.normal_case" is_executed,
    is_own_fault: "quorate.core.suspicion.timers" is_own_fault,
    look: "quorate.core.awaits" look,
    may_answer: "quorate.core.allowance" may_answer,
    may_wait: "quorate.core.admission" may_wait,
    next_deadline: "quorate.core.guard" next_deadline,
    no_attempts: "quorate.core.guard" NoAttempts,
    note_failure: "quorate.core.execution" note_failure,
    open_batch: "quorate.core.log" OpenBatch,
    order_tick: "quorate.core.replica" order_tick,
    ordered: "quorate.core.state" Ordered,
    local_failure: "quorate.core.guard" LocalFailure,
    parked: "quorate.core.log" Parked,
    past_batch: "quorate.core.log" PastBatch,
    persist: "quorate.core.effects" Persist,
    pre_prepared_record: "quorate.messages.records" PrePreparedRecord,
    prepared_claim: "quorate.messages.protocol" PreparedClaim,
    prepared_record: "quorate.messages.records" PreparedRecord,
    propose: "quorate.core.normal_case" propose,
    pushed_batch: "quorate.core.missing_proposals" pushed_batch,
    receive: "quorate.core.replica" receive,
    result_of: "quorate.core.execution" result_of,
    sample: "quorate.core.state" Sample,
    send: "quorate.core.effects" Send,
    send_reply: "quorate.core.effects" SendReply,
    settle_keys: "quorate.core.session_keys" settle,
    settle_reads: "quorate.core.reads" settle,
    waiting_read: "quorate.core.waiting" WaitingRead,
    settle_retransmission: "quorate.core.retransmission" settle,
    settle_scrub: "quorate.core.scrub" settle,
    settle_transfer: "quorate.core.state_transfer" settle,
    slim: "quorate.core.log" Slim,
    slot: "quorate.core.log" Slot,
    take_checkpoint: "quorate.core.checkpoints" take,
    tentative: "quorate.core.state" Tentative,
    tick: "quorate.core.guard" tick,
    trace: "quorate.core.effects" Trace,
    turn: "quorate.core.places" Turn,
    verdict: "quorate.core.tables" Verdict,
    vote: "quorate.core.log" Vote,
    vouched: "quorate.core.state" Vouched,
    waiting: "quorate.core.waiting" Waiting,
}

/// Everything in Python that belongs to one replica and stays the same.
pub struct PythonCore {
    pub known: Known,
    pub members: Members,
    pub objects: Objects,
    pub settings: Settings,
}

impl PythonCore {
    pub fn of(core: &Object<'_>) -> PyResult<Self> {
        let known = Known::find(core.py())?;
        Ok(PythonCore {
            members: Members::find(core.py())?,
            objects: Objects::of(core)?,
            settings: Settings::of(core)?,
            known,
        })
    }

    /// A NamedTuple.
    pub fn tuple<'py>(
        &self,
        py: Python<'py>,
        kind: &Py<PyAny>,
        fields: impl IntoPyObject<'py, Target = PyTuple, Error = PyErr, Output = Bound<'py, PyTuple>>,
    ) -> PyResult<Object<'py>> {
        self.objects.new_tuple.bind(py).call1((kind, fields.into_pyobject(py)?))
    }
}

/// The members of an enumeration that are needed again and again.
pub struct Members {
    pub normal: Py<PyAny>,
    /// In their order.
    pub phases: [Py<PyAny>; 4],
}

/// The parts of a `Core` that stay the same objects.
pub struct Objects {
    pub core: Py<PyAny>,
    pub service: Py<PyAny>,
    /// The compiled commands of the service, if it has some.
    pub commands: Option<Py<HotCommands>>,
    /// What notes an operation before it is executed, if it is compiled.
    pub execution: Option<Py<OperationRunner>>,
    pub headroom: Headroom,
    pub budget: Option<Budget>,
    /// `Tracker.was_written`. The service sets it only if it has a tracker.
    pub was_written: Flag,
    pub has_tracker: bool,
    pub meter: Meter,
    pub log: Py<PyAny>,
    pub waiting: Py<PyAny>,
    pub timers: Py<PyAny>,
    pub pace: Py<PyAny>,
    pub reach: Py<PyAny>,
    pub views: Py<PyAny>,
    pub checkpoints: Py<PyAny>,
    pub guard: Py<PyAny>,
    pub tables: Py<PyAny>,
    pub access: Py<PyAny>,
    pub recoveries: Py<PyAny>,
    pub reads: Py<PyAny>,
    pub awaits: Py<PyAny>,
    pub large_results: Py<PyAny>,
    pub new_tuple: Py<PyAny>,
    pub recursion_limit: Py<PyAny>,
    pub set_recursion_limit: Py<PyAny>,
}

/// What never changes in the life of a replica.
pub struct Settings {
    pub replica: u64,
    pub replica_count: u64,
    pub faults: usize,
    pub weak: usize,
    pub quorum: usize,
    pub window: u64,
    pub checkpoint_interval: u64,
    pub is_tentative: bool,
    pub is_tracing: bool,
    pub digest_replies: bool,
    pub separate_requests: bool,
    pub early_proposals: bool,
    pub read_only_path: bool,
    pub takes_empty_requests: bool,
    pub view_change_timeout: i64,
    pub slow_primary_factor: i64,
    pub clock_skew: i64,
    pub commit_delay: i64,
    pub status_interval: i64,
    pub key_refresh: i64,
    pub scrub_interval: i64,
    pub batch_requests_max: usize,
    pub batch_bytes_max: usize,
    pub request_bytes_max: usize,
    pub reply_bytes_max: usize,
    pub operation_work_ms: i64,
    pub batches_in_flight: u64,
    pub waiting: Limits,
    /// The keys with which replicas sign their own requests.
    pub replica_keys: Vec<Digest>,
}

/// The keys of a replica, as `native.replica.Keyring` says.
pub struct Keyring {
    from_replicas: Py<PyList>,
    to_replicas: Py<PyList>,
    of_client: Py<PyAny>,
    pub requests_have_macs: bool,
}

impl Members {
    fn find(py: Python<'_>) -> PyResult<Self> {
        let phase = py.import("quorate.core.log")?.getattr("Phase")?;
        let mode = py.import("quorate.core.state")?.getattr("Mode")?;
        Ok(Members {
            normal: get!(mode, NORMAL).unbind(),
            phases: [
                get!(phase, EMPTY).unbind(),
                get!(phase, PRE_PREPARED).unbind(),
                get!(phase, PREPARED).unbind(),
                get!(phase, COMMITTED).unbind(),
            ],
        })
    }
}

impl Objects {
    pub fn of(core: &Object<'_>) -> PyResult<Self> {
        let py = core.py();
        let (log, tables, service) = (get!(core, log), get!(core, tables), get!(core, service));
        let hooks = get!(core, hooks);
        let budget = get!(hooks, request_budget);
        Ok(Objects {
            budget: (!budget.is_none()).then(|| Budget::of(&budget)).transpose()?,
            was_written: Flag::of(&get!(get!(get!(core, awaits), tracker), was_written))?,
            has_tracker: !get!(hooks, read_tracker).is_none(),
            commands: get!(hooks, compiled).cast_into().ok().map(Bound::unbind),
            execution: get!(hooks, execution).cast_into().ok().map(Bound::unbind),
            service: service.unbind(),
            meter: Meter::of(get!(core, meter)),
            headroom: Headroom::of(&get!(get!(tables, disks), headroom))?,
            waiting: get!(core, waiting).unbind(),
            timers: get!(core, timers).unbind(),
            pace: get!(core, pace).unbind(),
            reach: get!(core, reach).unbind(),
            views: get!(core, views).unbind(),
            checkpoints: get!(core, checkpoints).unbind(),
            guard: get!(core, guard).unbind(),
            access: get!(tables, access).unbind(),
            recoveries: get!(tables, recoveries).unbind(),
            reads: get!(core, reads).unbind(),
            awaits: get!(core, awaits).unbind(),
            large_results: get!(core, large_results).unbind(),
            new_tuple: get!(py.get_type::<PyTuple>(), __new__).unbind(),
            recursion_limit: get!(py.import("sys")?, getrecursionlimit).unbind(),
            set_recursion_limit: get!(py.import("sys")?, setrecursionlimit).unbind(),
            log: log.unbind(),
            tables: tables.unbind(),
            core: core.clone().unbind(),
        })
    }
}

impl Settings {
    pub fn of(core: &Object<'_>) -> PyResult<Self> {
        let (quorums, settings, waiting) = (get!(core, quorums), get!(core, settings), get!(core, waiting));
        let millisecond = 1000;
        let replica_keys = dict!(get!(get!(core, tables), recoveries), _replicas).keys().extract()?;
        Ok(Settings {
            replica: get!(core, replica_id).extract()?,
            replica_count: get!(core, replica_count).extract()?,
            faults: get!(quorums, faults).extract()?,
            weak: get!(quorums, weak).extract()?,
            quorum: get!(quorums, quorum).extract()?,
            window: get!(get!(core, log), window).extract()?,
            checkpoint_interval: get!(settings, checkpoint_interval).extract()?,
            is_tentative: get!(settings, tentative_execution).extract()?,
            is_tracing: get!(core, tracing).extract()?,
            digest_replies: get!(settings, digest_replies).extract()?,
            separate_requests: get!(settings, separate_requests).extract()?,
            early_proposals: get!(settings, early_proposals).extract()?,
            read_only_path: get!(settings, read_only_path).extract()?,
            takes_empty_requests: get!(core, takes_empty_requests).extract()?,
            view_change_timeout: number!(settings, view_change_timeout_ms) * millisecond,
            slow_primary_factor: number!(settings, slow_primary_factor),
            commit_delay: number!(settings, commit_delay_ms) * millisecond,
            clock_skew: number!(settings, clock_skew_ms) * millisecond,
            status_interval: number!(core, status_interval),
            key_refresh: number!(settings, key_refresh_ms),
            scrub_interval: number!(settings, scrub_interval_ms),
            batch_requests_max: get!(settings, batch_requests_max).extract()?,
            batch_bytes_max: get!(settings, batch_bytes_max).extract()?,
            request_bytes_max: get!(settings, request_bytes_max).extract()?,
            operation_work_ms: get!(settings, operation_work_ms).extract()?,
            reply_bytes_max: get!(settings, reply_bytes_max).extract()?,
            batches_in_flight: get!(settings, batches_in_flight).extract()?,
            waiting: Limits {
                requests: get!(waiting, _limit).extract()?,
                per_client: get!(waiting, _limit_per_client).extract()?,
                bytes_per_client: get!(waiting, _bytes_per_client).extract()?,
            },
            replica_keys,
        })
    }
}

/// The keys that are in use, by the ids of the replicas. The own one is empty.
#[derive(Default)]
pub struct Keys {
    pub to_replicas: Vec<Vec<u8>>,
    pub from_replicas: Vec<Vec<u8>>,
}

/// The key for what a client sends here, and the key for what it is sent.
pub type ClientKeys = (Vec<u8>, Vec<u8>);

impl Keyring {
    pub fn of(keyring: &Object<'_>) -> PyResult<Self> {
        Ok(Keyring {
            from_replicas: get!(keyring, keys_from_replicas).cast_into()?.unbind(),
            to_replicas: get!(keyring, keys_to_replicas).cast_into()?.unbind(),
            of_client: get!(keyring, keys_of_client).unbind(),
            requests_have_macs: get!(keyring, requests_have_macs).extract()?,
        })
    }

    /// The present keys. They change with NEW-KEY, which Python handles.
    pub fn read(&self, py: Python<'_>, keys: &mut Keys) -> PyResult<()> {
        for (list, into) in [(&self.to_replicas, &mut keys.to_replicas), (&self.from_replicas, &mut keys.from_replicas)]
        {
            let list = list.bind(py);
            into.resize(list.len(), Vec::new());
            for (place, key) in list.iter().enumerate() {
                let key = key.cast::<PyBytes>()?.as_bytes();
                if into[place] != key {
                    into[place] = key.to_vec();
                }
            }
        }
        Ok(())
    }

    /// None: the client's key is not usable.
    pub fn of_client(&self, py: Python<'_>, client: &Digest) -> PyResult<Option<ClientKeys>> {
        match self.of_client.bind(py).call1((PyBytes::new(py, client),)) {
            Ok(keys) => {
                let (from, to): (Bound<'_, PyBytes>, Bound<'_, PyBytes>) = keys.extract()?;
                Ok(Some((from.as_bytes().to_vec(), to.as_bytes().to_vec())))
            }
            Err(_) => Ok(None),
        }
    }
}
