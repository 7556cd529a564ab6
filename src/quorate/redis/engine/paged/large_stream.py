"""Paged storage for large streams. Entries, pending entries and consumers are each stored as paged `Records`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from sortedcontainers import SortedList

from quorate.redis.engine.paged.large_records import LargeHash, Records
from quorate.redis.engine.paged.pages import Paged, in_head, same_as
from quorate.redis.engine.stream import ZERO, Group, Identity, Pending, Stream


class _PendingEntries(LargeHash):
    """A group's pending entries. The index maps each consumer to its sorted ids, and None to all ids."""

    def _add_to_index(self, name: Identity, contents: Pending) -> None:
        self.index[None].add(name)
        self.index[contents.consumer].add(name)

    def _remove_from_index(self, name: Identity, contents: Pending) -> None:
        self.index[None].remove(name)
        self.index[contents.consumer].remove(name)
        if not self.index[contents.consumer]:
            del self.index[contents.consumer]

    def _take_over(self, whole: dict[Identity, Pending]) -> None:
        self._fill_with_index(sorted(whole), whole.copy())

    def _read(self, head: int) -> None:
        names, entries = self._stored(head)
        ids = list(map(tuple, names))
        self._fill_with_index(ids, dict(zip(ids, map(Pending._make, entries), strict=True)))

    def _fill_with_index(self, ids: list[Any], entries: dict[Any, Pending]) -> None:
        shares: defaultdict[bytes | None, list[Identity]] = defaultdict(list, {None: ids})
        for identity, entry in entries.items():
            shares[entry.consumer].append(identity)
        self._fill(ids, entries, defaultdict(SortedList, {name: SortedList(own) for name, own in shares.items()}))


class LargeGroup(Paged, Group):
    """A consumer group of a paged stream."""

    last, read = in_head("_last"), in_head("_read_count")
    pending: Any
    consumers: Any

    def pending_from(self, start: Identity = ZERO, consumer: bytes | None = None) -> Iterator[Identity]:
        """Iterate over the pending ids from *start* on, of one consumer or of all."""
        ids = self.pending.index.get(consumer)
        return iter(ids.irange(start) if ids else ())

    def pending_counts(self) -> dict[bytes, int]:
        """Return the number of pending entries of each consumer."""
        return {consumer: len(ids) for consumer, ids in self.pending.index.items() if consumer is not None}

    def newest_pending(self) -> Identity:
        """Return the highest pending id."""
        identity: Identity = self.pending.index[None][-1]
        return identity

    def parts(self) -> Iterator[Paged]:
        """Iterate over the group's paged values: itself, its pending entries and its consumers."""
        return iter((self, self.pending, self.consumers))

    def head(self) -> Any:
        """Return the header: last delivered id, read counter, and the storage ids of `pending` and `consumers`."""
        return self._last, self._read_count, self.pending.number, self.consumers.number

    def copy(self) -> Group:
        """Return an unpaged copy."""
        return Group.copy(self)

    def _take_over(self, whole: Group) -> None:
        self._last, self._read_count = whole.last, whole.read
        self.pending = _PendingEntries.split(self.store, whole.pending)
        self.consumers = LargeHash.split(self.store, dict(sorted(whole.consumers.items())))

    def _read(self, head: Any) -> None:
        last, self._read_count, pending, consumers = head
        self._last = tuple(last)
        self.pending = _PendingEntries.load(self.store, pending)
        self.consumers = LargeHash.load(self.store, consumers)


class LargeStream(Records, Stream):
    """A paged stream. Its ids are in a `SortedList`, so a removal shifts few entries."""

    kind = Stream
    ids, entries, groups = same_as("index"), same_as("contents"), same_as("_groups")
    last, deleted, added = in_head("_last"), in_head("_deleted"), in_head("_added")
    _last: Identity
    _added: int

    def add(self, identity: Identity, fields: list[bytes]) -> None:
        """Append an entry."""
        self._set(identity, fields)
        self.store.steps.append((self._count_back, self._last))
        self._last, self._added = identity, self._added + 1

    def _count_back(self, last: Identity) -> None:
        self._last, self._added = last, self._added - 1

    def remove(self, identity: Identity) -> bool:
        """Remove an entry, and return whether it existed."""
        is_removed = self._remove(identity)
        if is_removed:
            self.deleted = max(self.deleted, identity)
        return is_removed

    def remove_first(self, count: int) -> None:
        """Remove the oldest *count* entries."""
        if self._is_quicker_to_refill(count):
            ids = self.index[count:]
            self._fill(ids, dict(zip(ids, map(self.contents.__getitem__, ids), strict=True)), SortedList(ids))
        else:
            for identity in self.index[:count]:
                self._remove(identity)

    def add_group(self, name: bytes, group: Group) -> None:
        """Add a consumer group, and split it into pages."""
        self._note((self.groups.__delitem__, name))
        self.groups[name] = LargeGroup.split(self.store, group)

    def remove_group(self, name: bytes) -> None:
        """Remove a consumer group and its pages."""
        self._note((self.groups.__setitem__, name, self.groups[name]))
        self._groups.pop(name).keep(False)

    def count_before(self, identity: Identity) -> int:
        """Return the number of entries with a lower id."""
        count: int = self.index.bisect_left(identity)
        return count

    def parts(self) -> Iterator[Paged]:
        """Iterate over the stream's paged values: itself, and those of each group."""
        yield self
        for group in self._groups.values():
            yield from group.parts()

    def head(self) -> Any:
        """Return the header: entry count, counters and group numbers."""
        groups = sorted((name, group.number) for name, group in self._groups.items())
        return len(self), self._last, self._deleted, self._added, groups

    def copy(self) -> Stream:
        """Return an unpaged copy."""
        return Stream.copy(self)

    def _bytes_of(self, name: Identity, contents: list[bytes]) -> int:
        return sum(map(len, contents))

    def _add_to_index(self, name: Identity, contents: object) -> None:
        self.index.add(name)

    def _remove_from_index(self, name: Identity, contents: object) -> None:
        self.index.remove(name)

    def _take_over(self, whole: Stream) -> None:
        self._fill(whole.ids.copy(), whole.entries.copy(), SortedList(whole.ids))
        self._last, self._deleted, self._added = whole.last, whole.deleted, whole.added
        self._groups = {name: LargeGroup.split(self.store, whole.groups[name]) for name in sorted(whole.groups)}

    def _read(self, head: Any) -> None:
        count, last, deleted, self._added, groups = head
        names, entries = self._stored(count)
        ids = list(map(tuple, names))
        self._fill(ids, dict(zip(ids, entries, strict=True)), SortedList(ids))
        self._last, self._deleted = tuple(last), tuple(deleted)
        self._groups = {name: LargeGroup.load(self.store, number) for name, number in groups}
