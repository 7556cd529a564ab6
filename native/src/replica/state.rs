//! What a replica remembers of the normal case while the compiled rules have it: parts of `core.state` and `core.log`.
//! All times are microseconds.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use pyo3::prelude::*;

use super::attempts::{Attempts, Position};
use super::batch::{Batch, Proposal, Request, Session};
use super::estimates::Estimate;
use super::lent::Contents;
use super::ordered::Ordered;
use super::places::Turn;
use super::reads::WaitingRead;
use super::replay::Replay;
use super::waiting::WaitingRequests;
use crate::wire::Digest;

/// A later agreed time is left to Python, so that no sum or product of times overflows here. It is in the year 20,000.
pub const TIME_MAX: i64 = 1 << 59;

/// `log.Phase`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Phase {
    #[default]
    Empty,
    PrePrepared,
    Prepared,
    Committed,
}

/// Who voted for which digest, in the order of arrival.
pub type Votes = Vec<(u64, Digest)>;

pub fn count(votes: &Votes, digest: &Digest) -> usize {
    votes.iter().filter(|(_, voted)| voted == digest).count()
}

/// `log.Slot`.
#[derive(Default)]
pub struct Slot {
    pub digest: Option<Digest>,
    pub phase: Phase,
    /// The PRE-PREPARE as it came, if it came to the compiled rules.
    pub frame: Option<Bytes>,
    pub prepares: Votes,
    pub commits: Votes,
    pub parked: Option<Parked>,
    pub decided: Option<Digest>,
    pub committed: Option<Digest>,
    /// Who claimed that the number is decided.
    pub claims: Vec<u64>,
    /// The slot in Python, and how many PREPAREs and COMMITs it has. None: Python does not know of it yet.
    pub python: Option<(Py<PyAny>, usize, usize)>,
    pub is_changed: bool,
}

/// `log.Parked`.
pub struct Parked {
    pub proposal: Proposal,
    /// The batch, once all of its requests are here.
    pub batch: Option<Arc<Batch>>,
    pub frame: Bytes,
    pub since: i64,
    pub reconsider_at: Option<i64>,
    pub authentic: usize,
}

/// What has to be told to `log.MessageLog` in Python, in order.
pub enum LogEvent {
    /// `hold`.
    Held(Arc<Batch>, u64),
    /// `note_pre_prepared`.
    PrePrepared(u64, Digest, u64),
    /// An element of P.
    Prepared(u64, Digest, u64),
}

/// `log.MessageLog`.
#[derive(Default)]
pub struct Log {
    /// What Python's log holds. None: nothing is lent.
    pub contents: Option<Contents>,
    /// The view to which the votes belong.
    pub view: u64,
    pub low_watermark: u64,
    pub highest_proposed: u64,
    pub covered: u64,
    /// The slots that were looked at.
    pub slots: BTreeMap<u64, Slot>,
    /// Those that Python does not have yet, in the order in which they came.
    pub created: Vec<u64>,
    /// The batches that were needed here, and the latest number that needs each.
    pub batches: HashMap<Digest, (Arc<Batch>, u64)>,
    pub events: Vec<LogEvent>,
    /// The digests that were decided below the low watermark, with the sizes of their batches.
    pub history: VecDeque<(u64, Digest, usize)>,
}

/// The results of a request: an array in msgpack, and how large they are together.
pub struct Results {
    pub written: Bytes,
    pub size: usize,
}

/// `state.Interval`.
#[derive(Clone, Copy, Default)]
pub struct Interval {
    pub start: u64,
    pub size: u64,
    pub filled_after: u64,
    pub filled_until: u64,
}

/// `state.ExecutedRequest`.
pub struct ExecutedRequest {
    pub is_new: bool,
    pub outcome: u64,
    pub results: Arc<Results>,
}

/// `state.Tentative`.
pub struct Tentative {
    pub number: u64,
    pub batch: Arc<Batch>,
    pub view: u64,
    pub executions: Vec<ExecutedRequest>,
    /// The same in Python, if it comes from there.
    pub python: Option<Py<PyAny>>,
}

/// The last request of a session, if it was executed here.
pub struct Answered {
    pub timestamp: u64,
    pub results: Arc<Results>,
    /// The digest of large results (REQ-5).
    pub digest: Option<Digest>,
    /// The digest of the request, and the sequence number and the agreed time of its batch, for receipts.
    pub request: Digest,
    pub number: u64,
    pub time: i64,
}

#[derive(Clone, Copy)]
pub struct Sample {
    pub session: u64,
    pub timestamp: u64,
    pub since: i64,
}

/// `state.Pace`.
#[derive(Default)]
pub struct Pace {
    pub samples: Ordered<Digest, Sample>,
    /// Number, client and the beginning of the wait.
    pub ordered: Vec<(u64, Digest, i64)>,
    pub gaps: Ordered<Digest, VecDeque<i64>>,
    pub overruns: Ordered<Digest, i64>,
    pub null_overrun: i64,
    pub agreements: VecDeque<i64>,
    pub proposed: Option<(u64, i64)>,
    pub pending_gaps: Ordered<Digest, i64>,
    pub was_agreeing: bool,
    pub busy_until: i64,
    pub worked_until: i64,
    pub late_until: i64,
    pub shown: Ordered<u64, i64>,
    pub began: i64,
    pub hurried: i64,
    pub is_slow: bool,
    pub is_changed: bool,
}

/// `state.Reach`, as far as the normal case changes it.
#[derive(Default)]
pub struct Reach {
    pub vouched: Ordered<u64, (Digest, i64)>,
    pub eager_until: i64,
    /// `last_pushed`, if `push_until` has a peer. Only Python changes them.
    pub last_pushed: Option<u64>,
    pub is_two_faced: bool,
    pub is_changed: bool,
}

/// What the view-change timer runs for.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub enum Timed {
    #[default]
    Nothing,
    Client(Turn),
    Number(u64),
}

/// `state.Timers`.
#[derive(Default)]
pub struct Timers {
    pub base: i64,
    pub limit: i64,
    pub timeout: i64,
    pub timed: Timed,
    pub started: i64,
    pub lagged_since: Option<i64>,
    pub progress_since: Option<i64>,
    pub wrong_since: Option<i64>,
    pub wrong_until: i64,
    pub delayed_until: i64,
    pub status_due: i64,
    pub status_forced: i64,
    pub executed_at_status: i64,
    pub stuck_rounds: i64,
}

/// `agreed_time.AgreedTime`.
#[derive(Clone, Copy, Default)]
pub struct AgreedTime {
    pub now: i64,
    pub proposed: i64,
}

/// Everything that the compiled rules have while they have it.
#[derive(Default)]
pub struct State {
    pub now: i64,
    pub wall: i64,
    pub view: u64,
    pub last_executed: u64,
    pub next_sequence_number: u64,
    pub tentative: VecDeque<Tentative>,
    pub proposed_at: i64,
    pub proposed_requests: usize,
    /// Number and digest of the COMMITs that are not sent yet.
    pub held_commits: Vec<(u64, Digest)>,
    pub commits_due: Option<i64>,
    pub touched: BTreeSet<u64>,
    /// The number whose conclusions are being drawn.
    pub advancing: Option<u64>,
    pub parked: BTreeSet<u64>,
    pub log: Log,
    pub waiting: WaitingRequests,
    pub waiting_is_changed: bool,
    pub pace: Pace,
    pub reach: Reach,
    pub timers: Timers,
    /// `Core.network`. Only Python changes it.
    pub network: Estimate,
    /// `Core.spacing`. Only Python changes it.
    pub spacing: i64,

    pub time: AgreedTime,
    pub seed: Digest,
    pub state_format: u64,
    pub takes_digests: bool,
    pub disk_alarm: bool,
    pub checkpoint_bytes: u64,
    /// `HandOvers.proposing`.
    pub proposing: Option<u64>,
    /// `HandOvers.last_announced`, if `informed_until` has a peer. Only Python changes them.
    pub last_announced: Option<u64>,
    pub interval: Interval,
    pub answered: Ordered<Session, Answered>,
    /// By session its last large results, with their digest.
    pub large_results: Ordered<Session, (Digest, Arc<Results>)>,
    pub large_bytes: usize,

    /// When the service wants a tick, once that was asked for.
    pub deadline: Option<Option<i64>>,

    pub promised: u64,
    pub changed_at: u64,
    pub reads_in_python: usize,
    /// The READs that wait here.
    pub reads: Vec<WaitingRead>,
    pub awaits: usize,

    // These do not change here.
    pub attempts: Attempts,
    pub position: Position,
    /// `Guard.first_position`.
    pub first_position: usize,
    pub replay: Replay,
    /// The other replicas, what each has executed, and its low watermark.
    pub peer_marks: Vec<(u64, u64, u64)>,
    /// The highest checkpoint that each peer has named.
    pub vouched_highest: Vec<u64>,
    /// The other replicas that have left the view, a bit for each.
    pub leavers: u64,
    /// The highest recovery point.
    pub awaited: u64,
    /// From this number on a replica that has recovered is kept out of the view (EPOCH-5).
    pub kept_out_from: Option<u64>,
    /// The checkpoint that is being hashed.
    pub hashing: Option<u64>,
    pub keys_due: Option<i64>,
    pub scrub_due: i64,
    pub has_doubted: bool,
    pub has_unreached: bool,
    /// Whether checkpoints are pinned or linger, which `state_transfer.release_pins` has to end.
    pub has_pins: bool,
}

impl State {
    pub fn is_waiting(&self, request: &Request) -> bool {
        self.waiting.entries.get(&request.key()).is_some_and(|held| held.digest == request.digest)
    }
}

impl State {
    /// `Core.last_run`.
    pub fn last_run(&self) -> u64 {
        self.last_executed + self.tentative.len() as u64
    }
}
