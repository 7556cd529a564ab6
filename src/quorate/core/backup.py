"""Serves a checkpoint to an administrator who backs up a running cluster (docs/operations/backup.md).

The reader gets the same tree nodes as a peer during state transfer, at the same cost. A quorum vouches for their
digests, so the reader need not trust the sender.

An increment needs nothing more of a replica: its reader asks only for the nodes that have changed (BACKUP-6).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from quorate.core import admission, allowance, pieces, state_transfer
from quorate.core.context import Core
from quorate.core.ports import Opened
from quorate.core.state import HeldCheckpoint
from quorate.core.vouchers import Target
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.history import HISTORY, PART_BYTES, SOURCES
from quorate.messages.protocol import BackupAnswer, BackupPieces, Checkpoint, FetchBackup

READER: Final = -1
"""The pseudo peer id of the backup reader. There is only one, so backups run one at a time."""


def on_fetch_backup(core: Core, opened: Opened) -> None:
    """BACKUP-1: serve a checkpoint if the local access table lists the client as an administrator or auditor."""
    message = opened.message
    assert isinstance(message, FetchBackup)
    if not core.tables.may_audit(message.client):
        admission.note_refusal(core, "FetchBackup", admission.NO_ADMINISTRATOR, message.client.hex()[:8])
        refuse(core, message, BackupAnswer.NO_ADMINISTRATOR)
        return
    match message.paths:
        case [[tag, part]] if tag == HISTORY:
            give_part(core, message, lambda: stored_history(core, message.sequence_number, part))
        case [[tag, high, low, part]] if tag == SOURCES:
            give_part(core, message, lambda: pieces.stored_sources(core, high, low, part))
        case _:
            give_checkpoint(core, message)


def give_checkpoint(core: Core, message: FetchBackup) -> None:
    """Serve a checkpoint that is held here, and pin it."""
    sequence_number = message.sequence_number or core.log.low_watermark
    held = core.checkpoints.held.get(sequence_number)
    if held is None or not held.has_state or sequence_number in (0, core.diverged_at):
        refuse(core, message, BackupAnswer.NOT_HELD)
    elif not take_turn(core, message):
        refuse(core, message, BackupAnswer.BUSY)
    else:
        if core.hooks.stored_tree is not None:  # its backup may take hours, and the pin costs no memory
            core.pins.pop(READER, None)
        state_transfer.pin(core, READER, sequence_number)
        give(core, message, sequence_number, held)


def take_turn(core: Core, message: FetchBackup) -> bool:
    """BACKUP-2: claim the single backup slot. Return False if another backup holds it, or the rate limit is reached.

    A backup keeps the slot, and its checkpoint pinned, for a bounded time after its last request.
    """
    backup = (message.client, message.nonce)
    pinned = core.pins.get(READER)
    if pinned is not None and core.now < pinned[2] and core.backup != backup:
        return False
    if not allowance.may_answer(core, READER):
        return False
    core.backup = backup
    return True


def give(core: Core, message: FetchBackup, sequence_number: int, held: HeldCheckpoint) -> None:
    """Answer FETCH-BACKUP with the root entry and its certificate, or with as many nodes as fit."""

    def root_entry() -> tuple[bytes, ...]:
        return *pieces.root_entry_of(held), *vouching_for(core, Target(sequence_number, held.digest))

    found = pieces.look_up(core, READER, sequence_number, message.paths, root_entry)
    allowance.charge(core, READER, max(1, len(message.paths)), found.size)
    given = BackupPieces(
        message.client, message.nonce, sequence_number, found.paths, BackupAnswer.GIVEN, core.replica_id
    )
    core.reply(given, found.pieces)


def give_part(core: Core, message: FetchBackup, read: Callable[[], bytes | None]) -> None:
    """Send what *read* returns. That shares the backups' rate limit, but pins no checkpoint."""
    if not allowance.may_answer(core, READER):
        refuse(core, message, BackupAnswer.BUSY)
        return
    number, paths, data = message.sequence_number, message.paths, read()
    allowance.charge(core, READER, 1, PART_BYTES if data is None else len(data))  # a miss may scan a whole segment
    if data is None:
        refuse(core, message, BackupAnswer.NOT_HELD)
    else:
        given = BackupPieces(message.client, message.nonce, number, paths, BackupAnswer.GIVEN, core.replica_id)
        core.reply(given, (data,))


def stored_history(core: Core, after: int, part: int) -> bytes | None:
    """BACKUP-3: return a part of a stored interval. It is not checked here, as the reader verifies it (BACKUP-4)."""
    return None if core.history is None else core.history.read(after, part)


def vouching_for(core: Core, target: Target) -> tuple[bytes, ...]:
    """Return the known CHECKPOINT frames for exactly this checkpoint.

    They may be fewer than a quorum, if later checkpoints made it stable here (CP-5). The reader therefore merges those
    of all replicas.
    """
    frames = set(core.checkpoints.vouchers.frames(target))
    for frame in core.checkpoints.stable_certificate:
        message = decode(decode_envelope(frame).payload)
        assert isinstance(message, Checkpoint)
        if Target(message.sequence_number, message.digest) == target:
            frames.add(frame)
    return tuple(sorted(frames))


def refuse(core: Core, message: FetchBackup, why: int) -> None:
    """Reply with the `BackupAnswer` code *why* and no data."""
    core.reply(
        BackupPieces(message.client, message.nonce, message.sequence_number, message.paths, why, core.replica_id)
    )
