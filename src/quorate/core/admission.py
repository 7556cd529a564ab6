"""Admission checks for incoming messages: one pure predicate per message type.

Each docstring lists the paper's conditions. A predicate returns None if they all hold, or else the reason for refusal.
A refused message leaves the state unchanged. `auth` has already authenticated the sender.
"""

from __future__ import annotations

from typing import Final

from quorate.core import missing_proposals
from quorate.core.context import Core
from quorate.core.disk_table import OUT_OF_TURN
from quorate.core.log import OpenBatch, Slim
from quorate.core.members import SAID_BEFORE
from quorate.core.new_view import impossibility, refuted
from quorate.core.ports import Opened
from quorate.core.quorum import primary_of
from quorate.core.recoveries import AHEAD, OUTDATED, RECOVERED, recovery_point
from quorate.core.state import Mode
from quorate.core.waiting import key_of
from quorate.errors import AuthenticationFailed, MalformedMessage
from quorate.messages.codec import Envelope, encode
from quorate.messages.protocol import (
    Batches,
    Checkpoint,
    Commit,
    Decided,
    FetchBatches,
    FromReplica,
    NewConfiguration,
    NewView,
    Prepare,
    PreparedClaim,
    PrePrepare,
    Request,
    StatePieces,
    ViewChange,
)

Reason = str | None
"""The reason for refusing a message, or None if it is accepted."""

EARLY: Final = "for a view that is not entered yet"
BEYOND: Final = "above the high watermark"
LAGS: Final = frozenset({EARLY, BEYOND, AHEAD})
"""Refusals that trigger a STATUS, because this replica may be lagging."""
LEFT: Final = "for a view that was entered or left"
DONE: Final = "at or below the low watermark"
KNOWN: Final = "already accepted"
OLDER: Final = "not newer than its sender's last"
OWN: Final = "from this replica itself"
OTHER: Final = "another digest was accepted"
UNWANTED: Final = "nothing is missing"
NOT_HELD: Final = "its checkpoint is not held here"
UNSIGNED: Final = "not signed, of a client that has to sign"
NEW_FORM: Final = "authenticated by its digest before `quorate upgrade`"
NO_ADMINISTRATOR: Final = "of a client that is no administrator"
TOO_MUCH: Final = "asks for more than its allowance"
FAR_AHEAD: Final = "too large to be held so far ahead"
BATCHES_AHEAD: Final = 16
"""Limit on batches held ahead of execution, in multiples of `batch_bytes_max`."""
SMALL_PART: Final = 16
"""Batches of up to `batch_bytes_max / SMALL_PART` bytes are exempt from `BATCHES_AHEAD`: the window bounds their
total."""
_PAST: Final = {LEFT, DONE, KNOWN, OLDER, OUTDATED, RECOVERED, SAID_BEFORE, OUT_OF_TURN}
ORDINARY: Final = LAGS | _PAST | {FAR_AHEAD, UNWANTED, NOT_HELD, OWN, TOO_MUCH, UNSIGNED, NEW_FORM}
"""Refusals that can occur without a faulty sender. All others count as incidents."""

CARRIERS: Final = frozenset({PrePrepare, NewView, Batches, StatePieces})
"""Message types that may have attachments."""
FIXED: Final = frozenset({PrePrepare, Prepare, Commit, Checkpoint, NewConfiguration})
"""Message types of bounded size, which are embedded in certificates and NEW-VIEWs."""
FIXED_BYTES_MAX: Final = 128
ENVELOPE_BYTES_MAX: Final = 16
"""Maximum envelope overhead beyond payload and authentication."""


def refuse(core: Core, message: FromReplica, reason: str) -> None:
    """Record a refusal, and schedule a STATUS if it suggests that this replica is lagging."""
    if reason in LAGS:
        core.ask_soon()
    note_refusal(core, type(message).__name__, reason, message.replica)


def note_refusal(core: Core, kind: str, reason: str, sender: object) -> None:
    """Record a refusal. It counts as an incident unless its reason is in `ORDINARY`."""
    if reason in ORDINARY:
        core.pass_over(kind, reason, sender)
    else:
        core.refuse(kind, reason, sender)


def accept_frame(opened: Opened) -> Reason:
    """FRAME-1: reject padded frames. Stored frames are embedded in certificates and NEW-VIEWs, which must fit the frame
    limit whatever f faulty replicas send. So:

    - only `CARRIERS` may have attachments, or bytes after the envelope;
    - the payload of a vote or a VIEW-CHANGE must use the shortest encoding.
    """
    message, envelope = opened.message, opened.envelope
    kind = type(message)
    if kind not in CARRIERS:
        if envelope.attachments:
            return "something travels beside it"
        if len(opened.frame) > len(envelope.payload) + len(envelope.authentication) + ENVELOPE_BYTES_MAX:
            return "longer than what it says"
    if kind in FIXED and len(envelope.payload) > FIXED_BYTES_MAX:
        return "longer than what it says"
    if kind is ViewChange and len(envelope.payload) != len(encode(message)):
        return "longer than what it says"
    return None


def accept_form(core: Core, request: Opened) -> Reason:
    """REQ-6: accept a request authenticated by its digest only once the state format excludes older replicas.

    An older replica would consider it forged, so accepting it earlier would let a client force a view change. A replica
    that has not yet executed the format change refuses the request, and the client retransmits it.
    """
    return NEW_FORM if request.is_by_digest and not core.takes_digests else None


def accept_request(core: Core, message: Request, frame: bytes) -> Reason:
    """REQ-1: a request is queued if

    - it is not larger than the cluster's limit;
    - it has operations, or opens a session, or the configuration allows empty requests (EXEC-3);
    - its sender is entitled to submit it (`may_wait`).
    """
    if len(frame) > core.settings.request_bytes_max:
        return "larger than request_bytes_max"
    if _lacks_operations(core, message):
        return "neither operations of a session nor the opening of one"
    return may_wait(core, message, frame)


def _lacks_operations(core: Core, request: Request) -> bool:
    return bool(request.session) and not request.operations and not core.takes_empty_requests


def may_wait(core: Core, message: Request, frame: bytes) -> Reason:
    """Check whether a request may be queued for execution, which starts the view-change timer.

    - A suspected client must sign it, because its MACs may be valid at this replica only (REQ-3).
    - The local access table must list the client as active, and as an administrator if the request changes the table
      (ACCESS-3). Execution makes the final check. Clients are never demoted, so a non-administrator never was one and
      is told at once.
    - A replica may request recovery (REC-1) or report on its disk (SPACE-1). A newcomer may report that it is ready
      (MEMBER-2).
    """
    if message.client in core.doubted and not core.auth.is_signed_request(frame):
        return UNSIGNED
    if core.tables.disk_report(message) is not None:
        return None if core.tables.disks.is_next(message) else OUT_OF_TURN
    if core.tables.recoveries.replica_of(message.client) is not None:
        return core.tables.recoveries.doubt_request(message)
    if core.tables.members.readiness(message.client) is not None:
        return core.tables.members.doubt_request(message)
    if not core.tables.may_use(message.client):
        return "of an unknown client"
    if message.session == 0 and message.operations and not core.tables.may_audit(message.client):
        return NO_ADMINISTRATOR
    return None


def accept_pre_prepare(core: Core, message: PrePrepare) -> Reason:
    """PP-1: a backup accepts PRE-PREPARE(v, n, d) from the primary if (OSDI'99 4.2)

    - it is in view v and v's primary sent it;
    - h < n <= H, so that a faulty primary cannot exhaust the sequence numbers (P5);
    - it accepted no PRE-PREPARE for (v, n) with another digest (P2);
    - n is above the sequence numbers that the NEW-VIEW of v covers.
    """
    if message.replica != primary_of(message.view, core.replica_count):
        return "not from the primary of its view"
    if message.view != core.view or core.mode is not Mode.NORMAL:
        return _not_in_view(core, message.view)
    if core.is_primary:
        return OWN
    if not core.log.in_window(message.sequence_number):
        return _outside_window(core, message.sequence_number)
    slot = core.log.slots.get(message.sequence_number)
    if slot is not None and slot.digest is not None:
        return KNOWN if slot.digest == message.digest else OTHER
    if message.sequence_number <= core.log.covered:
        return "the NEW-VIEW of its view speaks of this number"
    return None


def accept_batch(core: Core, digest: bytes, batch: OpenBatch | Slim) -> Reason:
    """PP-2: accept the batch attached to a PRE-PREPARE if it

    - has the digest that the PRE-PREPARE names;
    - orders no more, and no larger, requests than the cluster's limits allow (P13).
    """
    if batch.digest != digest:
        return "the batch has another digest"
    if len(batch.digests) > core.settings.batch_requests_max:
        return "more requests than batch_requests_max"
    if batch.size > core.settings.batch_bytes_max + 64 * len(batch.frames) + 1024:
        return "larger than batch_bytes_max"
    for request, frame in zip(batch.requests, batch.frames, strict=True):
        if len(frame) > core.settings.request_bytes_max or _lacks_operations(core, request):
            return "a request in the batch is not acceptable"
    return None


def accept_ahead(core: Core, sequence_number: int, size: int) -> Reason:
    """PP-6: limit the memory and disk used by large batches that cannot be executed yet.

    A refused batch is retransmitted when STATUS reports it missing. The next batch to execute is never refused.
    """
    limit = core.settings.batch_bytes_max
    if size <= limit // SMALL_PART or sequence_number <= core.last_executed + 1:
        return None
    ahead = (core.log.body_bytes(slot) for number, slot in core.log.slots.items() if number > core.last_executed)
    return FAR_AHEAD if sum(ahead) + size > max(BATCHES_AHEAD, 2 * core.settings.batches_in_flight) * limit else None


def first_unauthentic_request(core: Core, batch: OpenBatch, begin: int = 0) -> int | None:
    """PP-3: return the index of the first request, from *begin* on, that fails authentication, or None.

    A request passes if it was already received from its client, or has a valid signature or MAC (facts 2.2).
    """
    for place in range(begin, len(batch.requests)):
        request = batch.requests[place]
        held = core.waiting.get(*key_of(request))
        if held is not None and held.digest == batch.digests[place]:
            continue
        try:
            opened = core.auth.open(batch.frames[place], batch.digests[place])
        except (AuthenticationFailed, MalformedMessage):
            return place
        if accept_form(core, opened) is not None:
            return place
    return None


def accept_vote(core: Core, message: Prepare | Commit) -> Reason:
    """PREP-2, COM-2: a PREPARE or COMMIT counts if (OSDI'99 4.2)

    - h < n <= H;
    - it is for the view that this replica is in (one for a higher view is kept as EARLY);
    - a PREPARE is not from the primary of its view, which sends none (B4), unless early proposals are on (EARLY-1).
    """
    if not core.log.in_window(message.sequence_number):
        return _outside_window(core, message.sequence_number)
    is_of_primary = type(message) is Prepare and message.replica == primary_of(message.view, core.replica_count)
    if is_of_primary and not core.settings.early_proposals:
        return "a PREPARE in the name of the primary"
    if message.view != core.view or core.mode is not Mode.NORMAL:
        return _not_in_view(core, message.view)
    return None


def accept_epoch(core: Core, replica: int, epoch: int, reached: int | None = None) -> Reason:
    """EPOCH-1: accept a signed message about votes only if *epoch* is its sender's recovery epoch in the local tables.

    An epoch above the last executed sequence number means that this replica is lagging. *reached*, the sender's
    sequence number, must not be below the epoch's recovery point.
    """
    if epoch and reached is not None and reached < recovery_point(epoch, core.settings):
        return "of a recovery epoch whose recovery point is not reached"
    return core.tables.recoveries.doubt_epoch(replica, epoch, core.last_executed)


def accept_checkpoint(core: Core, message: Checkpoint) -> Reason:
    """CP-2: accept a CHECKPOINT at a multiple of K above the low watermark, in its sender's recovery epoch.

    An epoch that is not known here yet is accepted too, because a lagging replica needs the CHECKPOINT to catch up.
    """
    reason = accept_epoch(core, message.replica, message.epoch, message.sequence_number)
    if reason not in (None, AHEAD):
        return reason
    if message.sequence_number % core.settings.checkpoint_interval:
        return "not at a multiple of the checkpoint interval"
    return DONE if message.sequence_number <= core.log.low_watermark else None


def accept_view_change(core: Core, message: ViewChange) -> Reason:
    """VC-2: a VIEW-CHANGE is recorded if

    - it is for this replica's view or a later one, and newer than the last of its sender (B5);
    - its contents are possible (`possible_view_change`).
    """
    if message.view < core.view or (message.view == core.view and core.mode is Mode.NORMAL):
        return LEFT
    present = core.views.view_changes.get(message.replica)
    if present is not None and present[0].view >= message.view:
        return OLDER
    return possible_view_change(core, message)


def possible_view_change(core: Core, message: ViewChange) -> Reason:
    """VC-3: a correct replica could have sent this VIEW-CHANGE for view v if (facts 2.3)

    - C has its sender's low watermark h, lies in [h, h + L] at multiples of K, each once;
    - P and Q lie in (h, h + L] and in views below v; P has each number once, Q each (number, digest) once, and no more
      digests per number than a correct replica keeps;
    - with everything signed, each element of P carries its prepared certificate (B7), with MACs none does;
    - its recovery epoch is its sender's, whose low watermark has passed the recovery point of that epoch.
    """
    low, window = message.low_watermark, core.log.window
    if (reason := impossibility(message, window, core.settings.checkpoint_interval)) is not None:
        return reason
    if len(message.pre_prepared) > (core.quorums.faults + 3) * window:
        return "Q is larger than a correct replica's"
    if core.signs_everything and not all(has_certificate(core, claim) for claim in message.prepared):
        return "a prepared certificate of P does not hold"
    if not core.signs_everything and any(claim.certificate for claim in message.prepared):
        return "a claim of P carries a certificate that nobody checks"
    return accept_epoch(core, message.replica, message.epoch, low)


def has_certificate(core: Core, claim: PreparedClaim) -> bool:
    """VC-4: whether an element (n, d, v) of P has a valid prepared certificate.

    That is exactly one PRE-PREPARE(v, n, d) from v's primary and quorum - 1 PREPARE(v, n, d) from distinct backups, all
    signed. With early proposals it is a quorum of PREPAREs.
    """
    if len(claim.certificate) != core.quorums.quorum:
        return False
    primary = primary_of(claim.view, core.replica_count)
    senders: set[int] = set()
    is_proposed = False
    for frame in claim.certificate:
        try:
            opened = core.auth.open(frame)
        except (AuthenticationFailed, MalformedMessage):
            return False
        message = opened.message
        if not isinstance(message, PrePrepare | Prepare):
            return False
        if opened.envelope.attachments or accept_frame(opened) is not None:
            return False
        if (message.sequence_number, message.digest, message.view) != (claim.sequence_number, claim.digest, claim.view):
            return False
        if isinstance(message, PrePrepare):
            is_proposed = is_proposed or message.replica == primary
        elif message.replica != primary or core.settings.early_proposals:
            senders.add(message.replica)
    if core.settings.early_proposals:
        return len(senders) >= core.quorums.quorum
    return is_proposed and len(senders) >= core.quorums.quorum - 1


def accept_new_view(core: Core, message: NewView) -> Reason:
    """NV-2: a NEW-VIEW is examined if

    - its view's primary sent it;
    - this replica can enter its view: it is from another replica, in the sender's recovery epoch, for the view that
      this replica moves to or a later one;
    - or this replica changes view, and it is of a past view and would refute a claim of P (NV-8);
    - it carries between a quorum and n VIEW-CHANGEs. Their contents are checked by `view_change.examine`.
    """
    if message.replica != primary_of(message.view, core.replica_count):
        return "not from the primary of its view"
    is_changing = core.mode is Mode.VIEW_CHANGE
    if is_changing and message.view < core.view:
        reason = None if refuted(core.log.prepared_claims.values(), message) else LEFT
    elif message.replica == core.replica_id:
        reason = OWN
    elif not is_changing and message.view <= core.view:
        reason = LEFT
    else:
        reason = accept_epoch(core, message.replica, message.epoch)
    if reason is not None:
        return reason
    if not core.quorums.quorum <= len(message.view_changes) <= core.replica_count:
        return "without a quorum of VIEW-CHANGEs"
    return None


def accept_decided(core: Core, message: Decided) -> Reason:
    """DEC-1: DECIDED claims are recorded if they name each sequence number once."""
    if len({entry.sequence_number for entry in message.entries}) != len(message.entries):
        return "names a sequence number twice"
    return None


def accept_fetch(core: Core, message: FetchBatches) -> Reason:
    """FETCH-1: accept a request for batches unless it repeats a digest."""
    if len(set(message.digests)) != len(message.digests):
        return "names a digest twice"
    return None


def accept_batches(core: Core, message: Batches, envelope: Envelope) -> Reason:
    """FETCH-2: accept fetched batches only while some are missing, or may be pushed."""
    return None if core.missing or missing_proposals.expects_pushes(core) else UNWANTED


def _not_in_view(core: Core, view: int) -> str:
    entered = core.mode is Mode.NORMAL
    return EARLY if view > core.view or (view == core.view and not entered) else LEFT


def _outside_window(core: Core, sequence_number: int) -> str:
    return BEYOND if sequence_number > core.log.low_watermark else DONE
