"""Hashes with fields that expire.

Such a hash is always paged, whatever its size, and its deadlines are on the pages of their fields. So they share the
undo log, the checkpoints and the state transfer of large values, and other hashes pay nothing for them.

Expired fields are removed a few at a time, like expired keys. Until then `LiveFields` hides them from commands.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from quorate.contract.tracking import KEY_SET, Tracker
from quorate.redis.engine.deadlines import Deadlines
from quorate.redis.engine.paged.large_records import LargeHash
from quorate.redis.engine.paged.pages import Pages
from quorate.redis.engine.work import A_LOOK_AT_A_DEADLINE

_A_CLEARED_DEADLINE: Final = 4000
"""Work of removing a deadline, as any HSET or HDEL may. `costs` has that of setting one."""


class ExpiringHashes:
    """The hashes of one database that have a field with a deadline: an index derived from their pages."""

    __slots__ = ("_pages", "_tracker", "deadlines", "number", "schedule")

    def __init__(self, number: int, schedule: Deadlines[ExpiringHashes], pages: Pages, tracker: Tracker) -> None:
        self.number = number
        self.deadlines: Final[dict[bytes, int]] = {}
        """The earliest deadline in each hash, by key. Native commands leave these keys to Python."""
        self.schedule = schedule
        self._pages = pages
        self._tracker = tracker

    def note(self, key: bytes, earliest: int) -> None:
        """Like `learn`, with an undo step."""
        if earliest != (before := self.deadlines.get(key, 0)):
            self._pages.steps.append((self.learn, key, before))
            self.learn(key, earliest)

    def learn(self, key: bytes, earliest: int) -> None:
        """Record the earliest deadline among a key's fields, or with 0 that there is none."""
        if not earliest:
            self.deadlines.pop(key, None)
            return
        if not self.deadlines:  # scans and counts depend on the time from now on
            self._tracker.change(KEY_SET)
        self.deadlines[key] = earliest
        self.schedule.add(earliest, self.number, key)


class LiveFields:
    """The fields of a hash that have not expired at the time *now*, with the `dict` methods that commands use."""

    __slots__ = ("_hashes", "_key", "_now", "stored")

    def __init__(self, stored: LargeHash, now: int, hashes: ExpiringHashes, key: bytes) -> None:
        self.stored = stored
        """The hash with its expired fields."""
        self._now = now
        self._hashes = hashes
        self._key = key

    def __len__(self) -> int:
        return len(self.stored) - self.stored.count_expired(self._now)

    def __contains__(self, name: bytes) -> bool:
        return name in self.stored and self.stored.deadlines.get(name, self._now) >= self._now

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.names)

    def __getitem__(self, name: bytes) -> bytes:
        value: bytes = self.stored[name]
        return value

    def get(self, name: bytes, default: bytes | None = None) -> bytes | None:
        """Return a field's value, or *default* if it is absent."""
        return self.stored.get(name) if name in self else default

    @property
    def names(self) -> list[bytes]:
        """The fields, in storage order."""
        return self.visible(self.stored.names)

    def visible(self, names: list[bytes]) -> list[bytes]:
        """Return those of the stored fields *names* that have not expired."""
        if not self.stored.count_expired(self._now):
            return names
        self.stored.store.work.owe(A_LOOK_AT_A_DEADLINE * len(names))
        deadline_of, now = self.stored.deadlines.get, self._now
        return [name for name in names if deadline_of(name, now) >= now]

    def between(self, start: int, stop: int) -> list[bytes]:
        """Return the fields at indexes [start, stop)."""
        return self.names[start:stop]

    def values(self) -> Iterator[bytes]:
        """Iterate over the values, in storage order."""
        return map(self.stored.contents.__getitem__, self.names)

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over the (name, value) pairs, in storage order."""
        return ((name, self.stored.contents[name]) for name in self.names)

    def deadline(self, name: bytes) -> int:
        """Return a field's deadline, or 0 if it has none or is absent."""
        deadline = self.stored.deadlines.get(name, 0)
        return deadline if deadline >= self._now else 0

    def deadlines(self) -> dict[bytes, int]:
        """Return the deadlines of the fields that have one, in storage order."""
        return {name: deadline for name in self.stored.names if (deadline := self.deadline(name))}

    # Changes, for a view that came from `Database.change` or `Database.change_fields`

    def __setitem__(self, name: bytes, value: bytes) -> None:
        self.stored[name] = value
        self.set_deadline(name, 0)

    def __delitem__(self, name: bytes) -> None:
        self.set_deadline(name, 0)
        del self.stored[name]

    def update(self, pairs: Iterable[tuple[bytes, bytes]]) -> None:
        """Set fields from (name, value) pairs. They lose their deadlines."""
        for name, value in pairs:
            self[name] = value

    def set_deadline(self, name: bytes, deadline: int) -> None:
        """Set the deadline of a stored field, or clear it with 0."""
        if deadline != self.stored.deadlines.get(name, 0):
            self.stored.store.work.owe(0 if deadline else _A_CLEARED_DEADLINE)
            self.stored.set_deadline(name, deadline)
            self._hashes.note(self._key, self.stored.earliest)


def replace_field(fields: dict[bytes, bytes] | LiveFields, name: bytes, value: bytes) -> None:
    """Set the value of a field. If it has a deadline, that stays."""
    (fields.stored if isinstance(fields, LiveFields) and name in fields else fields)[name] = value
