"""Builds the indexes of fields that have changed from `Map` to `SortedMap`.

An object's next call indexes a small map. It queues a large one, of which each tick then indexes a part.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from quorate.objects.containers import SortedMap
from quorate.objects.rows import Rows, encode
from quorate.objects.storage.stored import StoredClass

QUEUE: Final = b"\0indexing"
"""Key of the list of objects that have a large unindexed map, as (class name, object key)."""
ENTRIES_PER_TICK: Final = 250
"""About 20 ms of work in a map of a million entries. Requests run between ticks."""
_read_queue: Final = msgspec.msgpack.Decoder(list[tuple[str, bytes]]).decode


def unindexed(stored: StoredClass, rows: Rows, key: bytes) -> list[SortedMap[Any, Any]]:
    """Return an object's sorted maps whose index is incomplete."""
    found = (stored.container(rows, key, name) for name in stored.info.sorted_maps)
    return [one for one in found if isinstance(one, SortedMap) and one._unindexed() is not None]


def index_small_maps(stored: StoredClass, rows: Rows, key: bytes, row: bytes) -> bytes:
    """Complete the index of each of an object's small sorted maps. As a migration step, it returns *row*, unchanged."""
    for container in unindexed(stored, rows, key):
        if container._is_small():
            container._extend_index(len(container))
    return row


def queued(rows: Rows) -> list[tuple[str, bytes]]:
    """The objects that wait for `advance`."""
    return _read_queue(row) if (row := rows.get(QUEUE)) else []


def set_queue(rows: Rows, queue: list[tuple[str, bytes]]) -> None:
    """Replace the queue."""
    rows.put(QUEUE, encode(queue) if queue else None)


def advance(classes: Mapping[str, StoredClass], rows: Rows) -> None:
    """Index some entries of the first object, or drop it from the queue if it is done or has a key without order."""
    (name, key), *others = queued(rows)
    try:
        if name in classes and (maps := unindexed(classes[name], rows, key)):
            maps[0]._extend_index(ENTRIES_PER_TICK)
            return
    except (TypeError, ValueError):
        pass  # calls that need the order raise this error
    set_queue(rows, others)
