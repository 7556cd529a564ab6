"""Allocates and frees data blocks and radix tree nodes.

A subtree of any size is discarded in one step, by recording its root. It is freed incrementally later.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from quorate.files.engine import schedule
from quorate.files.engine.transaction import Stack, Table, Transaction, next_number
from quorate.files.protocol.errors import Errno, need
from quorate.store import Store

NODES_A_SLICE: Final = 4
"""Number of nodes freed per tick, which releases up to 16 MiB."""


class Pointer(Struct, frozen=True, array_like=True):
    """A reference to a block or a tree node."""

    number: int
    height: int
    """Height of the subtree: 0 for a data block, and one more than its children for a node."""
    used: int
    """Bytes in this subtree that count against quotas."""


NODES: Final = Table("node", dict[int, Pointer])
_FREE: Final = Stack("free")
_DISCARDED: Final = Stack("discarded")


def allocate(tx: Transaction) -> int:
    """Allocate a block or node number. Discarded ones are reused first, so they cannot pile up between ticks."""
    if _FREE.is_empty(tx) and not _DISCARDED.is_empty(tx):
        _take_apart(tx)
    if not _FREE.is_empty(tx):
        return _FREE.pop(tx)
    number = next_number(tx, b"blocks")
    need(number < Store.BLOCKS, Errno.ENOSPC)
    return number


def discard(tx: Transaction, pointer: Pointer) -> None:
    """Free a block now, or schedule a whole subtree to be freed."""
    if pointer.height == 0:
        tx.write_block(pointer.number, b"")
        _FREE.push(tx, pointer.number)
        return
    if _DISCARDED.is_empty(tx):
        schedule.plan(tx, schedule.Chore.RECLAIM, schedule.AT_ONCE)
    _DISCARDED.push(tx, pointer.number)


def free_node(tx: Transaction, number: int) -> None:
    """Free a node, but not its children."""
    NODES.put(tx, None, number)
    _FREE.push(tx, number)


def reclaim(tx: Transaction, time: int) -> None:
    """Free up to `NODES_A_SLICE` discarded nodes, and reschedule if more remain."""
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
