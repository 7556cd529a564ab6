"""The blocks of the store, and the nodes that point to them: handing out their numbers, and taking them back.

A subtree of any size is discarded in one step, by noting its root. It is taken apart later, a slice at a time.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from quorate.files.engine import schedule
from quorate.files.engine.transaction import Stack, Table, Transaction, next_number
from quorate.files.protocol.errors import Errno, need
from quorate.store import Store

NODES_A_SLICE: Final = 4
"""One tick takes so many nodes apart, which frees up to 16 MiB."""


class Pointer(Struct, frozen=True, array_like=True):
    """Leads to a block, or to a node."""

    number: int
    height: int
    """0 for a block. A node points to things that are one lower."""
    used: int
    """The bytes of all blocks below that count against quotas."""


NODES: Final = Table("node", dict[int, Pointer])
_FREE: Final = Stack("free")
_DISCARDED: Final = Stack("discarded")


def allocate(tx: Transaction) -> int:
    """A number for a block or a node. What was discarded is used first, so it cannot pile up faster than ticks run."""
    if _FREE.is_empty(tx) and not _DISCARDED.is_empty(tx):
        _take_apart(tx)
    if not _FREE.is_empty(tx):
        return _FREE.pop(tx)
    number = next_number(tx, b"blocks")
    need(number < Store.BLOCKS, Errno.ENOSPC)
    return number


def discard(tx: Transaction, pointer: Pointer) -> None:
    """Give up a block, or a node with all that is below it."""
    if pointer.height == 0:
        tx.write_block(pointer.number, b"")
        _FREE.push(tx, pointer.number)
        return
    if _DISCARDED.is_empty(tx):
        schedule.plan(tx, schedule.Chore.RECLAIM, schedule.AT_ONCE)
    _DISCARDED.push(tx, pointer.number)


def free_node(tx: Transaction, number: int) -> None:
    """Give up a node, but not what it points to."""
    NODES.put(tx, None, number)
    _FREE.push(tx, number)


def reclaim(tx: Transaction, time: int) -> None:
    """Free a slice of what was discarded."""
    for _ in range(NODES_A_SLICE):
        if not _DISCARDED.is_empty(tx):
            _take_apart(tx)
    schedule.plan(tx, schedule.Chore.RECLAIM, None if _DISCARDED.is_empty(tx) else time + schedule.PAUSE)


def _take_apart(tx: Transaction) -> None:
    number = _DISCARDED.pop(tx)
    # Backwards, so that a new file gets the numbers in their order: neighbours share nodes of the store's tree.
    for _, child in sorted(NODES.get(tx, number).items(), reverse=True):
        discard(tx, child)
    free_node(tx, number)
