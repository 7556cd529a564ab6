"""A replica's status report: the JSON object with which it answers INSPECT."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Struct

from quorate.messages.batch_report import BatchReport
from quorate.messages.fields import Natural
from quorate.messages.proofs import EVIDENCE_MAX, EvidenceName
from quorate.messages.reasons import Code

NORMAL: Final = "normal"
CHANGING_VIEW: Final = "view-change"
LOST_VOTES: Final = "lost-votes"
"""The mode of a replica that lost its votes and cannot take part again."""
RECOVERING: Final = "recovering"
JOINING: Final = "joining"
CONNECTED: Final = "connected"
STRANGERS: Final = "strangers"
"""The peer name under which unauthenticated connections are counted."""
_Seconds = Annotated[float, Meta(ge=0, lt=2**53)]
_Digits = Annotated[str, Meta(pattern=r"^[0-9]{1,19}\Z")]


class Progress(Struct, frozen=True):
    """Progress of a state transfer."""

    sequence_number: Natural
    nodes: Natural
    """Number of tree nodes received."""
    size: Natural
    """Number of bytes received."""
    outstanding: Natural
    """Number of nodes known to be missing. Their descendants may add to it."""


class NewcomerProgress(Struct, frozen=True):
    """How far a replica that is being added has caught up, by its own report."""

    sequence_number: Natural
    """The checkpoint that it is fetching, or else the last batch that it has executed."""
    fetched_bytes: Natural
    """Bytes of that checkpoint received so far, or 0 if it follows the log."""


class JoinObstacle(IntEnum):
    """Why a replica that is being added does not join, although it has the state."""

    LACKS_VERSION = 1
    CANNOT_LOAD_VERSION = 2
    READ_ONLY_FOLDER = 3
    CUT_OFF = 4
    LOST_VOTES = 5


class ChangeReport(Struct, frozen=True):
    """A change of members or settings that is under way."""

    since: Natural
    membership: str
    """The encoded `Membership`, in hex."""
    unready: list[str]
    """The public keys of the joining replicas that have not reported ready yet."""
    border: Natural
    progress: dict[str, NewcomerProgress] = {}
    """The progress of each newcomer, by its public key."""
    obstacles: dict[str, Natural] = {}
    """The last `JoinObstacle` of each newcomer that is not ready, by its public key."""


class Refused(Struct, frozen=True):
    """How many messages of one peer were refused for one reason."""

    peer: str
    reason: str
    count: Natural


class ClientWork(Struct, frozen=True):
    """How much of a replica's time a client has used in about the last ten seconds."""

    name: str
    share: Annotated[float, Meta(ge=0, le=1)]
    is_throttled: bool


class Heard(Struct, frozen=True):
    """What a replica last heard from one peer."""

    silent_seconds: _Seconds
    """Time since the peer's last STATUS, or since its link opened."""
    view: Natural | None
    """None if the peer is changing view, is recovering, or has sent no STATUS yet."""
    last_executed: Natural | None
    executed_earlier: Natural | None = None
    """The peer's `last_executed` as of `LAG_SECONDS` ago. If the link is younger, this is the first value reported,
    which may be of any age."""
    round_trip_seconds: _Seconds | None = None
    brings_bytes: bool = False
    ping_seconds: _Seconds | None = None
    """The round trip of a PING without load (LINK-12). Unlike TCP's, it does not end at a proxy."""


class Disk(Struct, frozen=True):
    """Measurements of a replica's disk. A field is None if it could not be measured."""

    free_bytes: Natural | None = None
    size_bytes: Natural | None = None
    sync_seconds: _Seconds | None = None
    """Median sync latency over the last minute."""
    waiting_seconds: _Seconds = 0.0
    """For how long the present probe has been waiting for the disk."""
    room_bytes: Annotated[int, Meta(gt=-(2**63), le=2**63 - 1)] | None = None
    """Space left for the state. Negative once the reserve is in use."""
    promised_bytes: Natural | None = None
    """Additional space that the state would need if all volumes were full."""


class Memory(Struct, frozen=True):
    """A replica's memory."""

    limit_bytes: Natural
    size_bytes: Natural
    """The size of the process."""
    room_bytes: Annotated[int, Meta(gt=-(2**63), le=2**63 - 1)] | None = None
    """By how much the state may still grow. None if it is on disk."""


class Crashes(Struct, frozen=True):
    """How often a replica has recently started after a crash."""

    count: Natural
    size_bytes: Natural
    """The last known size of the last process that crashed."""


class Report(Struct, frozen=True, kw_only=True):
    """A replica's status report. Every field has a default, as other releases may send fewer or more."""

    # From the protocol: see `core.report.ReplicaReport`.
    replica_id: Natural = 0
    view: Natural | None = None
    status: str = "unknown"
    primary: Natural = 0
    is_primary: bool = False
    last_executed: Natural = 0
    low_watermark: Natural = 0
    stable_checkpoint: Natural = 0
    state_digest: str = ""
    view_changes: Natural = 0
    hand_overs: Natural = 0
    needs_state: bool = False
    waiting_requests: Natural = 0
    epoch: Natural | None = None
    recovery_point: Natural | None = None
    transfer: Progress | None = None
    incidents: dict[str, Natural] = {}
    is_waiting: bool = False
    state_format: Natural | None = None
    newest_state_format: Natural | None = None
    agreed_time: Natural = 0
    checkpoints: dict[_Digits, str] | None = None
    service_trouble: str | None = None
    configuration: Natural = 0
    change: ChangeReport | None = None
    disk_alarm: bool = False
    is_catching_up: bool = False
    backlog_bytes: Natural = 0
    forgotten_checkpoint: Natural = 0
    # From the process.
    replica_count: Natural = 0
    address: str = ""
    durability: str = ""
    pid: Natural | None = None
    uptime_seconds: _Seconds | None = None
    links: dict[str, str] = {}
    """Link state by peer: `CONNECTED`, or the failure."""
    duplicates: list[Natural] = []
    """The peers as which two processes are connecting."""
    client_links: Natural = 0
    full_clients: list[str] = []
    """Some of the clients that are at their limit of connections."""
    configuration_read_only: bool = False
    clients_before_0_7: list[str] = []
    """The connected clients that state format 7 would shut out."""
    dropped_frames: Natural = 0
    busiest_clients: list[ClientWork] = []
    throttled_messages: Natural | None = None
    storage_trouble: str | None = None
    votes_lost: str | None = None
    refused: list[Refused] = []
    objections: dict[_Digits, Natural] = {}
    """Number of recently refused messages, by the replica that authored them."""
    complaints: dict[_Digits, dict[str, Natural]] = {}
    """Replica -> client key -> recent complaints that the replica's reply was outvoted."""
    evidence: Annotated[list[EvidenceName], Meta(max_length=EVIDENCE_MAX)] = []
    """Names of the evidence files that the replica claims to hold. Only the files themselves are proof."""
    version: str | None = None
    python: str | None = None
    core: str | None = None
    compiled_parts: str | None = None
    turns: Natural | None = None
    native_turns: Natural | None = None
    settings: dict[str, str | int | bool] = {}
    clock_us: Natural | None = None
    agreed_time_ahead_us: Natural | None = None
    stalled_seconds: _Seconds | None = None
    recent_view_changes: Natural | None = None
    certificate_expires: Natural | None = None
    certificate_refused: str | None = None
    damaged_files: list[str] = []
    class_versions: list[str] = []
    class_version: str | None = None
    lacking_versions: list[str] = []
    """Some of the class versions that the replica is fetching."""
    unusable_version: str | None = None
    """Why an earlier class version that the state needs cannot be loaded."""
    libraries: dict[str, str] = {}
    """The release of each distribution that the classes import, by name."""
    suspended_timers: list[str] = []
    """Some of the methods whose timers wait for another version of the classes."""
    failed_timers: list[tuple[str, str, Natural]] = []
    """Some of the methods whose timers have failed, each with the name of the exception and their number."""
    unfinished_indexes: list[tuple[str, str]] = []
    """Some of the indexes that answer no query, each with its progress or its obstacle."""
    large_fields: list[tuple[str, str]] = []
    """Some of the plain collections that slow their objects down, each with the container to use instead."""
    class_version_format: Natural | None = None
    """The state format in which the class version in force was activated, and whose rules it keeps."""
    suspended_calls: list[str] = []
    """Some of the methods that are suspended for a key, each with the key's name and the end."""
    dropped_calls: dict[str, Natural] | None = None
    """How many calls of some clients were dropped, as long as that counts against them."""
    access_percent: Natural | None = None
    """How full the access table is."""
    crashes: Crashes | None = None
    approvals_needed: int | None = None
    approved_version: str | None = None
    disk: Disk | None = None
    memory: Memory | None = None
    conditions: list[str] = []
    peers: dict[_Digits, Heard] | None = None
    batches_behind: Natural = 0
    not_ready: str | None = None
    batch_checksums: dict[_Digits, str] = {}
    """Checksums of the batches above the stable checkpoint, by sequence number."""
    replay_differs_at: Natural = 0
    """The batch whose replay has stopped the replica (DISK-7), or 0."""
    batch: BatchReport | None = None
    """Set only in the response to a query for one batch, which has no other fields."""
    codes: dict[str, str] = {}
    """The codes of the texts in `links`, `refused`, `incidents` and `compiled_parts`, by text. They are listed apart
    because clients of 0.6 expect plain texts in those fields."""

    def code_of(self, text: str | None) -> Code:
        """Return the code of a text in this report. Codes from later releases map to `OTHER`."""
        try:
            return Code(self.codes.get(text or "", Code.OTHER))
        except ValueError:
            return Code.OTHER


def read_report(fields: Mapping[str, object]) -> Report:
    """Parse a report. Raises msgspec.ValidationError if a field has the wrong type, as a faulty replica's may."""
    return msgspec.convert(fields, Report)
