"""A replica's protocol state and its outbox of effects. The rules are in other modules.

Every rule takes the `Core` as its first argument. One owner drives it, and nothing here locks or waits.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container
from typing import TYPE_CHECKING, Final

from quorate import features
from quorate.config import ClusterConfiguration, Settings
from quorate.contract.hooks import hooks_of
from quorate.core.access import AccessTable
from quorate.core.awaited import Awaits
from quorate.core.backlog import Backlog
from quorate.core.effects import Broadcast, Effect, Persist, Send, SendReply, Trace
from quorate.core.estimates import Estimate
from quorate.core.guard import Guard
from quorate.core.large_results import LargeResults
from quorate.core.links import Links
from quorate.core.log import MessageLog, OpenBatch
from quorate.core.members import Members
from quorate.core.meter import Meter
from quorate.core.parts import SplitNode
from quorate.core.ports import Authenticator, Entropy, Service
from quorate.core.quorum import primary_of, quorums_of
from quorate.core.recoveries import Recoveries
from quorate.core.replay import Replay
from quorate.core.sessions import waiting_max
from quorate.core.state import (
    Checkpoints,
    HandOvers,
    Interval,
    Mode,
    OwnRecovery,
    Pace,
    Reach,
    Scrub,
    SessionKeys,
    Succession,
    Tentative,
    Timers,
    Views,
)
from quorate.core.tables import ReplicatedTables
from quorate.core.vouchers import Target
from quorate.core.waiting import WaitingReads, WaitingRequests
from quorate.errors import AuthenticationFailed
from quorate.messages.history import History
from quorate.messages.protocol import (
    Commit,
    Message,
    ToClient,
)
from quorate.messages.records import BatchRecord, Record

if TYPE_CHECKING:
    from quorate.core.transfer import Transfer

MILLISECOND: Final = 1000
"""All times inside the core are whole microseconds."""
DOUBTED_MAX: Final = 1024
"""Maximum number of clients that must sign their requests. Beyond it, the oldest entry is dropped."""


class Core:
    """The protocol state of one replica, which all rules read and modify."""

    def __init__(
        self,
        replica_id: int,
        configuration: ClusterConfiguration,
        service: Service,
        authenticator: Authenticator,
        tracing: bool,
        entropy: Entropy | None = None,
    ) -> None:
        self.replica_id: Final = replica_id
        """This replica's id, or n if it is not a member yet."""
        self.configuration: Final = configuration
        members = Members(configuration)
        self.replica_count: Final = len(members.keys)
        self.quorums: Final = quorums_of(self.replica_count)
        self.settings: Final[Settings] = configuration.settings
        self.signs_everything: Final = configuration.settings.replica_authentication == "signature"
        self.certifies_proposals: Final = self.signs_everything and not self.settings.early_proposals
        """Whether a prepared certificate contains the signed PRE-PREPARE (VC-4)."""
        self.keeps_claimed_nulls: Final = configuration.format == 1
        """Whether NEW-VIEWs are computed as in release 0.1 (see `new_view.compute_new_view`)."""
        self.configured_format: Final = configuration.state_format
        """The state format that every release able to read this configuration supports. A restored state may be
        older."""
        self.takes_empty_requests: Final = configuration.number > 0
        """Whether a request without operations is accepted (EXEC-3). A client sends one only after a reconfiguration
        has lowered `request_bytes_max`. Until the first one, some replicas may run a release that rejects it."""
        self.service: Final = service
        self.hooks: Final = hooks_of(service)
        self.auth: Final = authenticator
        self.tracing: Final = tracing
        self.entropy: Final = entropy
        """Source of random bytes for session keys, or None if this replica generates no keys."""
        access = AccessTable(configuration.grants(), frozenset(members.keys))
        recoveries = Recoveries(members.keys, self.settings.recovery_pause_ms * MILLISECOND, members.number)
        sessions, needed = self.settings.sessions_per_client, configuration.approvals
        self.tables = ReplicatedTables(
            access, sessions, recoveries, configuration.state_format, members, needed, self.hooks.disk_headroom
        )
        self.succession = Succession(Target(*configuration.first_checkpoint))
        self.tables.govern(self.hooks.authority, is_multi_party=self.settings.multi_party)
        self.log = MessageLog(self.settings.window, self.quorums, self.settings.early_proposals)
        room = (
            self.settings.waiting_requests_max,
            waiting_max(self.settings),
            self.settings.waiting_bytes_per_client_max,
        )
        self.waiting = WaitingRequests(*room)
        self.meter: Final = Meter()
        self.large_results = LargeResults()
        self.reads = WaitingReads(*room)
        self.awaits = Awaits(self.hooks.read_tracker, self.meter)
        self.guard = Guard(self.tables.penalties)
        if self.hooks.follow_positions is not None:
            self.hooks.follow_positions(self.guard)
        self.replay = Replay()
        self.checkpoints = Checkpoints()
        self.views = Views(configuration.first_view)
        self.hand_overs = HandOvers()
        self.timers = Timers(
            self.settings.view_change_timeout_ms * MILLISECOND, self.settings.view_change_timeout_max_ms * MILLISECOND
        )
        self.links = Links()
        self.pace = Pace()
        self.reach = Reach()
        self.accomplices: Container[int] = ()
        """The primaries whose views this replica never ends of its own accord. Only the lab's traitors have any."""
        self.keys = SessionKeys()
        self.recovery = OwnRecovery()
        self.mode = Mode.NORMAL
        self.last_executed = 0
        """Every batch up to this number is executed and committed."""
        self.tentative: list[Tentative] = []
        """The batches after `last_executed` that are executed tentatively, in order, all of one view (TENT-1)."""
        self.proposed_at = 0
        """When this replica last proposed a batch."""
        self.proposed_requests = 0
        """The number of requests in that batch."""
        self.held_commits: list[Commit] = []
        """The COMMITs of this view that are not sent yet (COM-3)."""
        self.commits_due: int | None = None
        """Deadline for sending `held_commits`."""
        self.next_sequence_number = 1
        """The number that the primary gives to its next batch."""
        self.interval = Interval()
        self.is_stopping = False
        """Whether this replica is about to stop, so that as primary it only fills the interval (CP-7)."""
        self.checkpoint_bytes = self.settings.checkpoint_bytes
        """The effective `checkpoint_bytes`: less than the setting if the disk is too small (SPACE-4)."""
        self.checkpoint_seen_at = 0
        """The last time a checkpoint was in progress while disk space was low."""
        self.touched: set[int] = set()
        """Sequence numbers of the slots that changed since the last `settle`."""
        self.parked: set[int] = set()
        """Sequence numbers with a deferred PRE-PREPARE."""
        self.diverged_at: int | None = None
        """Sequence number of a checkpoint at which f + 1 peers agree on a digest other than ours."""
        self.missing: dict[bytes, int] = {}
        """Number of fetch attempts for each missing batch, by digest."""
        self.transfer: Transfer | None = None
        """The checkpoint that is being fetched. Nothing is executed meanwhile."""
        self.transfer_turn = 0
        self.scrub = Scrub()
        self.pins: dict[int, tuple[int, int, int]] = {}
        """Checkpoints pinned for state transfers, by peer: (sequence number, start time, expiry time)."""
        self.backlog = Backlog()
        self.history: History | None = None
        self.log_sources: dict[int, int] = {}
        """The peers that retain the batches after the checkpoint being fetched, each mapped to that checkpoint's
        sequence number (ST-9)."""
        self.parted: dict[int, SplitNode] = {}
        """The large state node that each peer is fetching in parts."""
        self.backup: tuple[bytes, int] | None = None
        """The client and the nonce of the backup that is being made (BACKUP-2), as long as its checkpoint is kept."""
        self.peer_marks: dict[int, tuple[int, int]] = {}
        """The (last executed number, low watermark) that each peer last reported."""
        self.answered_status: dict[int, int] = {}
        """When each peer's STATUS was last answered (B21)."""
        self.repeated_until: dict[bytes, int] = {}
        """Earliest time at which replies may be resent to each client (`allowance.may_repeat`)."""
        self.answered_bytes: dict[int, tuple[int, int]] = {}
        """Rate limit on answers to each peer's fetches: (start of the period, bytes sent) (B21)."""
        self.unreached: dict[bytes, int] = {}
        """For clients whose large requests a backup had to fetch: the number of further requests to inline in
        PRE-PREPAREs (SEP-1)."""
        self.doubted: dict[bytes, None] = {}
        """Suspected clients, which must sign their requests (REQ-3), oldest first."""
        self.incidents: Counter[str] = Counter()
        self.refused_senders: Counter[int] = Counter()
        """Incident counts by the replica named as sender. Another replica may have relayed the messages."""
        self.outbox: list[Effect] = []
        self.now = 0
        self.wall = 0

    @property
    def view(self) -> int:
        """The current view, or the target view during a view change."""
        return self.views.view

    @property
    def epoch(self) -> int:
        """This replica's recovery epoch. It travels with everything that the replica signs about its votes."""
        return self.tables.recoveries.epoch_of(self.replica_id)

    @property
    def primary(self) -> int:
        """The id of the primary of `view`."""
        return primary_of(self.views.view, self.replica_count)

    @property
    def is_primary(self) -> bool:
        """Whether this replica is the current primary."""
        return self.mode is Mode.NORMAL and self.primary == self.replica_id

    @property
    def may_have_lost_proposals(self) -> bool:
        """Whether this primary may have sent proposals in its view that are not on its disk (EARLY-3)."""
        return self.hand_overs.crashed == self.views.view and self.is_primary

    @property
    def takes_digests(self) -> bool:
        """Whether all replicas can check a request that is authenticated by its digest (REQ-6)."""
        return max(self.configured_format, self.tables.state_format) >= features.REQUEST_DIGESTS

    @property
    def awaited(self) -> int:
        """The sequence number that the group must reach, with null requests if necessary. It covers all recovery points
        (REC-4) and the checkpoint that a membership change needs."""
        return max(self.tables.recoveries.awaited(self.settings), self.needed_checkpoint)

    @property
    def needed_checkpoint(self) -> int:
        """MEMBER-4: the sequence number of the checkpoint that a membership change is waiting for.

        This is the configuration's final checkpoint, or the one from which joining replicas learn of the change, or the
        first checkpoint of a new configuration, as no earlier one is certified by its replicas. A dropped
        operation also needs the checkpoint after it (STUCK-6).
        """
        change, interval = self.tables.members.change, self.settings.checkpoint_interval
        first, dropped_at = self.succession.first.sequence_number, self.guard.dropped_at
        after_drop = dropped_at + -dropped_at % interval
        if change is not None:
            return change.border or max(change.since + -change.since % interval, after_drop)
        return max(first and first + interval, after_drop)

    @property
    def is_changing_members(self) -> bool:
        """Whether a membership change, STUCK-6 or CP-7 is in progress. The native core leaves all to Python then."""
        return self.log.border is not None or self.needed_checkpoint > self.last_executed or self.is_stopping

    @property
    def last_run(self) -> int:
        """The last batch that the service has executed, for good or tentatively."""
        return self.last_executed + len(self.tentative)

    @property
    def is_at_border(self) -> bool:
        """Whether this configuration's final sequence number is executed. Then no read is answered (MEMBER-10)."""
        return self.last_executed == self.log.border

    @property
    def status_interval(self) -> int:
        """Interval between STATUS messages, in microseconds."""
        return self.settings.status_interval_ms * MILLISECOND

    @property
    def network(self) -> Estimate:
        """Estimated network delay in this view, for the links to the primary and to a quorum (LINK-3)."""
        return self.links.to(self.primary)

    @property
    def spacing(self) -> int:
        """LINK-12: the pause between two proposals beyond `batches_in_flight`, or 0 if there are none.

        There are none while a peer catches up from the backlog. A distant one could not fetch that many batches.
        """
        return 0 if self.backlog.leases else self.links.spacing

    @property
    def patience(self) -> int:
        """Microseconds to wait for a message that may merely be late, such as a large request that its client
        broadcasts (SEP-3).

        The wait is short because it delays the whole batch, and because the primary learns that a client is late only
        when a backup fetches the request (SEP-1).
        """
        return self.status_interval // 10 + self.network.round_trip

    def ask_soon(self) -> None:
        """Schedule a STATUS even if nothing is known to be missing, because this replica may be lagging."""
        due = self.now + self.status_interval
        self.timers.status_due = min(self.timers.status_due, due)
        self.timers.status_forced = min(self.timers.status_forced, due)

    def doubt(self, client: bytes) -> None:
        """REQ-3: require this client to sign its requests from now on.

        One of its requests caused a view change, because its MAC was valid at the primary only. A signature is valid at
        all replicas or at none.
        """
        self.doubted.pop(client, None)
        self.doubted[client] = None
        if len(self.doubted) > DOUBTED_MAX:
            del self.doubted[next(iter(self.doubted))]

    def persist(self, record: Record) -> None:
        """Write a record to disk before anything that follows is sent (DISK-1)."""
        self.outbox.append(Persist(record))

    def keep_batch(self, batch: OpenBatch, sequence_number: int) -> None:
        """Write a batch to disk before the vote that covers it."""
        if self.log.hold(batch, sequence_number):
            self.persist(BatchRecord(sequence_number, batch.digest, batch.data))

    def broadcast(self, message: Message, attachments: tuple[bytes, ...] = ()) -> bytes:
        """Send a message of this replica to all others. Returns its frame."""
        frame = self.auth.seal(message, attachments)
        self.outbox.append(Broadcast(message, frame))
        return frame

    def broadcast_frame(self, message: Message, frame: bytes) -> None:
        """Broadcast an already sealed message of this replica."""
        self.outbox.append(Broadcast(message, frame))

    def send(self, receiver: int, message: Message, attachments: tuple[bytes, ...] = ()) -> None:
        """Send a message of this replica to one other."""
        self.outbox.append(Send(receiver, message, self.auth.seal(message, attachments, receiver)))

    def forward(self, receiver: int, message: Message, frame: bytes) -> None:
        """Forward a frame unchanged."""
        self.outbox.append(Send(receiver, message, frame))

    def reply(self, message: ToClient, attachments: tuple[bytes, ...] = ()) -> None:
        """Send a reply to a client. Recovering replicas (REC-2) and newcomers (MEMBER-2) send none. Neither is one sent
        to a client whose key is valid for signatures but not for deriving a session key."""
        if self.mode is Mode.RECOVERING or self.mode is Mode.LEARNING:
            return
        try:
            frame = self.auth.seal(message, attachments)
        except AuthenticationFailed:
            self.refuse("REPLY", "the client's key is not usable", message.client.hex()[:8])
            return
        self.outbox.append(SendReply(message, frame))

    def note(self, event: str, **details: object) -> None:
        """Emit a trace event of interest to operators, even if tracing is off."""
        self.outbox.append(Trace(event, details))

    def trace(self, event: str, **details: object) -> None:
        """Emit a routine trace event, if tracing is on."""
        if self.tracing:
            self.outbox.append(Trace(event, details))

    def refuse(self, kind: str, reason: str, sender: object) -> None:
        """Report a message that was refused, and count it as an incident."""
        self.incidents[f"{kind}: {reason}"] += 1
        if isinstance(sender, int):
            self.refused_senders[sender] += 1
        self.trace("refused", type=kind, reason=reason, sender=sender)

    def pass_over(self, kind: str, reason: str, sender: object) -> None:
        """Trace an early, late or duplicate message. These occur in any network, so it is not an incident."""
        self.trace("refused", type=kind, reason=reason, sender=sender)
