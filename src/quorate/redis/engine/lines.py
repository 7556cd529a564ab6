"""Who waits for a key at which gateway, so that clients of all gateways are served in the order in which they came.

BLPOP and its kin never wait here: the gateway sends them again when there is something (`pops`). Without more, the
gateway that is quickest would take most. So a command that finds nothing leaves a note at its keys: its line, and since
when the first client in it waits. Later a command takes an element only if there is one more than lines that were there
before it. While nothing happens, nothing is done.

A gateway may have died. So whoever was refused for half a second goes first, and the notes before it are removed.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from quorate.state import Table

PATIENCE_MILLISECONDS: Final = 500
"""How long the lines before somebody have time to take what is there."""
LINES_MAX: Final = 64
"""How many lines are noted at one key."""
KEYS_MAX: Final = 4096
"""At how many keys there are notes. Beyond either limit, the quickest gateway is served first."""
_COUNT: Final = b"lines"


class _Notes(msgspec.Struct, array_like=True):
    """The lines at one key."""

    since: dict[bytes, int]
    """For each line since when its first client waits, by the clock of its gateway."""
    refused_at: int = 0
    """When somebody was refused first, since others were there before it. 0: nobody was since the last element went."""

    def before(self, line: bytes | None, since: int) -> list[bytes]:
        """The lines that were there before."""
        return [other for other, theirs in self.since.items() if other != line and theirs < since]


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(_Notes).decode


class Lines:
    """The notes, in a table of the checkpointed state."""

    __slots__ = ("_table",)

    def __init__(self, table: Table[Any]) -> None:
        self._table = table

    def has_turn(self, database: int, key: bytes, line: bytes | None, since: int, size: int) -> bool:
        """Whether a client that waits since then may take an element of this key, which has so many. *line* is where it
        is the first one. None: it is nowhere the first."""
        notes = self._notes(database, key)
        return notes is None or size > len(notes.before(line, since))

    def take_turn(
        self, database: int, key: bytes, line: bytes | None, since: int, size: int, milliseconds: int
    ) -> bool:
        """The same for a client that tries. If others have kept it waiting for too long, they have lost their place."""
        notes = self._notes(database, key)
        if notes is None or size > len(before := notes.before(line, since)):
            return True
        is_late = 0 < notes.refused_at <= milliseconds - PATIENCE_MILLISECONDS
        if is_late:
            for other in before:
                del notes.since[other]
        notes.refused_at = 0 if is_late else notes.refused_at or milliseconds
        self._keep(database, key, notes)
        return is_late

    def wait(self, database: int, key: bytes, line: bytes, since: int) -> None:
        """A client of the line waits for this key. 0: nobody in it does any more."""
        notes = self._notes(database, key) or _Notes({})
        if since and (line in notes.since or len(notes.since) < LINES_MAX):
            notes.since[line] = min(since, notes.since.get(line, since))
        elif not since:
            notes.since.pop(line, None)
        self._keep(database, key, notes)

    def took(self, database: int, key: bytes, line: bytes, following: int | None) -> None:
        """The first client of the line has taken an element. The next one waits since *following*; 0: there is none.
        None: it was not the first one that has taken something."""
        notes = self._notes(database, key)
        if notes is None:
            return
        notes.refused_at = 0  # those before others do take what they can
        if following is not None:
            notes.since.pop(line, None)
        if following:
            notes.since[line] = following
        self._keep(database, key, notes)

    def _notes(self, database: int, key: bytes) -> _Notes | None:
        row: bytes | None = self._table.get(_key_of(database, key))
        return None if row is None else _decode(row)

    def _keep(self, database: int, key: bytes, notes: _Notes) -> None:
        name = _key_of(database, key)
        is_new, count = self._table.get(name) is None, self._table.get(_COUNT) or 0
        if notes.since and (not is_new or count < KEYS_MAX):
            self._table.put(name, _encode(notes))
            self._table.put(_COUNT, count + is_new)
        elif not notes.since and not is_new:
            self._table.delete(name)
            self._table.put(_COUNT, count - 1)


def _key_of(database: int, key: bytes) -> bytes:
    return b"line %d %b" % (database, key)
