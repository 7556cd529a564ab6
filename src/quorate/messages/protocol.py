"""The messages of PBFT (Castro and Liskov, OSDI'99 section 4; OSDI'00 for the P and Q sets).

Every message is a frozen struct. It is written as a msgpack array that begins with the number of its type. Every
field has limits: a value outside of them does not decode, and neither does an array with more elements than fields.
So what is signed says no more than what is read. When a message is accepted is written in `core/admission.py`.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, Final

from msgspec import Meta, Struct

from quorate.messages.fields import OPERATIONS_MAX as OPERATIONS_MAX
from quorate.messages.fields import REPLICAS_MAX as REPLICAS_MAX
from quorate.messages.fields import REQUESTS_MAX as REQUESTS_MAX
from quorate.messages.fields import WINDOW_MAX as WINDOW_MAX
from quorate.messages.fields import ClientId as ClientId
from quorate.messages.fields import Digest as Digest
from quorate.messages.fields import Natural as Natural
from quorate.messages.fields import PublicKeyShare as PublicKeyShare
from quorate.messages.fields import ReplicaId as ReplicaId
from quorate.messages.proofs import ForProofs
from quorate.messages.reads import Await, Read, ReadReply
from quorate.messages.skips import FIRST_SHARE, Stance

SEPARATE_BYTES: Final = 1024
"""Requests with a larger frame are transmitted separately from their PRE-PREPARE (SEP-1)."""


class Request(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=1):
    """REQUEST: the operations of one client session, executed together in this order (OSDI'99 4.1).

    A request of session 0 opens a session, or reads or changes the access table if it has operations
    (`messages.access`). In each session the timestamps grow from request to request."""

    client: ClientId
    session: Natural
    timestamp: Natural
    operations: Annotated[tuple[bytes, ...], Meta(max_length=OPERATIONS_MAX)]


class PrePrepare(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=2):
    """PRE-PREPARE: the primary assigns a sequence number to the attached batch (OSDI'99 4.2)."""

    view: Natural
    sequence_number: Natural
    digest: Digest
    replica: ReplicaId


class Prepare(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=3):
    """PREPARE: a backup accepted the PRE-PREPARE (OSDI'99 4.2)."""

    view: Natural
    sequence_number: Natural
    digest: Digest
    replica: ReplicaId


class Commit(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=4):
    """COMMIT: the batch is prepared at this replica (OSDI'99 4.2)."""

    view: Natural
    sequence_number: Natural
    digest: Digest
    replica: ReplicaId


class Reply(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=5):
    """REPLY: the results of a request (OSDI'99 4.2). `outcome` is an `Outcome`.

    A result is None if the service raised. Instead of large results there may be their digest
    (`digests.reply_digest`). `is_tentative`: the request was executed when it was prepared in `view`, and is not
    committed here yet. Correct replicas agree in outcome and results, and in nothing else here."""

    view: Natural
    client: ClientId
    session: Natural
    timestamp: Natural
    outcome: Annotated[int, Meta(ge=0, lt=16)]
    results: Annotated[tuple[bytes | None, ...], Meta(max_length=OPERATIONS_MAX)] | Digest
    replica: ReplicaId
    is_tentative: bool = False


class Checkpoint(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=6):
    """CHECKPOINT: the state after this sequence number has this digest (OSDI'99 4.3). Signed."""

    sequence_number: Natural
    digest: Digest
    replica: ReplicaId
    epoch: Natural


class CheckpointClaim(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An element of the set C of a VIEW-CHANGE: a checkpoint that its sender holds."""

    sequence_number: Natural
    digest: Digest


class PreparedClaim(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An element of the set P: this digest prepared here in this view, and nothing in a later one.

    `certificate` is empty with MACs. With everything signed it has the frames of the PRE-PREPARE, without its batch,
    and of quorum - 1 PREPAREs."""

    sequence_number: Natural
    digest: Digest
    view: Natural
    certificate: Annotated[tuple[bytes, ...], Meta(max_length=REPLICAS_MAX)] = ()


class PrePreparedClaim(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An element of the set Q: this digest was pre-prepared here, latest in this view."""

    sequence_number: Natural
    digest: Digest
    view: Natural


class ViewChange(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=7):
    """VIEW-CHANGE: a vote for `view`, with the sender's claims above its low watermark (OSDI'00 section 4). Signed."""

    view: Natural
    low_watermark: Natural
    checkpoints: Annotated[tuple[CheckpointClaim, ...], Meta(max_length=64)]
    prepared: Annotated[tuple[PreparedClaim, ...], Meta(max_length=WINDOW_MAX)]
    pre_prepared: Annotated[tuple[PrePreparedClaim, ...], Meta(max_length=32 * WINDOW_MAX)]
    replica: ReplicaId
    epoch: Natural


class Chosen(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An element of the choice X of a NEW-VIEW: this digest is pre-prepared with this number in the new view."""

    sequence_number: Natural
    digest: Digest


class NewView(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=8):
    """NEW-VIEW: the complete VIEW-CHANGEs that the new primary received, and the choice computed from them. Signed."""

    view: Natural
    view_changes: Annotated[tuple[bytes, ...], Meta(max_length=REPLICAS_MAX)]
    checkpoint: CheckpointClaim
    chosen: Annotated[tuple[Chosen, ...], Meta(max_length=WINDOW_MAX)]
    replica: ReplicaId
    epoch: Natural


class Status(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=9):
    """STATUS: a summary of the sender's log, so that peers can retransmit what it lacks (Castro's thesis, 4.7).

    `slots` has one byte for each sequence number from low_watermark + 1 on, with `SlotFlag`s. `view_changes` has a
    bit for each replica whose VIEW-CHANGE for `view` it has. `missing` names batches that it lacks."""

    view: Natural
    is_changing_view: bool
    low_watermark: Natural
    last_executed: Natural
    slots: Annotated[bytes, Meta(max_length=WINDOW_MAX)]
    view_changes: Natural
    missing: Annotated[tuple[Digest, ...], Meta(max_length=64)]
    replica: ReplicaId


class Decided(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=10):
    """DECIDED: these digests are committed at its sender. With f + 1 equal claims a replica that lags executes them."""

    entries: Annotated[tuple[Chosen, ...], Meta(max_length=WINDOW_MAX)]
    replica: ReplicaId


class FetchBatches(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=11):
    """FETCH-BATCHES: asks for the batches with these digests."""

    digests: Annotated[tuple[Digest, ...], Meta(max_length=64)]
    replica: ReplicaId


class Batches(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=12):
    """BATCHES: the response to FETCH-BATCHES. The batches are attachments, authenticated by their digests."""

    replica: ReplicaId


class Inspect(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=13):
    """INSPECT: a client asks one replica for its status. The runtime answers it, not the core."""

    client: ClientId
    nonce: Natural


class StepDown(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=32):
    """STEP-DOWN: an administrator asks the primary to hand over, so that `view` may begin (VC-10). An INSPECTION
    answers it, with a `StepDownRefusal` or null in JSON."""

    client: ClientId
    nonce: Natural
    view: Natural


class StepDownRefusal(IntEnum):
    """Why a replica ignores a STEP-DOWN."""

    NO_ADMINISTRATOR = 0
    NO_PERMIT = 1
    OTHER_VIEW = 2
    """It is not the primary, or the view is not among the next n - 1."""


class Inspection(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=14):
    """INSPECTION: the response to INSPECT, with a JSON status report. `messages.proofs` uses it too."""

    nonce: Natural
    report: Annotated[bytes, Meta(max_length=1 << 20)]
    replica: ReplicaId


TreePath = Annotated[tuple[Annotated[int, Meta(ge=0, lt=2**32)], ...], Meta(max_length=16)]
"""A node of a service's checkpoint tree: () is its root."""


class FetchState(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=15):
    """FETCH: asks for these nodes of the tree of a checkpoint. Without paths it asks for the root entry (facts 4.3)."""

    sequence_number: Natural
    paths: Annotated[tuple[TreePath, ...], Meta(max_length=256)]
    replica: ReplicaId


class StatePieces(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=16):
    """META-DATA and DATA: tree nodes, attached in the order of `paths` and authenticated by their digests.

    Without paths it is the root entry: the core's tables and the digest of the service's tree."""

    sequence_number: Natural
    paths: Annotated[tuple[TreePath, ...], Meta(max_length=256)]
    replica: ReplicaId


class NewKey(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=17):
    """NEW-KEY: the sender's session keys are now derived from `key_share` (facts 3.8). The counter increases
    with each NEW-KEY. Signed."""

    counter: Natural
    key_share: PublicKeyShare
    replica: ReplicaId


BACKUP_PATHS_MAX: Final = 64
"""Maximum number of nodes requested per FETCH-BACKUP."""
BackupPaths = Annotated[tuple[TreePath, ...], Meta(max_length=BACKUP_PATHS_MAX)]


class FetchBackup(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=18):
    """FETCH-BACKUP: an administrator asks for nodes of a checkpoint. Without paths it asks for the root entry.

    Sequence number 0 means the stable checkpoint. All requests of one backup have the same nonce."""

    client: ClientId
    nonce: Natural
    sequence_number: Natural
    paths: BackupPaths


class BackupPieces(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=19):
    """BACKUP-PIECES: tree nodes, attached in the order of `paths` and authenticated by their digests.

    Without paths it is the root entry: the core's tables, the digest of the service's tree, and the CHECKPOINTs that
    certify them. `answer` is a `BackupAnswer`. A refusal has no attachments."""

    client: ClientId
    nonce: Natural
    sequence_number: Natural
    paths: BackupPaths
    answer: Annotated[int, Meta(ge=0, lt=16)]
    replica: ReplicaId


class FetchLog(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=27):
    """FETCH-LOG: a newcomer asks for the batches with these `digests`, or without any, for the DECIDED claims above
    sequence number `after`. `fetched_bytes` is the progress of its state transfer, or 0 if none is running."""

    client: ClientId
    after: Natural
    digests: Annotated[tuple[Digest, ...], Meta(max_length=64)]
    fetched_bytes: Natural


class LogEntries(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=28):
    """LOG-ENTRIES: the response to FETCH-LOG. It has either DECIDED claims, or batches as attachments."""

    client: ClientId
    entries: Annotated[tuple[Chosen, ...], Meta(max_length=WINDOW_MAX)]
    replica: ReplicaId


class NewConfiguration(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=23):
    """NEW-CONFIGURATION: the last checkpoint of this configuration is stable at its sender, and the transition with
    this digest follows (`messages.members`). Signed."""

    digest: Digest
    replica: ReplicaId
    epoch: Natural


class Stuck(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=31):
    """STUCK: the sender's stance on the operation at `position` of a batch. Only `Stance.STUCK` is answered.
    Signed, so that a quorum of votes convinces every replica."""

    sequence_number: Natural
    digest: Digest
    position: Annotated[int, Meta(ge=FIRST_SHARE, lt=2**32)]
    stance: Stance
    replica: ReplicaId
    round: Annotated[int, Meta(ge=0, lt=2**32)] = 0
    """From 1 on. Before state format 6 there is only one vote, and the field is not sent."""


ToClient = Reply | ReadReply | BackupPieces | LogEntries
"""The messages that name the client whom they are for."""
FromReplica = (
    PrePrepare
    | Prepare
    | Commit
    | Checkpoint
    | ViewChange
    | NewView
    | Status
    | Decided
    | FetchBatches
    | Batches
    | Inspection
    | FetchState
    | StatePieces
    | NewKey
    | NewConfiguration
    | Stuck
    | ToClient
)
FromClient = Request | Inspect | StepDown | FetchBackup | FetchLog | Read | Await | ForProofs
Message = FromReplica | FromClient


class Batch(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The batch at one sequence number: a proposed time and request frames.

    Its digest covers the time and the digests of the requests, but not their authentication. Beside a PRE-PREPARE,
    and only there, the digest of a large request may stand in its place."""

    time: Natural
    requests: Annotated[tuple[bytes, ...], Meta(max_length=REQUESTS_MAX)]


class Outcome:
    """How a request ended. The replicated state decides that, so all correct replicas say the same."""

    EXECUTED: Final = 0
    SESSION_OPENED: Final = 1
    SESSION_CLOSED: Final = 2
    DENIED: Final = 3
    STALE: Final = 4
    READ_ONLY: Final = 5
    """The client is read-only. Operations that might write were skipped and have no result; the rest were executed."""
    DISK_FULL: Final = 6
    """Not executed: the operations may grow the state, and the disks are nearly full."""
    SESSION_EXPIRED: Final = 7
    """The session is closed, and no copy of this request was executed. It may be sent in another session (SESS-3)."""
    ABORTED: Final = 8
    """The last operation in the reply was dropped (GUARD-4) or is suspended (STUCK-9), and changed nothing. Those
    before it were executed."""


class BackupAnswer:
    """Status codes of the response to FETCH-BACKUP."""

    GIVEN: Final = 0
    NO_ADMINISTRATOR: Final = 1
    NOT_HELD: Final = 2
    """The replica does not have that checkpoint any more, or has not taken one yet."""
    BUSY: Final = 3
    """The replica serves another backup, or this one has used up its allowance for now."""


class SlotFlag:
    """Bit flags for the phases that a slot has reached, in a STATUS."""

    PRE_PREPARED: Final = 1
    PREPARED: Final = 2
    COMMITTED: Final = 4
