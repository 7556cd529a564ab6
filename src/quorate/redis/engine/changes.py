"""Which keys have changed, for clients that keep values in their own memory (CLIENT TRACKING).

The replicas note this only while a gateway asks for it, and for a minute at a time (`Track`). So it costs nothing while
nobody wants it, and ends by itself after a gateway that has died. The gateways fetch the notes as they fetch messages
(`publications`), so no single replica can invent a change or leave one out.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from quorate.redis.engine.newest_rows import NewestRows
from quorate.redis.engine.operation import Change, Changed
from quorate.state import Table

TRACKED_MILLISECONDS: Final = 60_000
"""How long the replicas note changes after a gateway has asked for it."""
OPERATIONS_MAX: Final = 4096
BYTES_MAX: Final = 1 << 20
"""Of how many operations the changes are kept, and how many bytes they may have together."""
KEYS_BYTES_MAX: Final = 32 * 1024
"""If the keys that one operation changes are longer together, the note says that all keys may have changed."""
ANSWER_BYTES: Final = 256 * 1024
"""How large an answer gets before it is ended. The next question continues behind it."""
_UNTIL: Final = b"tracked until"

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Change).decode


class Changes:
    """The newest changes, in a table of the checkpointed state."""

    __slots__ = ("_rows", "_table")

    def __init__(self, table: Table[Any]) -> None:
        self._table = table
        self._rows = NewestRows(table, b"change", b"changes", OPERATIONS_MAX, BYTES_MAX)

    def are_tracked(self, milliseconds: int) -> bool:
        """Whether changes have to be noted at this time."""
        until: int | None = self._table.get(_UNTIL)
        return until is not None and milliseconds < until

    def track(self, milliseconds: int) -> int:
        """Note changes from now on, for a while. Returns the number after which a gateway asks for them."""
        if not self.are_tracked(milliseconds):
            self._rows.interrupt()  # there may have been others meanwhile
        self._table.put(_UNTIL, milliseconds + TRACKED_MILLISECONDS)
        return self._rows.last

    def add(self, source: bytes, keys: list[bytes] | None) -> None:
        """Note what an operation has changed. None: all keys may have changed."""
        is_much = keys is not None and sum(map(len, keys)) > KEYS_BYTES_MAX
        self._rows.add(_encode(Change(source, None if is_much else keys)))

    def after(self, number: int, prefixes: tuple[bytes, ...]) -> Changed:
        """The changes after this number, of keys that begin with one of the prefixes. Without prefixes, of all keys."""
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
