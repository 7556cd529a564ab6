"""DISK-5: scrubbing, a periodic check of the service's state against its digests.

A defect of the memory or of the service may change a part of the state. If somebody writes to that part, the next
checkpoint shows it, as f + 1 others vouch for another digest. If nobody writes to it, the damage would stay hidden,
and be read. So a replica checks a few nodes of its stable checkpoint now and then. Whatever differs from the digest
in the parent node is fetched from the others.
"""

from __future__ import annotations

from typing import Final

from quorate.core import staging
from quorate.core.context import MILLISECOND, Core
from quorate.errors import InvariantViolation
from quorate.messages.tree import NodeKind, Path, child_digests, kind_of_node

NODES_A_ROUND: Final = 32
"""Nodes checked per turn. That takes less than a millisecond."""
DAMAGED: Final = "a partition of the own state has changed by itself; it is fetched"


def settle(core: Core) -> None:
    """Check the next few nodes if that is due, except during a transfer, a repair or checkpoint hashing."""
    scrub, interval = core.scrub, core.settings.scrub_interval_ms
    is_busy = core.transfer is not None or core.diverged_at is not None or core.checkpoints.hashing is not None
    if interval == 0 or is_busy or core.now < scrub.due:
        return
    scrub.due = core.now + MILLISECOND * interval
    number = core.log.low_watermark
    held = core.checkpoints.held.get(number)
    if held is None or not held.has_state:
        return
    if (tree := core.hooks.stored_tree) is not None:
        tree.scrub(number)
        staging.notice_damage(core)
        return
    if number != scrub.sequence_number or not scrub.unread:
        scrub.sequence_number, scrub.unread = number, [((), held.service_digest)]
    for _ in range(NODES_A_ROUND):
        if not scrub.unread:
            scrub.behind = ()
            scrub.passes += 1
            return
        look(core, *scrub.unread.pop())


def look(core: Core, path: Path, digest: bytes) -> None:
    """Verify one node, and queue its children unless this pass has checked them."""
    scrub = core.scrub
    try:
        data = core.service.fetch(scrub.sequence_number, path) or b""
    except InvariantViolation:
        raise
    except Exception as error:  # noqa: BLE001 - whatever a service raises
        core.refuse("SERVICE", f"raised {type(error).__name__}", "fetch")
        scrub.unread.clear()  # inconclusive, so it does not count as damage
        return
    kind = kind_of_node(path, data, digest)
    if kind is None:
        number = scrub.sequence_number
        scrub.note(path)
        core.refuse("STATE", DAMAGED, core.replica_id)
        core.note("state-damaged", sequence_number=number, partition=path)
        core.diverged_at = number
    elif kind is NodeKind.LEAF:
        scrub.behind = path
    else:
        depth = len(path) + 1
        children = [((*path, child), part) for child, part in enumerate(child_digests(data))]
        scrub.unread += [each for each in reversed(children) if scrub.behind[:depth] <= each[0] != scrub.behind]
