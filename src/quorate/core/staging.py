"""State transfer and repair for a service whose state is on disk, and may be larger than memory (`ports.StoredTree`).

The rules of `state_transfer` stay as they are. But nodes that come are not collected in memory: the service writes
them to its disk, and says which ones it lacks. It also finds its own damage, whenever it reads a node.
"""

from __future__ import annotations

from typing import Final

from quorate.core.context import Core
from quorate.core.ports import StoredTree
from quorate.core.transfer import Transfer

DAMAGED: Final = "the store on disk is damaged; what is damaged is fetched"
DISK_PAUSE: Final = 5_000
"""Microseconds between a transfer's checks of whether the disk has caught up."""


def notice_damage(core: Core) -> None:
    """DISK-8: if the store reports damage, stop executing until the damaged nodes have been fetched."""
    tree = core.hooks.stored_tree
    if tree is None or tree.damage is None or core.transfer is not None:
        return
    if core.checkpoints.hashing is not None:  # it would never get a digest, and no transfer begins before it has one
        core.checkpoints.hashing = core.guard.checkpoint = core.guard.unfrozen = None
    if not core.scrub.damaged:
        core.scrub.note(())
        core.refuse("STATE", DAMAGED, core.replica_id)
        core.note("state-damaged", sequence_number=core.log.low_watermark, reason=tree.damage)
    if core.diverged_at is None:
        want_state(core)


def check_whole(core: Core) -> None:
    """Have every node of the stable checkpoint verified during recovery. A normal start reads only the root."""
    tree = core.hooks.stored_tree
    if tree is not None and core.log.low_watermark:
        tree.distrust()
        if core.diverged_at is None:
            want_state(core)


def want_state(core: Core) -> None:
    """Request a transfer of the stable checkpoint or a later one.

    `diverged_at` is set below it, so that the stable checkpoint is still served to peers: each node is verified before
    it is sent, and replicas with different damage must be able to repair one another.
    """
    core.diverged_at = max(core.log.low_watermark - 1, 0)


def is_staged(core: Core, transfer: Transfer, tree: StoredTree) -> bool:
    """ST-7: queue more of the nodes that the store lacks. Return whether it has the whole checkpoint."""
    if transfer.tables is None:
        return False
    lacking = tree.find_lacking()
    if lacking is None:
        transfer.looks_at = core.now + DISK_PAUSE
    else:
        transfer.looks_at = core.now
        transfer.wanted.update(lacking)
        transfer.note_answer(core.now, core.status_interval)  # searching the local disk is no peer's delay
    return tree.is_gathered()


def make_room(core: Core) -> None:
    """ST-8: discard the old state, as it may not fit on the disk beside the fetched one.

    This is done only for a later checkpoint that a quorum has signed, so f + 1 correct replicas have it on disk.
    """
    tree, transfer = core.hooks.stored_tree, core.transfer
    if tree is None or transfer is None or transfer.tables is None or transfer.sequence_number <= core.last_executed:
        return
    is_in_transition = (transfer.sequence_number, transfer.digest) == core.succession.first
    if is_in_transition or len(transfer.certificate) >= core.quorums.quorum:
        tree.make_room()
