"""Row storage for objects and entries, and incremental garbage collection of cleared containers."""

from __future__ import annotations

from typing import Any, Final, Protocol

import msgspec

from quorate import features

_CONTAINERS: Final = b"\0containers"
"""Key of the counter that numbers containers."""
SHAPE: Final = ""
"""In an object's row of state format 2: the name under which it says which version of the class wrote it."""
GARBAGE: Final = b"\0garbage"
"""Key of the number of cleared containers that await `sweep`. Each also has its own row."""

ALIAS: Final = b"\xc1"
"""First byte of an alias, which is a second key for a Map entry. It is invalid msgpack, so no real key has it."""
INDEXED: Final = ALIAS + ALIAS
"""Follows the prefix of a Map in the rows of its indexes (`containers.index_trees`). No alias begins with it."""

encode: Final = msgspec.msgpack.Encoder().encode


class Rows(Protocol):
    """A key-value store: a replica's table, or memory."""

    def get(self, key: bytes) -> Any:
        """Return the row with this key, or None if there is none."""

    def put(self, key: bytes, row: Any) -> None:
        """Set a row; None removes it."""


class MemoryRows:
    """Rows of an object that lives outside of a cluster, as in a unit test."""

    def __init__(self) -> None:
        self._rows: dict[bytes, Any] = {}

    def get(self, key: bytes) -> Any:
        """The row with this key."""
        return self._rows.get(key)

    def put(self, key: bytes, row: Any) -> None:
        """Set a row; None removes it."""
        if row is None:
            self._rows.pop(key, None)
        else:
            self._rows[key] = row


class ChangedRows:
    """A write buffer over a table. Reads see the buffered changes."""

    __slots__ = ("_table", "changed", "changes")

    def __init__(self, table: Rows) -> None:
        self._table = table
        self.changed: Final[dict[bytes, Any]] = {}
        self.changes = 0
        """Number of calls of `put`."""

    def get(self, key: bytes) -> Any:
        """The row with this key."""
        return self.changed[key] if key in self.changed else self._table.get(key)

    def put(self, key: bytes, row: Any) -> None:
        """Set a row; None removes it."""
        self.changed[key] = row
        self.changes += 1

    def net(self) -> dict[bytes, Any]:
        """Return the buffered rows that differ from the underlying table."""
        return {key: row for key, row in self.changed.items() if row != self._table.get(key)}

    def charged(self, state_format: int) -> int:
        """Return the number of written rows that are charged to the operation's work budget."""
        return len(self.net() if state_format >= features.NET_CHANGES else self.changed)

    def pass_on(self) -> None:
        """Apply the buffered changes to the underlying table."""
        for key, row in self.changed.items():
            self._table.put(key, row)


class Entry(msgspec.Struct, array_like=True):
    """The row of an entry of a Map or of an item of a Log. State format 2 wrote the first three fields."""

    value: msgspec.Raw
    before: bytes | None = None
    after: bytes | None = None
    stamp: tuple[int, int] | None = None
    """The (migration count, annotation checksum) when the value was written, or None for an untyped value."""
    key: bytes | None = None
    """The encoded Map key. Empty if the row's key already contains it; None if that has its untyped encoding."""
    alias: bytes | None = None
    """The key suffix of a second row that points to this entry, for older clients that send keys without types."""


read_entry: Final = msgspec.msgpack.Decoder(Entry).decode
_read_garbage: Final = msgspec.msgpack.Decoder(tuple[bytes, bytes | int, int]).decode


def next_number(rows: Rows, key: bytes) -> int:
    """Increment and return the counter under *key*. The first result is 1."""
    number: int = (rows.get(key) or 0) + 1
    rows.put(key, number)
    return number


def new_prefix(rows: Rows) -> bytes:
    """Allocate a unique key prefix for a container's entries."""
    return b"\0entry\0" + encode(next_number(rows, _CONTAINERS))


def discard(rows: Rows, prefix: bytes, first: bytes | int, end: int = 0) -> None:
    """Queue entries for deletion by `sweep`: a linked list starting at *first*, or the indexes *first* to *end*."""
    rows.put(GARBAGE + encode(next_number(rows, GARBAGE)), encode((prefix, first, end)))


def sweep(rows: Rows, most: int) -> None:
    """Delete up to *most* discarded entries."""
    while most and (count := rows.get(GARBAGE)):
        key = GARBAGE + encode(count)
        place: bytes | int | None
        prefix, place, end = _read_garbage(rows.get(key))
        while most and place is not None:
            if isinstance(place, int):
                entry, place = prefix + encode(place), place + 1 if place + 1 < end else None
            else:
                entry = prefix + place
                found = read_entry(rows.get(entry))
                if rows.get(prefix + INDEXED + place) is not None:
                    rows.put(prefix + INDEXED + place, None)
                place = found.after
                if found.alias is not None:
                    rows.put(prefix + found.alias, None)
            rows.put(entry, None)
            most -= 1
        rows.put(key, None if place is None else encode((prefix, place, end)))
        if place is None:
            rows.put(GARBAGE, count - 1 or None)
