"""One replica: everything that its rules know and change, and the outbox that they fill. There are no rules here.

Every rule takes the `Core` as its first argument. One owner drives it, and nothing here locks or waits.
"""

from __future__ import annotations

from collections import Counter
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
from quorate.core.parts import Parted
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
from quorate.messages.protocol import (
    BackupPieces,
    Commit,
    Message,
    Reply,
)
from quorate.messages.reads import ReadReply
from quorate.messages.records import BatchRecord, Record

if TYPE_CHECKING:
    from quorate.core.transfer import Transfer

MILLISECOND: Final = 1000
"""All times inside the core are whole microseconds."""
DOUBTED_MAX: Final = 1024
"""So many clients are doubted at most. Beyond that, the one that was doubted first is believed again."""


class Core:
    """Everything that the rules of one replica know and change."""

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
        """That of a newcomer is n."""
        self.configuration: Final = configuration
        members = Members(configuration)
        self.replica_count: Final = len(members.keys)
        self.quorums: Final = quorums_of(self.replica_count)
        self.settings: Final[Settings] = configuration.settings
        self.signs_everything: Final = configuration.settings.replica_authentication == "signature"
        self.keeps_claimed_nulls: Final = configuration.format == 1
        """See `new_view.compute_new_view`."""
        self.configured_format: Final = configuration.state_format
        """No version that lacks this format reads the cluster's configuration. A restored state may be older."""
        self.takes_empty_requests: Final = configuration.number > 0
        """Whether a request without operations is accepted (EXEC-3). A client sends one only after a reconfiguration
        has lowered `request_bytes_max`. Until the first one, some replicas may run a release that rejects it."""
        self.service: Final = service
        self.hooks: Final = hooks_of(service)
        self.auth: Final = authenticator
        self.tracing: Final = tracing
        self.entropy: Final = entropy
        """Random keys; None: this replica makes none."""
        access = AccessTable(configuration.grants(), frozenset(members.keys))
        recoveries = Recoveries(members.keys, self.settings.recovery_pause_ms * MILLISECOND, members.number)
        sessions, needed = self.settings.sessions_per_client, configuration.approvals
        self.tables = ReplicatedTables(
            access, sessions, recoveries, configuration.state_format, members, needed, self.hooks.disk_headroom
        )
        self.succession = Succession(Target(*configuration.first_checkpoint))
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
        self.guard = Guard()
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
        self.keys = SessionKeys()
        self.recovery = OwnRecovery()
        self.mode = Mode.NORMAL
        self.last_executed = 0
        """Every batch up to this number is executed and committed."""
        self.tentative: Tentative | None = None
        """The batch after it, if it is executed tentatively (TENT-1)."""
        self.held_commits: list[Commit] = []
        """The COMMITs of this view that are not sent yet (COM-3)."""
        self.commits_due: int | None = None
        """When they are sent at the latest."""
        self.next_sequence_number = 1
        """The number that the primary gives to its next batch."""
        self.interval = Interval()
        self.checkpoint_bytes = self.settings.checkpoint_bytes
        """The setting, or less if the disk is too small for it (SPACE-4)."""
        self.checkpoint_seen_at = 0
        """While space is short: when a checkpoint was last in progress."""
        self.touched: set[int] = set()
        """The slots that something was learned about since the last `settle`."""
        self.parked: set[int] = set()
        """The slots whose PRE-PREPARE is parked."""
        self.diverged_at: int | None = None
        """A checkpoint for which f + 1 others vouch with another digest than this replica's."""
        self.missing: dict[bytes, int] = {}
        """The digests of batches that are needed and not here, and how often each was asked for."""
        self.transfer: Transfer | None = None
        """The checkpoint that is being fetched. Nothing is executed meanwhile."""
        self.transfer_turn = 0
        self.scrub = Scrub()
        self.pins: dict[int, tuple[int, int, int]] = {}
        """By peer the checkpoint that is kept for it, as it is fetching it: sequence number, since when, until when."""
        self.backlog = Backlog()
        self.log_sources: dict[int, int] = {}
        """The peers that keep the batches after the checkpoint that this replica fetches, with its number (ST-9)."""
        self.parted: dict[int, Parted] = {}
        """By peer the large node that it is getting in parts."""
        self.backup: tuple[bytes, int] | None = None
        """The client and the nonce of the backup that is being made (BACKUP-2), as long as its checkpoint is kept."""
        self.peer_marks: dict[int, tuple[int, int]] = {}
        """By peer the last executed number and the low watermark that it stated last."""
        self.answered_status: dict[int, int] = {}
        """By peer when its STATUS was answered last (B21)."""
        self.repeated_until: dict[bytes, int] = {}
        """By client until when no replies are repeated to it (`allowance.may_repeat`)."""
        self.answered_bytes: dict[int, tuple[int, int]] = {}
        """By peer since when it was sent how many bytes that it had asked for (B21)."""
        self.unreached: dict[bytes, int] = {}
        """Clients whose large requests a backup had to fetch, and how many of their next ones travel with the
        PRE-PREPARE (SEP-1)."""
        self.doubted: dict[bytes, None] = {}
        """Clients that have to sign their requests (REQ-3), in the order in which they were doubted."""
        self.incidents: Counter[str] = Counter()
        self.refused_senders: Counter[int] = Counter()
        """By replica the incidents of messages in its name. Another replica may have passed them on."""
        self.outbox: list[Effect] = []
        self.now = 0
        self.wall = 0

    @property
    def view(self) -> int:
        """The view that this replica is in, or moves to."""
        return self.views.view

    @property
    def epoch(self) -> int:
        """This replica's recovery epoch. It travels with everything that the replica signs about its votes."""
        return self.tables.recoveries.epoch_of(self.replica_id)

    @property
    def primary(self) -> int:
        """The primary of that view."""
        return primary_of(self.views.view, self.replica_count)

    @property
    def is_primary(self) -> bool:
        """Whether this replica leads the view that it is in."""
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
        """The group goes on at least to this number, with null requests if there is nothing else: to all recovery
        points (REC-4), and to the checkpoint that a change of members needs."""
        return max(self.tables.recoveries.awaited(self.settings), self.needed_checkpoint)

    @property
    def needed_checkpoint(self) -> int:
        """MEMBER-4: the border; or the checkpoint from which newcomers learn of their change; or the first one of a new
        configuration, as only that has a certificate of its replicas."""
        change, interval = self.tables.members.change, self.settings.checkpoint_interval
        if change is not None:
            return change.border or change.since + -change.since % interval
        return self.succession.first.sequence_number and self.succession.first.sequence_number + interval

    @property
    def is_changing_members(self) -> bool:
        """Whether rules of a change apply. The native core has none of them, and leaves all to Python meanwhile."""
        return self.log.border is not None or self.needed_checkpoint > self.last_executed

    @property
    def is_at_border(self) -> bool:
        """Whether the last number of this configuration is executed. Then no read is answered (MEMBER-10)."""
        return self.last_executed == self.log.border

    @property
    def status_interval(self) -> int:
        """How often a replica asks for what it lacks, in microseconds."""
        return self.settings.status_interval_ms * MILLISECOND

    @property
    def network(self) -> Estimate:
        """The time that the network is given in this view, for the links to the primary and to a quorum (LINK-3)."""
        return self.links.to(self.primary)

    @property
    def patience(self) -> int:
        """How long a replica waits for something that may simply be late, such as a large request that its client sends
        to all replicas (SEP-3). The time is short: the whole batch waits for it, and only a primary that is asked for
        the request learns that the client is late (SEP-1)."""
        return self.status_interval // 10 + self.network.round_trip

    def ask_soon(self) -> None:
        """This replica may lag. So it sends a STATUS soon, even if it knows of nothing that it lacks."""
        due = self.now + self.status_interval
        self.timers.status_due = min(self.timers.status_due, due)
        self.timers.status_forced = min(self.timers.status_forced, due)

    def doubt(self, client: bytes) -> None:
        """REQ-3: this client has to sign its requests from now on. A request of it with MACs ended a view, as it was
        authentic at the primary and not at the others. A signature holds at all replicas or at none.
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
        """Send a message of this replica that is sealed already."""
        self.outbox.append(Broadcast(message, frame))

    def send(self, receiver: int, message: Message, attachments: tuple[bytes, ...] = ()) -> None:
        """Send a message of this replica to one other."""
        self.outbox.append(Send(receiver, message, self.auth.seal(message, attachments, receiver)))

    def forward(self, receiver: int, message: Message, frame: bytes) -> None:
        """Send a frame on as it came."""
        self.outbox.append(Send(receiver, message, frame))

    def reply(self, message: Reply | ReadReply | BackupPieces, attachments: tuple[bytes, ...] = ()) -> None:
        """Answer a client. A recovering replica answers nobody (REC-2), and nobody can answer a client whose key is
        good for signatures but not for a session key."""
        if self.mode is Mode.RECOVERING:
            return
        try:
            frame = self.auth.seal(message, attachments)
        except AuthenticationFailed:
            self.refuse("REPLY", "the client's key is not usable", message.client.hex()[:8])
            return
        self.outbox.append(SendReply(message, frame))

    def note(self, event: str, **details: object) -> None:
        """Report something rare that an operator may want to know."""
        self.outbox.append(Trace(event, details))

    def trace(self, event: str, **details: object) -> None:
        """Report an ordinary step, if somebody watches."""
        if self.tracing:
            self.outbox.append(Trace(event, details))

    def refuse(self, kind: str, reason: str, sender: object) -> None:
        """Report a message that was refused, and count it as an incident."""
        self.incidents[f"{kind}: {reason}"] += 1
        if isinstance(sender, int):
            self.refused_senders[sender] += 1
        self.trace("refused", type=kind, reason=reason, sender=sender)

    def pass_over(self, kind: str, reason: str, sender: object) -> None:
        """Report a message that came too early, too late or twice. That happens in any network, and is no incident."""
        self.trace("refused", type=kind, reason=reason, sender=sender)
