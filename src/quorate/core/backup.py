"""Handing a checkpoint to an administrator who makes a backup of a running cluster (docs/operations/backup.md).

He gets the same as a peer that fetches a state: the nodes of a held checkpoint. It costs the replica no more. A
quorum vouches for the digest of each node, so the reader need not believe who sends them.
"""

from __future__ import annotations

from typing import Final

from quorate.core import admission, allowance, pieces, state_transfer
from quorate.core.context import Core
from quorate.core.ports import Opened, stored_tree_of
from quorate.core.state import HeldCheckpoint
from quorate.core.vouchers import Target
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import BackupAnswer, BackupPieces, Checkpoint, FetchBackup

READER: Final = -1
"""The backup's id among the peers that fetch something. So there is one backup at a time."""


def on_fetch_backup(core: Core, opened: Opened) -> None:
    """BACKUP-1: only an administrator gets the checkpoint, by the access table as it is executed here. Other clients
    are told so.
    """
    message = opened.message
    assert isinstance(message, FetchBackup)
    if not core.tables.may_administer(message.client):
        admission.note_refusal(core, "FetchBackup", admission.NO_ADMINISTRATOR, message.client.hex()[:8])
        refuse(core, message, BackupAnswer.NO_ADMINISTRATOR)
        return
    sequence_number = message.sequence_number or core.log.low_watermark
    held = core.checkpoints.held.get(sequence_number)
    if held is None or not held.has_state or sequence_number in (0, core.diverged_at):
        refuse(core, message, BackupAnswer.NOT_HELD)
    elif not take_turn(core, message):
        refuse(core, message, BackupAnswer.BUSY)
    else:
        if stored_tree_of(core.service) is not None:  # its backup may take hours, and the pin costs no memory
            core.pins.pop(READER, None)
        state_transfer.pin(core, READER, sequence_number)
        give(core, message, sequence_number, held)


def take_turn(core: Core, message: FetchBackup) -> bool:
    """BACKUP-2: one backup is served at a time, within an allowance of bytes. Its checkpoint is kept for a bounded
    time after its last question. Until then another backup has to wait.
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
    """Send the root entry with the CHECKPOINTs that vouch for it, or as many nodes as one answer may hold."""

    def root_entry() -> tuple[bytes, ...]:
        return *pieces.root_entry_of(held), *vouching_for(core, Target(sequence_number, held.digest))

    found = pieces.look_up(core, READER, sequence_number, message.paths, root_entry)
    allowance.charge(core, READER, max(1, len(message.paths)), found.size)
    given = BackupPieces(
        message.client, message.nonce, sequence_number, found.paths, BackupAnswer.GIVEN, core.replica_id
    )
    core.reply(given, found.pieces)


def vouching_for(core: Core, target: Target) -> tuple[bytes, ...]:
    """The CHECKPOINTs that are known here for exactly this checkpoint. It may be stable here by a certificate for
    later ones (CP-5). Then others know more of them, and the reader puts together what all know."""
    frames = set(core.checkpoints.vouchers.frames(target))
    for frame in core.checkpoints.stable_certificate:
        message = decode(decode_envelope(frame).payload)
        assert isinstance(message, Checkpoint)
        if Target(message.sequence_number, message.digest) == target:
            frames.add(frame)
    return tuple(sorted(frames))


def refuse(core: Core, message: FetchBackup, why: int) -> None:
    """Say why nothing is given."""
    core.reply(
        BackupPieces(message.client, message.nonce, message.sequence_number, message.paths, why, core.replica_id)
    )
