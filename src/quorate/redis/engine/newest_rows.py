"""A bounded log in the replicated state, from which gateways fetch published messages and key changes.

Rows are numbered from 1. A reader asks for the rows after the last one that it has seen.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from quorate.state import Table

_encode: Final = msgspec.msgpack.Encoder().encode


class _Kept(msgspec.Struct, array_like=True, gc=False):
    """The range and total size of the retained rows."""

    first: int = 1
    last: int = 0
    size: int = 0


_decode: Final = msgspec.msgpack.Decoder(_Kept).decode


class NewestRows:
    """A log in a checkpointed table, bounded in rows and bytes. The newest row is always kept."""

    __slots__ = ("_bytes_max", "_key", "_name", "_rows_max", "_table")

    def __init__(self, table: Table[Any], name: bytes, key: bytes, rows_max: int, bytes_max: int) -> None:
        self._table = table
        self._name = name
        """Key prefix of the rows."""
        self._key = key
        """Key of the log's metadata (`_Kept`)."""
        self._rows_max = rows_max
        self._bytes_max = bytes_max

    @property
    def last(self) -> int:
        """The number of the newest row."""
        return self._kept().last

    @property
    def numbers(self) -> range:
        """The numbers of the rows that are kept."""
        kept = self._kept()
        return range(kept.first, kept.last + 1)

    def add(self, row: bytes) -> None:
        """Append a row, dropping old ones beyond the limits."""
        self.add_all([row])

    def add_all(self, rows: list[bytes], skipped: int = 0) -> None:
        """Append rows, after a gap of *skipped* numbers."""
        if skipped:
            self.interrupt(skipped)
        kept = self._kept()
        for row in rows:
            kept.last += 1
            self._table.put(self._key_of(kept.last), row)
            kept.size += len(row)
        while kept.first < kept.last and (kept.size > self._bytes_max or kept.last - kept.first >= self._rows_max):
            kept.size -= len(self._table.get(self._key_of(kept.first)) or b"")
            self._table.delete(self._key_of(kept.first))
            kept.first += 1
        self._table.put(self._key, _encode(kept))

    def interrupt(self, skipped: int = 1) -> None:
        """Drop all rows and skip *skipped* numbers, so that readers see a gap."""
        kept = self._kept()
        for number in range(kept.first, kept.last + 1):
            self._table.delete(self._key_of(number))
        self._table.put(self._key, _encode(_Kept(kept.last + skipped + 1, kept.last + skipped)))

    def are_missing(self, after: int) -> bool:
        """Whether a reader at row number *after* has missed discarded rows, or is ahead of the log."""
        kept = self._kept()
        return after != kept.last and not kept.first <= after + 1 <= kept.last

    def row(self, number: int) -> bytes:
        """Return a retained row by number."""
        row: bytes = self._table.get(self._key_of(number)) or b""
        return row

    def _key_of(self, number: int) -> bytes:
        return b"%b %d" % (self._name, number)

    def _kept(self) -> _Kept:
        row: bytes | None = self._table.get(self._key)
        return _Kept() if row is None else _decode(row)
