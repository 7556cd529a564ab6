"""The data structures of a replica's protocol state, and their invariants.

`Core` (`core/context.py`) holds one of each of these, beside the message log (`log`), what waits (`waiting`) and the
replicated tables (`tables`). The rules that change them stand in the module that each of them names.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from enum import Enum
from typing import TYPE_CHECKING, Final, NamedTuple

from quorate.core.log import OpenBatch, Phase
from quorate.core.new_view import Choice
from quorate.core.tables import TablesSnapshot, Verdict
from quorate.core.vouchers import Target, Vouchers
from quorate.errors import require
from quorate.messages.protocol import Checkpoint, NewConfiguration, NewKey, NewView, Request, ViewChange
from quorate.messages.recoveries import Recovery
from quorate.messages.report import NewcomerProgress
from quorate.messages.tree import Path

if TYPE_CHECKING:
    from quorate.core.context import Core


class Mode(Enum):
    """The replica's operating mode."""

    NORMAL = "normal"
    VIEW_CHANGE = "view-change"
    LOST_VOTES = "lost-votes"
    """The replica restarted without its votes and cannot recover, so it sends nothing (DISK-3)."""
    RECOVERING = "recovering"
    """The replica restarted without its votes, and does not vote until its recovery point is stable (REC-2)."""
    LEARNING = "learning"
    """The replica is not a member yet, and is fetching the state in order to join (MEMBER-2)."""
    JOINING = "joining"
    """The replica is fetching its configuration's initial checkpoint (MEMBER-9)."""
    ENDED = "ended"
    """The configuration has ended, and a new core takes over (MEMBER-8)."""


class Interval(NamedTuple):
    """The primary's tally of proposals since a checkpoint (CP-6)."""

    start: int = 0
    """The checkpoint at which the interval starts."""
    size: int = 0
    """Total size of the proposed batches."""
    filled_after: int = 0
    filled_until: int = 0
    """The range most recently filled with empty batches, possibly in the previous interval."""


class HeldCheckpoint:
    """A checkpoint that was taken or fetched here."""

    __slots__ = ("digest", "has_state", "service_digest", "tables")

    def __init__(self, digest: bytes, service_digest: bytes, tables: TablesSnapshot) -> None:
        self.digest = digest
        self.service_digest = service_digest
        self.tables = tables
        self.has_state = True
        """Whether the service still has this checkpoint's state. After a newer state is fetched only the digest
        remains, for the next VIEW-CHANGE."""


class Frozen(NamedTuple):
    """The core's own tables at a checkpoint, while the service's part is still being hashed."""

    tables: TablesSnapshot
    digest: bytes


class Checkpoints:
    """Local checkpoints and received CHECKPOINT messages."""

    def __init__(self) -> None:
        self.held: dict[int, HeldCheckpoint] = {}
        self.hashing: tuple[int, Frozen] | None = None
        """The checkpoint that was taken last, until its digest is known."""
        self.is_late = False
        """Whether hashing delayed the next checkpoint."""
        self.pace = 1
        """Hashing steps to run at the start of each turn."""
        self.votes: dict[int, dict[int, tuple[Checkpoint, bytes]]] = {}
        """CHECKPOINTs in the window, by sequence number and sender."""
        self.vouchers = Vouchers()
        self.stable_certificate: tuple[bytes, ...] = ()
        """The frames of the CHECKPOINTs that made the low watermark stable."""
        self.lost: Target | None = None
        """A checkpoint that this replica fetched and signed, but whose state was lost in a restart. It is fetched again
        if execution stalls."""
        self.forgotten = 0
        """A checkpoint that this replica had signed, and that its records did not reach: they are an old copy."""
        self.lingering: dict[int, int] = {}
        """Expiry times of the checkpoints below the low watermark that are kept for replicas that catch up (ST-2)."""
        self.linger_until = 0
        """End of the period in which old checkpoints are kept longer. A request for a discarded one starts it."""


class Views:
    """The current view, and the messages received for later ones."""

    def __init__(self, first: int = 0) -> None:
        self.view = first
        """The view that this replica is in, or moves to."""
        self.view_changes: dict[int, tuple[ViewChange, bytes]] = {}
        """The newest VIEW-CHANGE of each replica, this one included (B5)."""
        self.new_view_frame = b""
        """The NEW-VIEW by which this replica last entered a view. Empty in the first view."""
        self.epochs: dict[int, int] = {}
        """The recovery epoch of each replica with a VIEW-CHANGE in that NEW-VIEW."""
        self.pending_new_view: tuple[NewView, Choice, bytes, tuple[bytes, ...]] | None = None
        """A valid NEW-VIEW that cannot be entered yet, as its checkpoint is not here."""
        self.changes = 0
        """Number of view changes since startup, for status reports."""
        self.orderly_changes = 0
        """Number of view changes in which the primary stepped down while no request was late."""


class HandOvers:
    """State of this replica's voluntary view changes as primary. See `core/hand_over.py`."""

    def __init__(self) -> None:
        self.view: int | None = None
        """The last view that was handed over."""
        self.waiting_since: dict[int, int] = {}
        """When each replica first reported, in this view, that it is waiting for a later one."""
        self.informed_until: dict[int, int] = {}
        """Until when each of these replicas is sent every decision (DEC-3)."""
        self.last_announced = 0
        """The highest sequence number whose decision they were sent."""
        self.count = 0
        """Number of hand-overs since startup to rejoin a replica that left the view alone."""
        self.paused_until = 0
        """Earliest time for the next hand-over to rejoin such a replica."""
        self.proposing: int | None = None
        """The view for which this process has persisted a `ProposingRecord` (EARLY-3)."""
        self.crashed: int | None = None
        """The view in which an earlier process sent early proposals and then crashed."""


class SessionKeys:
    """The session keys of this replica and of the others. See `core/session_keys.py`."""

    def __init__(self) -> None:
        self.counter = 0
        """The number of this replica's last NEW-KEY, counted over restarts; 0: there was none."""
        self.said: tuple[NewKey, bytes] | None = None
        """The NEW-KEY for the current keys, or None if they derive from the long-term key."""
        self.known: dict[int, tuple[NewKey, bytes]] = {}
        """The latest NEW-KEY of each peer."""
        self.due: int | None = None
        """When this replica changes its keys next; None: not known yet, or never."""


class OwnRecovery:
    """The request of a recovering replica. See `core/recovery.py`."""

    def __init__(self) -> None:
        self.key_share = b""
        """The public key share in the request, which identifies this recovery in the replicated table."""
        self.request: tuple[Request, bytes] | None = None
        """The recovery request and its frame, or None if no recovery has started."""
        self.due = 0
        """Next retransmission time."""


class Learning:
    """A newcomer's progress in catching up. See `core/newcomers.py`."""

    def __init__(self) -> None:
        self.recent_until = 0
        """The time until which this newcomer counts as caught up."""
        self.round_target = 0
        """The newest certified checkpoint when the current catch-up round began."""
        self.round_deadline = 0
        """The wall-clock time by which reaching `round_target` counts as having caught up."""
        self.busy_until: dict[int, int] = {}
        """For each member with an unanswered request for batches: when it may be asked again."""
        self.ready_due = 0
        self.timestamp = 0
        """The timestamp of its last ready request."""
        self.join_obstacle: Callable[[], int] = int
        """Returns the local problem that would prevent execution although the state is here, or 0."""


class Succession:
    """State of the transitions into and out of this configuration. See `core/reconfiguration.py`."""

    def __init__(self, first: Target) -> None:
        self.first: Final = first
        """The initial checkpoint, as proved by the transition. Its number is 0 if there is none, or if it has its own
        certificate."""
        self.has_lost_votes = False
        """Whether this replica has to recover before it votes, in this configuration or a later one (MEMBER-11)."""
        self.newcomers: tuple[bytes, ...] = ()
        self.progress: dict[bytes, NewcomerProgress] = {}
        """The progress that each newcomer last reported, by its key."""
        self.obstacles: dict[bytes, int] = {}
        """The `JoinObstacle` that each newcomer last reported, by its key."""
        self.learning = Learning()
        self.signed: dict[int, tuple[NewConfiguration, bytes]] = {}
        """The newest NEW-CONFIGURATION of each replica."""
        self.due: int | None = None
        """When to resend this replica's NEW-CONFIGURATION; None if it has signed none."""


class Timers:
    """Deadlines as data, in microseconds of the monotonic clock. See `core/suspicion/timers.py`."""

    def __init__(self, base: int, limit: int) -> None:
        self.base: Final = base
        self.limit: Final = limit
        self.timeout = base
        """The present view-change timeout."""
        self.timed: object = None
        """The view-change timer's subject: a client with a pending request, or a sequence number."""
        self.started = 0
        self.lagged_at = 0
        """`last_executed` when the timer was last extended because this replica lags (TIMER-8)."""
        self.lagged_since: int | None = None
        """When the running timer was first extended, for lag or for lack of a quorum (TIMER-12)."""
        self.waits_for_quorum = True
        """Whether timeouts allow for silent replicas (TIMER-12, TIMER-13). Off in lessons, which follow the paper."""
        self.heard_at: dict[int, int] = {}
        """When each peer's last STATUS arrived."""
        self.lacked_quorum = False
        """Whether too many peers were silent when the timer last expired (TIMER-12)."""
        self.silent_primaries = 0
        """Views since the last progress that did not double the timeout because the primary was silent (TIMER-13)."""
        self.left_at: int | None = None
        """When the last view was left."""
        self.view_change_deadline: int | None = None
        """When the present view change is given up. It is set once a quorum wants the view."""
        self.stuck_rounds = 0
        """Consecutive status intervals in which something was missing and nothing was executed."""
        self.progress_since: int | None = None
        self.status_due = 0
        self.status_forced = 0
        """Deadline for an unconditional STATUS, since peers may be missing something."""
        self.status_said = 0
        """Send time of the last STATUS."""
        self.executed_at_status = -1
        """`last_executed` when the last STATUS was due, to detect a stall."""
        self.delayed_until = 0
        """Time until which incoming messages may be old because this replica stalled (TIMER-4)."""
        self.wrong_since: int | None = None
        """Time since which the primary's clock has appeared wrong (TIMER-4)."""
        self.wrong_until = 0
        """Arrival of the last wrongly timed proposal."""


GAPS: Final = 13
"""Number of gaps (proposal delays) kept per client, and required before the primary is judged."""
HITCHES: Final = 3
"""Number of longest proposal delays that are discarded as outliers."""
CLIENTS_MAX: Final = 64
"""Maximum number of clients whose proposal delays are kept. The least recently active is evicted."""


class Sample(NamedTuple):
    """A request received directly from its client, timed until the primary proposes it."""

    session: int
    timestamp: int
    since: int


class Ordered(NamedTuple):
    """A sampled request whose PRE-PREPARE has arrived."""

    sequence_number: int
    client: bytes
    since: int


class Pace:
    """Proposal latency of the current and earlier primaries (TIMER-5). Times are in microseconds."""

    def __init__(self) -> None:
        self.samples: dict[bytes, Sample] = {}
        """At most one timed request per client."""
        self.ordered: list[Ordered] = []
        """Sampled requests that are proposed, but follow a missing proposal."""
        self.gaps: dict[bytes, deque[int]] = {}
        """Each client's recent proposal delays: how long its sampled requests waited while the primary was idle."""
        self.overruns: dict[bytes, int] = {}
        """By how much each client's gaps have exceeded the limit in total. Each gap takes one agreement off that."""
        self.null_overrun = 0
        """By how much the waits for null requests have exceeded their limit in total."""
        self.agreements: deque[int] = deque(maxlen=GAPS)
        """Proposal-to-execution latency of recent sampled requests."""
        self.proposed: tuple[int, int] | None = None
        """The last sampled request's sequence number, and the earliest start of agreement on it."""
        self.pending_gaps: dict[bytes, int] = {}
        """Each client's latest proposal delay. Whether it counts is decided when the batch is executed."""
        self.was_agreeing = False
        """Whether the last turn ended with a proposal or a vote for a batch that was not executed yet."""
        self.busy_until = 0
        """When the last non-empty batch was executed."""
        self.worked_until = 0
        """Time until which peers may still be executing work that was slow here (TIMER-9)."""
        self.late_until = 0
        """Time at which `slow_primary.lateness` will have fallen to 0."""
        self.shown: dict[int, int] = {}
        """The typical proposal delay of each replica when it was last the primary."""
        self.began = 0
        """Start of the current view, taken as the end of the previous one."""
        self.left: set[int] = set()
        """The other replicas that have left the present view."""
        self.hurried = 0
        """Remaining samples for which the allowed proposal delay is halved, because another replica has left the
        view."""
        self.is_slow = False

    def note_gap(self, client: bytes, gap: int, overrun: int = 0) -> None:
        """Record the delay with which a client's sampled request was proposed, and its new total in `overruns`."""
        gaps = self.gaps.pop(client, None)
        self.gaps[client] = deque(maxlen=GAPS) if gaps is None else gaps  # most recently active last
        self.gaps[client].append(gap)
        self.overruns[client] = overrun
        if len(self.gaps) > CLIENTS_MAX:
            oldest = next(iter(self.gaps))
            del self.gaps[oldest], self.overruns[oldest]

    def delays(self, budget: int) -> list[int]:
        """Each client's delay from request to proposal, given enough samples: the mean without the longest, or the
        longest once its overrun exceeds *budget*."""
        return [
            max(gaps) if self.overruns.get(client, 0) > budget else sum(sorted(gaps)[:-HITCHES]) // (GAPS - HITCHES)
            for client, gaps in self.gaps.items()
            if len(gaps) == GAPS
        ]

    def note_left(self, replica: int) -> None:
        """Record that a replica has left this view. The first time, halve the allowed proposal delay for the next
        samples."""
        if replica not in self.left:
            self.left.add(replica)
            self.hurried = GAPS

    def begin(self, now: int) -> None:
        """Reset the per-view measurements."""
        self.began = now
        self.left.clear()
        self.hurried = 0
        self.samples.clear()
        self.ordered.clear()
        self.gaps.clear()
        self.overruns.clear()
        self.null_overrun = 0
        self.pending_gaps.clear()
        self.proposed = None
        self.is_slow = False


class Vouched(NamedTuple):
    """A digest for which f + 1 others sent a PREPARE, and when the last of these came."""

    digest: bytes
    since: int


class Reach:
    """What the PREPAREs of other backups show of the primary's proposals (PP-7, PP-8, TIMER-6)."""

    def __init__(self) -> None:
        self.vouched: dict[int, Vouched] = {}
        """Proposals that f + 1 others have accepted and this backup has not, by sequence number."""
        self.eager_until = 0
        """Until when a missing proposal is not waited for."""
        self.pushed_here: dict[int, deque[OpenBatch]] = {}
        """The latest batches that each peer has sent unasked (PP-8)."""
        self.push_until: dict[int, int] = {}
        """Until when each peer is sent the batches that this backup accepts (PP-8)."""
        self.last_pushed = 0
        """The highest sequence number that was considered for that."""
        self.is_two_faced = False
        """Whether the primary has equivocated."""

    def begin(self) -> None:
        """Reset the per-view evidence."""
        self.vouched.clear()
        self.pushed_here.clear()
        self.push_until.clear()
        self.eager_until = 0
        self.is_two_faced = False


class Scrub:
    """Progress of the background state check. See `core/scrub.py`."""

    def __init__(self) -> None:
        self.due = 0
        self.sequence_number = -1
        """The checkpoint being checked."""
        self.unread: list[tuple[Path, bytes]] = []
        """Stack of nodes to check, with their expected digests."""
        self.behind: Path = ()
        """Scan cursor: this pass has checked all paths before this leaf."""
        self.passes = 0
        """Number of complete passes over the state."""
        self.damaged: set[Path] = set()
        """Nodes that are damaged here, and their ancestors. They are fetched although this replica's own digests say
        that they are right."""

    def note(self, path: Path) -> None:
        """Mark a node and its ancestors as damaged, and abandon the current traversal."""
        self.damaged.update(path[:length] for length in range(len(path) + 1))
        self.unread.clear()
        self.sequence_number = -1


class ExecutedRequest(NamedTuple):
    """The outcome and side effects of executing a request."""

    request: Request
    verdict: Verdict
    revoked: tuple[bytes, ...] = ()
    """Clients revoked by the request."""
    recovery: Recovery | None = None
    """The replica recovery that the request started, if any."""


class Tentative(NamedTuple):
    """A batch that is executed here and not committed yet (TENT-1)."""

    sequence_number: int
    batch: OpenBatch
    view: int
    """The view in which the batch prepared."""
    executions: list[ExecutedRequest]

    def has(self, request: Request) -> bool:
        """Whether the batch has a request of the same session."""
        session = (request.client, request.session)
        return any((one.client, one.session) == session for one in self.batch.requests)


def check_invariants(core: Core) -> None:
    """Check what must always hold in one replica. It is cheap enough for every step. Raises InvariantViolation,
    which names the rule and stops the replica."""
    log = core.log
    require(log.low_watermark <= core.last_executed, "INV-1: h <= last executed")
    is_of_old_window = core.last_executed <= core.succession.first.sequence_number
    require(core.last_executed <= log.high_watermark or is_of_old_window, "INV-2: last executed <= H")
    require(len(log.slots) <= log.window, "INV-3: no more than L slots")
    require(all(log.in_window(number) for number in log.slots), "INV-4: every slot lies in h < n <= H")
    require(all(log.in_window(number) for number in log.prepared_claims), "INV-5: P lies in h < n <= H")
    require(
        all(claim.view <= core.view for claim in log.prepared_claims.values()), "INV-6: P names views up to the own"
    )
    require(log.low_watermark in core.checkpoints.held, "INV-7: the checkpoint of the low watermark is held")
    require(len(core.waiting) <= core.settings.waiting_requests_max, "INV-8: the waiting requests are bounded")
    require(log.is_history_bounded(), "INV-9: the history is bounded, and its bytes are counted right")
    if core.mode is Mode.VIEW_CHANGE:
        own = core.views.view_changes.get(core.replica_id)
        require(core.views.pending_new_view is not None or own is not None, "INV-10: a view change was announced")
    newest = max(core.checkpoints.held)
    for slot in log.slots.values():
        if slot.phase >= Phase.PREPARED and core.mode is Mode.NORMAL:
            claim = log.prepared_claims.get(slot.sequence_number)
            require(claim is not None and claim.digest == slot.digest, "INV-11: what is prepared stands in P")
        if newest < slot.sequence_number <= core.last_executed:
            # This may not hold below the newest checkpoint: state transfer skips individual sequence numbers.
            require(slot.decided is not None, "INV-12: what is executed since the newest checkpoint is decided")
