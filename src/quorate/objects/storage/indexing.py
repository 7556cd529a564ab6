"""Builds the indexes that an upgrade has added: an `Index`, or that of a `Map` that has become a `SortedMap`.

An object's next call indexes a small map. It queues a large one, of which each tick then indexes a part. Ticks also
visit all objects of the classes that have an `Index`, so that a build does not wait for a call.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from quorate.objects.containers import Map, index_trees
from quorate.objects.containers.index_trees import IndexTree
from quorate.objects.containers.map import Build
from quorate.objects.containers.names import Names
from quorate.objects.rows import Rows, encode
from quorate.objects.storage.stored import StoredClass

QUEUE: Final = b"\0indexing"
"""Key of the list of objects that have a large unindexed map, as (class name, object key)."""
UNVISITED: Final = b"\0indexing classes"
"""Key of the list of classes whose objects are still to be visited, each with the name of the last that was."""
_BLOCKED: Final = b"\0indexing blocked"
"""Key of a list like `QUEUE`, of objects in which an entry or duplicates have kept an index from being built."""
_BLOCKED_MAX: Final = 100
_read_objects: Final = msgspec.msgpack.Decoder(list[tuple[str, bytes]]).decode
_read_unvisited: Final = msgspec.msgpack.Decoder(list[tuple[str, str | None]]).decode

_Classes = Mapping[str, StoredClass]


def unindexed(stored: StoredClass, rows: Rows, key: bytes) -> list[Build]:
    """Return the incomplete indexes of an object."""
    return [one for name in stored.info.indexed_maps for one in _map(stored, rows, key, name)._builds()]


def index_small_maps(stored: StoredClass, rows: Rows, key: bytes, row: bytes, most: int = 0) -> bytes:
    """Complete each index of an object whose map is small, or has up to *most* entries. As a migration step, it returns
    *row*, unchanged."""
    for build in unindexed(stored, rows, key):
        if build._is_small() or len(build) <= most:
            build._extend_index(len(build))
    _note_if_blocked(stored, rows, key)
    return row


def queued(rows: Rows) -> list[tuple[str, bytes]]:
    """The objects that wait for `advance`."""
    return _objects(rows, QUEUE)


def set_queue(rows: Rows, queue: list[tuple[str, bytes]]) -> None:
    """Replace the queue."""
    _put_list(rows, QUEUE, queue)


def visit_all(classes: _Classes, rows: Rows) -> None:
    """Let the ticks look for incomplete indexes in all objects, after a change of version."""
    _put_list(rows, UNVISITED, [(name, None) for name in sorted(classes) if classes[name].info.indexes])
    _put_list(rows, _BLOCKED, [])


def advance(classes: _Classes, rows: Rows) -> None:
    """Index some entries of the first object, or drop it from the queue if it is done or cannot go on."""
    if not (queue := queued(rows)):
        _visit_some(classes, rows)
        return
    (name, key), *others = queue
    try:
        for build in unindexed(classes[name], rows, key) if name in classes else ():
            if not isinstance(build, IndexTree):
                build._extend_index(index_trees.ENTRIES_AT_ONCE)
                return
            build._extend_index(index_trees.ENTRIES_IN_BACKGROUND)
            if not build.state.problem:
                return
    except (TypeError, ValueError):
        pass  # calls that need the order raise this error
    if name in classes:
        _note_if_blocked(classes[name], rows, key)
    set_queue(rows, others)


def unfinished(classes: _Classes, rows: Rows) -> Iterator[tuple[str, IndexTree]]:
    """Yield each `Index` that is known to answer no query, with the name of its object."""
    for name, key in dict.fromkeys(queued(rows)[:_BLOCKED_MAX] + _objects(rows, _BLOCKED)):
        for tree in _trees(classes[name], rows, key) if name in classes else ():
            if tree.state.unindexed is not None or tree.state.duplicates:
                yield key.decode().removeprefix(f"{name}/"), tree


def _visit_some(classes: _Classes, rows: Rows) -> None:
    (name, last), *others = _read_unvisited(rows.get(UNVISITED))
    stored, work = classes[name], index_trees.ENTRIES_AT_ONCE
    try:
        names = Names(rows, name).after(last, work)
    except LookupError:  # very many objects were deleted meanwhile
        names = Names(rows, name).after(None, work)
    for last in names:
        key = stored.key_of(last)
        work -= 1
        for tree in (one for one in _trees(stored, rows, key) if one.state.unindexed is not None):
            if tree._is_small():
                tree._extend_index(len(tree))
                work -= len(tree)
            elif (name, key) not in queued(rows):
                set_queue(rows, [*queued(rows), (name, key)])
        _note_if_blocked(stored, rows, key)
        if work <= 0:
            break
    _put_list(rows, UNVISITED, [(name, last), *others] if names else others)


def _note_if_blocked(stored: StoredClass, rows: Rows, key: bytes) -> None:
    is_blocked = any(tree.state.problem or tree.state.duplicates for tree in _trees(stored, rows, key))
    if is_blocked and (stored.name, key) not in (blocked := _objects(rows, _BLOCKED)):
        _put_list(rows, _BLOCKED, [*blocked, (stored.name, key)][-_BLOCKED_MAX:])


def _trees(stored: StoredClass, rows: Rows, key: bytes) -> Iterator[IndexTree]:
    for name in stored.info.indexes:
        if (indexes := _map(stored, rows, key, name)._indexes()) is not None:
            yield from indexes.trees.values()


def _map(stored: StoredClass, rows: Rows, key: bytes, name: str) -> Map[Any, Any]:
    found = stored.container(rows, key, name)
    assert isinstance(found, Map)
    return found


def _objects(rows: Rows, key: bytes) -> list[tuple[str, bytes]]:
    return _read_objects(row) if (row := rows.get(key)) else []


def _put_list(rows: Rows, key: bytes, items: list[Any]) -> None:
    rows.put(key, encode(items) if items else None)
