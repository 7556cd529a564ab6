"""Row-level changes to the leaves of a table, as tables record them and the state log replays them.

A table's leaf is a msgpack array of alternating keys and values, sorted by key. Its changed rows are a msgpack array
with `[key, value]` for each row that was set, and `[key]` for each that was deleted.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain
from typing import Any, Final

from msgspec import Raw, Struct, msgpack

from quorate.messages.tree import Path

Change = bytes | tuple[bytes, int]
"""A leaf's whole contents, empty if it is gone; or its changed rows and its new size in bytes."""


class RowChanges(dict[Path, Any]):
    """A dictionary for `record_changes` that asks for row-level changes. A plain dictionary receives only whole
    leaves."""


class _Row(Struct, array_like=True, gc=False):
    key: bytes
    value: Raw = Raw()


_decode_rows: Final = msgpack.Decoder(list[_Row]).decode
_decode_leaf: Final = msgpack.Decoder(list[Raw]).decode
_decode_key: Final = msgpack.Decoder(bytes).decode


def changed_rows(before: bytes, after: bytes) -> bytes:
    """Return the rows that differ between two non-empty leaves of a table. Raises DecodeError and ValueError."""
    old, new = _rows_of(before), _rows_of(after)
    gone = [(key,) for key in old if key not in new]
    return msgpack.encode([*gone, *(row for row in new.items() if old.get(row[0]) != row[1])])


def _rows_of(leaf: bytes) -> dict[bytes, Raw]:
    parts = _decode_leaf(leaf)
    return dict(zip(map(_decode_key, parts[::2]), parts[1::2], strict=True))


def apply_rows(leaf: bytes, changes: Iterable[bytes]) -> bytes:
    """Return a table's non-empty *leaf* after *changes*, oldest first. Values are copied without being decoded."""
    rows = _rows_of(leaf)
    for row in chain.from_iterable(map(_decode_rows, changes)):
        if row.value:
            rows[row.key] = row.value
        else:
            rows.pop(row.key, None)
    # The copy drops the spare capacity of the encoder's buffer.
    return bytes(memoryview(msgpack.encode(list(chain.from_iterable(sorted(rows.items())))))) if rows else b""
