"""DISK-2: rebuild a replica from its records, so that it never contradicts a vote cast before the restart.

The service that is given to the core must be in the state of the stable checkpoint among the records, or in its
first state if there is none. The storage that kept the records kept that state too. If the state is damaged, it is
fetched from the others before anything is executed (DISK-4). Damaged votes cannot be fetched from anyone.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from quorate.core import checkpoints, epochs, newcomers, reconfiguration, recovery, session_keys, staging, view_change
from quorate.core.context import Core
from quorate.core.log import Phase, Slot, Vote, open_batch
from quorate.core.new_view import Choice
from quorate.core.state import HeldCheckpoint, Mode
from quorate.core.tables import TablesSnapshot, decode_snapshot
from quorate.core.vouchers import Target
from quorate.errors import AuthenticationFailed, InvariantViolation, require
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.digests import checkpoint_digest
from quorate.messages.protocol import Checkpoint, NewView, Prepare, PreparedClaim, PrePrepare, ViewChange
from quorate.messages.records import (
    BatchRecord,
    CheckpointRecord,
    DecidedRecord,
    KeyRecord,
    PreparedRecord,
    PrePreparedRecord,
    ProposingRecord,
    Record,
    RecoveryRecord,
    StableRecord,
    ViewRecord,
    current_records,
)


def restore(core: Core, records: Iterable[Record], lost_votes: bool = False) -> None:
    """Apply the records to a fresh core. A replica that lost its votes recovers, and so does one whose last recovery
    did not end. If no peer can help, or it cannot generate keys, it stays silent."""
    kept: dict[type, list[Record]] = {}
    for record in current_records(records, core.configuration.border, partial(is_authentic, core)):
        kept.setdefault(type(record), []).append(record)
    if lost_votes or RecoveryRecord(False) in kept.get(RecoveryRecord, ()):
        restore_without_votes(core, kept)
    else:
        restore_checkpoints(core, kept)
        restore_keys(core, kept)
    choose_mode(core)
    if core.mode is Mode.NORMAL:
        restore_view(core, kept)
        restore_log(core, kept)
        restore_promise(core, kept)
        if ProposingRecord(core.view, False) in kept.get(ProposingRecord, ()):
            core.hand_overs.crashed = core.view


def succeed(core: Core, old: Core) -> None:
    """Initialise the core of a new configuration from its predecessor in the same process."""
    reconfiguration.inherit(core, old)
    core.succession.has_lost_votes = old.succession.has_lost_votes
    choose_mode(core)
    core.next_sequence_number = core.last_executed + 1


def choose_mode(core: Core) -> None:
    """Set the replica's initial mode. Any votes below the first checkpoint belong to an earlier configuration."""
    reconfiguration.notice(core)
    if core.replica_id == core.replica_count:
        core.mode = Mode.LEARNING
    elif core.log.low_watermark < core.succession.first.sequence_number:
        core.mode = Mode.JOINING
    else:
        core.mode = newcomers.mode_of_member(core)
    if core.succession.has_lost_votes and core.mode in (Mode.LEARNING, Mode.JOINING):
        core.persist(RecoveryRecord(False))  # before any checkpoint, which would make the records look intact


def restore_without_votes(core: Core, kept: dict[type, list[Record]]) -> None:
    """REC-2: restore only the key counter and a stable checkpoint with a valid certificate. Without such a checkpoint,
    start empty."""
    core.succession.has_lost_votes = True
    stable = next(iter(kept.get(StableRecord, ())), None)
    if isinstance(stable, StableRecord) and not recovery.is_certified(core, stable):
        kept = {KeyRecord: kept.get(KeyRecord, [])}
        core.service.install(0, {(): b""})
    restore_checkpoints(core, kept)
    staging.check_whole(core)
    restore_keys(core, kept)


def restore_promise(core: Core, kept: dict[type, list[Record]]) -> None:
    """RO-2: restore the lowest sequence number at which reads may be answered.

    It covers everything prepared, decided or checkpointed here, as clients may have seen it. A fetched checkpoint
    cannot be rebuilt from the records, and is marked as lost.
    """
    decided = {number for number, slot in core.log.slots.items() if slot.decided is not None}
    taken = [record for record in kept.get(CheckpointRecord, ()) if isinstance(record, CheckpointRecord)]
    held = {record.sequence_number: record.digest for record in taken}
    newest = max(held, default=0)
    core.reads.promised = max(core.last_executed, *core.log.prepared_claims, *decided, newest)
    core.reads.changed_at = core.last_executed
    if not decided.issuperset(range(core.last_executed + 1, newest + 1)):
        core.checkpoints.lost = Target(newest, held[newest])


def restore_keys(core: Core, kept: dict[type, list[Record]]) -> None:
    """Restore the key counter, and the peers' keys that are in the recovery table.

    Peers still use this replica's previous session keys, which are gone, so a NEW-KEY is scheduled at once.
    """
    for row in core.tables.recoveries.rows.values():
        if row.replica != core.replica_id:
            session_keys.take(core, row.replica, row.counter, row.key_share)
    record = next(iter(kept.get(KeyRecord, ())), None)
    if isinstance(record, KeyRecord):
        core.keys.counter = record.counter
        core.keys.due = 0


def restore_checkpoints(core: Core, kept: dict[type, list[Record]]) -> None:
    """Resume from the stable checkpoint, the low watermark. Committed batches above it are replayed."""
    stable = next(iter(kept.get(StableRecord, ())), None)
    if stable is None:
        checkpoints.hold(core, 0, core.tables.snapshot())
        return
    assert isinstance(stable, StableRecord)
    sequence_number = stable.sequence_number
    record = next((one for one in kept.get(CheckpointRecord, ()) if one.key() == ("checkpoint", sequence_number)), None)
    if not isinstance(record, CheckpointRecord) or record.digest != stable.digest:
        raise InvariantViolation(f"the stable checkpoint {sequence_number} is not among the records: they are damaged")
    tables = decode_snapshot(record.tables)
    core.tables.restore(tables)
    if sequence_number > core.succession.first.sequence_number:  # else the previous members signed it
        core.checkpoints.stable_certificate = stable.certificate
    core.last_executed = core.log.low_watermark = sequence_number
    for frame in core.checkpoints.stable_certificate:  # peers do not resend these, and a fetch may need them
        message = decode(decode_envelope(frame).payload)
        assert isinstance(message, Checkpoint)
        core.checkpoints.vouchers.add(message, frame)
    if checkpoints.hold(core, sequence_number, tables).digest != stable.digest:
        distrust_state(core, record, tables)


def distrust_state(core: Core, record: CheckpointRecord, tables: TablesSnapshot) -> None:
    """DISK-4: mark the service's state as damaged, because it does not match the stable checkpoint.

    The votes are intact. Nothing is executed or served until the differences have been fetched.
    """
    require(checkpoint_digest(record.service_digest, tables.digest()) == record.digest, "records agree")
    core.checkpoints.held[record.sequence_number] = HeldCheckpoint(record.digest, record.service_digest, tables)
    core.diverged_at = record.sequence_number
    core.note("state-damaged", sequence_number=record.sequence_number)


def restore_view(core: Core, kept: dict[type, list[Record]]) -> None:
    """Restore the view, and resume an interrupted view change or reinstall the digests of the view's NEW-VIEW."""
    views = (one for one in kept.get(ViewRecord, ()) if isinstance(one, ViewRecord))
    records = {one.is_changing_view: one for one in views}
    entered, left = records.get(False), records.get(True)
    if entered is not None:
        core.views.view = entered.view
        core.views.new_view_frame = entered.frame
    if entered is not None and (left is None or left.view <= entered.view):
        envelope = decode_envelope(entered.frame)
        message = decode(envelope.payload)
        require(isinstance(message, NewView), "a view record of a view holds the NEW-VIEW that it was entered by")
        assert isinstance(message, NewView)
        core.views.epochs = epochs.epochs_of(message)
        view_change.choose(core, Choice(message.checkpoint, message.chosen), envelope.attachments)
    elif left is not None:
        restore_view_change(core, left)


def is_authentic(core: Core, frame: bytes) -> bool:
    """Whether a frame is authentic in the core's configuration (MEMBER-5)."""
    try:
        return bool(core.auth.open(frame))
    except AuthenticationFailed:
        return False


def restore_view_change(core: Core, record: ViewRecord) -> None:
    """Resume a view change that was in progress at shutdown."""
    core.views.view = record.view
    core.mode = Mode.VIEW_CHANGE
    message = decode(decode_envelope(record.frame).payload)
    require(isinstance(message, ViewChange), "a view record of a view change holds a VIEW-CHANGE")
    assert isinstance(message, ViewChange)
    core.views.view_changes[core.replica_id] = (message, record.frame)


def restore_log(core: Core, kept: dict[type, list[Record]]) -> None:
    """Restore the batches, Q, P and decisions above the low watermark. The slots of the present view are accepted as
    they were."""
    log = core.log
    for record in kept.get(BatchRecord, ()):
        assert isinstance(record, BatchRecord)
        log.hold(open_batch(record.batch), record.sequence_number)
    for record in by_view(kept.get(PrePreparedRecord, ())):
        if not log.in_window(record.sequence_number):
            continue
        log.note_pre_prepared(record.sequence_number, record.digest, record.view)
        if record.view == core.view and core.mode is Mode.NORMAL:
            slot = log.slot(record.sequence_number)
            slot.digest, slot.phase, slot.proposal = record.digest, Phase.PRE_PREPARED, record.frame
            log.highest_proposed = max(log.highest_proposed, record.sequence_number)
            if core.primary != core.replica_id or core.settings.early_proposals:
                slot.prepares[core.replica_id] = own_prepare(core, slot)
            if core.primary == core.replica_id:
                slot.frame = own_pre_prepare(core, slot)
            core.touched.add(record.sequence_number)
    core.touched.update(log.admit_chosen())
    core.next_sequence_number = max(log.low_watermark, log.covered, log.highest_proposed) + 1
    for record in kept.get(PreparedRecord, ()):
        assert isinstance(record, PreparedRecord)
        if not log.in_window(record.sequence_number):
            continue
        log.prepared_claims[record.sequence_number] = PreparedClaim(
            record.sequence_number, record.digest, record.view, record.certificate
        )
        if record.view == core.view and core.mode is Mode.NORMAL:
            slot = log.slot(record.sequence_number)
            slot.phase = Phase.PREPARED
            slot.commits[core.replica_id] = Vote(core.view, record.digest, b"")
    for record in kept.get(DecidedRecord, ()):
        assert isinstance(record, DecidedRecord)
        if log.in_window(record.sequence_number):
            log.slot(record.sequence_number).decided = record.digest


def by_view(records: Iterable[Record]) -> list[PrePreparedRecord]:
    """Sort the records of Q by view. Q evicts in insertion order, so the oldest must be inserted first."""
    return sorted((one for one in records if isinstance(one, PrePreparedRecord)), key=lambda one: one.view)


def own_pre_prepare(core: Core, slot: Slot) -> bytes:
    """Rebuild and authenticate a PRE-PREPARE that was persisted before the restart, and perhaps never sent."""
    assert slot.digest is not None
    batch = core.log.batch(slot.digest)
    if batch is None or slot.sequence_number <= core.log.covered:
        return b""
    return core.auth.seal(PrePrepare(core.view, slot.sequence_number, slot.digest, core.replica_id), (batch.data,))


def own_prepare(core: Core, slot: Slot) -> Vote:
    """Rebuild and authenticate a PREPARE that this replica sent before the restart."""
    assert slot.digest is not None
    message = Prepare(core.view, slot.sequence_number, slot.digest, core.replica_id)
    return Vote(core.view, slot.digest, core.auth.seal(message) if core.signs_everything else b"")
