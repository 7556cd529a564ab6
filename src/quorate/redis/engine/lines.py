"""First-come, first-served order for blocking commands across gateways.

BLPOP and the like never block in the replicas: the gateway retries them when there is data (`pops`), which alone would
favour the fastest gateway. So a command that finds nothing registers its *line* (the gateway's queue of waiters) at its
keys, with the time since which the first client has waited. A later command takes an element only if there are more
elements than earlier lines. Idle waiters cost nothing.

A gateway may die. So a client that has been refused for half a second goes first, and the earlier lines are dropped.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from quorate.state import Table

PATIENCE_MILLISECONDS: Final = 500
"""Time that earlier waiters get to take an available element before they lose their place."""
LINES_MAX: Final = 64
"""Maximum number of lines (gateway wait queues) per key."""
KEYS_MAX: Final = 4096
"""Maximum number of keys with wait queues. Beyond this or `LINES_MAX`, the quickest gateway is served first."""
_COUNT: Final = b"lines"
_PREFIX: Final = b"line "


class _Notes(msgspec.Struct, array_like=True):
    """The lines (gateway wait queues) registered at one key."""

    since: dict[bytes, int]
    """For each wait queue, the time at which its first client began to wait, by its gateway's clock."""
    refused_at: int = 0
    """When a client was first refused in favour of earlier ones, or 0 if none has been since the last pop."""

    def before(self, line: bytes | None, since: int) -> list[bytes]:
        """Return the ids of the wait queues, other than *line*, that began to wait before *since*."""
        return [other for other, theirs in self.since.items() if other != line and theirs < since]


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(_Notes).decode


class Lines:
    """The registry of blocked clients per key, in the checkpointed state."""

    __slots__ = ("_table",)

    def __init__(self, table: Table[Any]) -> None:
        self._table = table

    def has_turn(self, database: int, key: bytes, line: bytes | None, since: int, size: int) -> bool:
        """Whether a client waiting since *since* may pop from a key with *size* elements, given earlier waiters.

        *line* is the id of the gateway's wait queue if the client is first in it, or else None.
        """
        notes = self._notes(database, key)
        return notes is None or size > len(notes.before(line, since))

    def take_turn(
        self, database: int, key: bytes, line: bytes | None, since: int, size: int, milliseconds: int
    ) -> bool:
        """Return whether a blocked client may pop now, like `has_turn`, and record when it is first refused.

        After `PATIENCE_MILLISECONDS` of refusals, the earlier wait queues are dropped and the client may pop.
        """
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
        """Register the wait queue *line* as waiting for a key since *since*, or unregister it if *since* is 0."""
        notes = self._notes(database, key) or _Notes({})
        if since and (line in notes.since or len(notes.since) < LINES_MAX):
            notes.since[line] = min(since, notes.since.get(line, since))
        elif not since:
            notes.since.pop(line, None)
        self._keep(database, key, notes)

    def took(self, database: int, key: bytes, line: bytes, following: int | None) -> None:
        """Record that a client in the wait queue *line* has popped from a key.

        *following* is when the queue's next client began to wait: 0 if there is none, or None if the popping client was
        not first in the queue.
        """
        notes = self._notes(database, key)
        if notes is None:
            return
        notes.refused_at = 0  # the earlier waiters are alive
        if following is not None:
            notes.since.pop(line, None)
        if following:
            notes.since[line] = following
        self._keep(database, key, notes)

    def clear(self) -> None:
        """Drop all wait queues."""
        for name in self._table.select(lambda name: name == _COUNT or name.startswith(_PREFIX)):
            self._table.delete(name)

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
    return b"%b%d %b" % (_PREFIX, database, key)
