"""The log of changed keys, for client-side caching (CLIENT TRACKING).

Replicas keep it only at a gateway's request, for a minute at a time (`Track`). So it costs nothing when unused, and
stops by itself if the gateway dies. Gateways fetch it like published messages (`publications`), so no single replica
can invent or omit a change.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from quorate.redis.engine.newest_rows import NewestRows
from quorate.redis.engine.operation import Change, Changed
from quorate.state import Table

TRACKED_MILLISECONDS: Final = 60_000
"""How long changes are logged after a gateway's request."""
OPERATIONS_MAX: Final = 4096
BYTES_MAX: Final = 1 << 20
"""Limits of the change log: operations, and total bytes."""
KEYS_BYTES_MAX: Final = 32 * 1024
"""Maximum key bytes logged per operation. Beyond it, the entry invalidates all keys."""
ANSWER_BYTES: Final = 256 * 1024
"""Size limit of one response to a `Changes` query. The next query resumes where it ended."""
_UNTIL: Final = b"tracked until"

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Change).decode


class Changes:
    """The bounded log of changed keys for CLIENT TRACKING, in the checkpointed state."""

    __slots__ = ("_rows", "_table")

    def __init__(self, table: Table[Any]) -> None:
        self._table = table
        self._rows = NewestRows(table, b"change", b"changes", OPERATIONS_MAX, BYTES_MAX)

    def are_tracked(self, milliseconds: int) -> bool:
        """Whether changes must be logged at this time."""
        until: int | None = self._table.get(_UNTIL)
        return until is not None and milliseconds < until

    def track(self, milliseconds: int) -> int:
        """Start or extend change logging, and return the log's current position."""
        if not self.are_tracked(milliseconds):
            self._rows.interrupt()  # changes may have gone untracked
        self._table.put(_UNTIL, milliseconds + TRACKED_MILLISECONDS)
        return self._rows.last

    def add(self, source: bytes, keys: list[bytes] | None) -> None:
        """Log the keys that an operation changed. None invalidates all keys."""
        is_much = keys is not None and sum(map(len, keys)) > KEYS_BYTES_MAX
        self._rows.add(_encode(Change(source, None if is_much else keys)))

    def after(self, number: int, prefixes: tuple[bytes, ...]) -> Changed:
        """Return the changes after operation *number* to keys matching *prefixes*, or to all keys if empty."""
        if self._rows.are_missing(number):
            return Changed(self._rows.last, True, [])
        last = self._rows.last
        changes: list[Change] = []
        size = 0
        while number < last and size < ANSWER_BYTES:
            number += 1
            row = self._rows.row(number)
            change = _decode(row)
            if prefixes and change.keys is not None:
                change = Change(change.source, [key for key in change.keys if key.startswith(prefixes)])
            if change.keys != []:
                changes.append(change)
                size += len(row)
        return Changed(number, False, changes)
