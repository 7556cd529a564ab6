"""The value of a stream: entries in the order of their ids, and the groups of consumers that share them."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

Identity = tuple[int, int]
"""A stream entry's id: (milliseconds, sequence number)."""

ZERO: Final[Identity] = (0, 0)
_NUMBER_MAX: Final = 2**64 - 1
LAST: Final[Identity] = (_NUMBER_MAX, _NUMBER_MAX)


def text_of(identity: Identity) -> bytes:
    """Format a stream id as `milliseconds-sequence`."""
    return b"%d-%d" % identity


def following(identity: Identity) -> Identity | None:
    """Return the next higher stream id, or None if *identity* is the highest possible."""
    milliseconds, number = identity
    if number < _NUMBER_MAX:
        return milliseconds, number + 1
    return None if milliseconds == _NUMBER_MAX else (milliseconds + 1, 0)


def preceding(identity: Identity) -> Identity | None:
    """Return the next lower stream id, or None if *identity* is 0-0."""
    milliseconds, number = identity
    if number:
        return milliseconds, number - 1
    return (milliseconds - 1, _NUMBER_MAX) if milliseconds else None


class Pending(NamedTuple):
    """An entry that was delivered to a consumer and is not acknowledged yet."""

    consumer: bytes
    delivered: int
    """Last delivery time, in milliseconds."""
    deliveries: int


class Group:
    """A consumer group: each entry of the stream is delivered to one of its consumers."""

    __slots__ = ("consumers", "last", "pending", "read")

    def __init__(self, last: Identity, read: int | None) -> None:
        self.last = last
        """The newest entry that was delivered."""
        self.read = read
        """Number of entries delivered since the stream was created, or None if unknown."""
        self.pending: dict[Identity, Pending] = {}
        self.consumers: dict[bytes, int] = {}
        """For each consumer the time at which it was active last, in milliseconds."""

    def copy(self) -> Group:
        """Return an independent copy."""
        clone = Group(self.last, self.read)
        clone.pending = self.pending.copy()
        clone.consumers = self.consumers.copy()
        return clone

    def pending_from(self, start: Identity = ZERO, consumer: bytes | None = None) -> Iterator[Identity]:
        """Iterate over the unacknowledged ids from *start* in order, optionally for one *consumer*. The group must not
        change meanwhile."""
        ids = sorted(each for each, entry in self.pending.items() if consumer is None or entry.consumer == consumer)
        return iter(ids[bisect_left(ids, start) :])

    def pending_counts(self) -> dict[bytes, int]:
        """Return the number of unacknowledged entries per consumer that has any."""
        return Counter(entry.consumer for entry in self.pending.values())

    def newest_pending(self) -> Identity:
        """Return the highest unacknowledged id. The group must have pending entries."""
        return max(self.pending)

    def plain(self, name: bytes) -> list[Any]:
        """The group as plain data."""
        pending = [[*identity, *self.pending[identity]] for identity in sorted(self.pending)]
        return [name, list(self.last), self.read, pending, sorted(self.consumers.items())]


class Stream:
    """A Redis stream with its consumer groups. A new id must exceed all earlier ones, even deleted ones."""

    __slots__ = ("added", "deleted", "entries", "groups", "ids", "last")

    def __init__(self) -> None:
        self.ids: list[Identity] = []
        """The ids of the entries, in order."""
        self.entries: dict[Identity, list[bytes]] = {}
        """The fields and values of each entry."""
        self.last = ZERO
        """The highest id ever added, or set by XSETID."""
        self.deleted = ZERO
        """The newest id that XDEL removed."""
        self.added = 0
        """Total number of entries ever added."""
        self.groups: dict[bytes, Group] = {}

    def __len__(self) -> int:
        return len(self.ids)

    def copy(self) -> Stream:
        """Return an independent copy."""
        clone = Stream()
        clone.ids = list(self.ids)
        clone.entries = self.entries.copy()  # the fields of an entry never change
        clone.last, clone.deleted, clone.added = self.last, self.deleted, self.added
        clone.groups = {name: group.copy() for name, group in self.groups.items()}
        return clone

    def plain(self) -> list[Any]:
        """The stream as plain data."""
        entries = [[*identity, self.entries[identity]] for identity in self.ids]
        groups = [self.groups[name].plain(name) for name in sorted(self.groups)]
        return [list(self.last), list(self.deleted), self.added, entries, groups]

    @classmethod
    def restored(cls, data: list[Any]) -> Stream:
        """Rebuild a stream from the output of `plain`."""
        last, deleted, added, entries, groups = data
        stream = cls()
        stream.last, stream.deleted, stream.added = tuple(last), tuple(deleted), added
        stream.entries = {(milliseconds, number): fields for milliseconds, number, fields in entries}
        stream.ids = list(stream.entries)
        for name, last_delivered, read, pending, consumers in groups:
            group = stream.groups[name] = Group(tuple(last_delivered), read)
            group.pending = {(one, two): Pending(*rest) for one, two, *rest in pending}
            group.consumers = dict(consumers)
        return stream

    def add(self, identity: Identity, fields: list[bytes]) -> None:
        """Append an entry."""
        self.ids.append(identity)
        self.entries[identity] = fields
        self.last = identity
        self.added += 1

    def remove(self, identity: Identity) -> bool:
        """Remove an entry. Returns whether it was there."""
        if self.entries.pop(identity, None) is None:
            return False
        del self.ids[bisect_left(self.ids, identity)]
        self.deleted = max(self.deleted, identity)
        return True

    def remove_first(self, count: int) -> None:
        """Remove the oldest entries."""
        for identity in self.ids[:count]:
            del self.entries[identity]
        del self.ids[:count]

    def add_group(self, name: bytes, group: Group) -> None:
        """Add a group whose name is new."""
        self.groups[name] = group

    def remove_group(self, name: bytes) -> None:
        """Remove a group."""
        del self.groups[name]

    def count_before(self, identity: Identity) -> int:
        """Count the entries with an id below *identity*."""
        return bisect_left(self.ids, identity)

    def between(self, start: Identity, end: Identity, count: int | None = None) -> list[Identity]:
        """Return the ids from *start* to *end*, inclusive, up to *count* of them."""
        first, stop = self._places(start, end)
        return self.ids[first : stop if count is None else min(stop, first + count)]

    def between_reversed(self, start: Identity, end: Identity, count: int | None = None) -> list[Identity]:
        """Return the ids from *end* down to *start*, inclusive, up to *count* of them."""
        first, stop = self._places(start, end)
        return self.ids[first if count is None else max(first, stop - count) : stop][::-1]

    def _places(self, start: Identity, end: Identity) -> tuple[int, int]:
        after = following(end)
        return self.count_before(start), len(self.ids) if after is None else self.count_before(after)

    def read_until(self, identity: Identity) -> int | None:
        """Return the number of entries ever added up to *identity*, or None if deletions make it unknown."""
        if not self.added:
            return 0
        if identity > self.last:
            return None
        if identity == self.last or not self.ids:
            return self.added
        is_whole = self.deleted < self.ids[0]
        if is_whole and identity <= self.ids[0]:
            return self.added - len(self.ids) + (identity == self.ids[0])
        return None

    def has_gap_after(self, identity: Identity) -> bool:
        """Whether XDEL has removed an entry at or after both *identity* and the first remaining entry."""
        return bool(self.ids) and self.deleted != ZERO and self.deleted >= max(identity, self.ids[0])
