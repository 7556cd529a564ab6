"""Decides when to split a value into `pages`, and tracks paged keys."""

from __future__ import annotations

from collections import deque
from typing import Any, Final

from quorate.redis.engine.fields import ExpiringHashes
from quorate.redis.engine.paged.large_list import LargeList
from quorate.redis.engine.paged.large_records import LargeHash, LargeSet, LargeSortedSet
from quorate.redis.engine.paged.large_stream import LargeStream
from quorate.redis.engine.paged.large_string import LargeString
from quorate.redis.engine.paged.pages import Paged, Pages
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.stream import Stream
from quorate.redis.engine.values import Entry, MemberSet, Reference

MOST_WHOLE: Final[dict[type, int]] = {bytes: 4096, deque: 128, dict: 512, MemberSet: 128, SortedSet: 128, Stream: 128}
"""Maximum number of elements in an unpaged value, by type. Like the page sizes, these are fixed by state format 3.

Hashes stay unpaged up to 512 fields because redis-server keeps their insertion order up to that size.
"""

LARGE: Final[dict[type, type[Paged]]] = {
    each.kind: each for each in (LargeString, LargeList, LargeHash, LargeSet, LargeSortedSet, LargeStream)
}
A_SPLIT_ELEMENT: Final = 2000
"""Cost of paging one element and writing it at the next checkpoint."""
_A_PART: Final = 2000
"""Work per separately paged part when a value moves to another key. A stream has three parts per consumer group."""


def has_outgrown(value: Any) -> bool:
    """Whether an unpaged container has grown large enough to be split."""
    kind = type(value)
    if kind is bytes or kind not in MOST_WHOLE:
        return False
    return (elements_in(value) if kind is Stream else len(value)) > MOST_WHOLE[kind]


def elements_in(whole: Any) -> int:
    """Count a container's elements. For a stream, include its groups, consumers and pending entries."""
    if type(whole) is not Stream:
        return len(whole)
    return len(whole) + sum(1 + len(group.pending) + len(group.consumers) for group in whole.groups.values())


class LargeKeys:
    """Tracks the keys of one database that hold paged values, and frees the pages when a key drops its value."""

    __slots__ = ("_expiring", "_store", "values")

    def __init__(self, store: Pages, expiring: ExpiringHashes) -> None:
        self._store = store
        self._expiring = expiring
        self.values: dict[bytes, Paged] = {}
        """The paged values by key. It is derived from the table, so that overwriting a key needs no lookup there."""

    def split(self, whole: Any) -> Paged:
        """Convert a value to pages. The caller must assign the result to a key."""
        return LARGE[type(whole)].split(self._store, whole)

    def assign(self, key: bytes, value: object) -> None:
        """Record a key's new value, releasing its old pages if it had any."""
        if key in self.values:
            self.release(key)
        if isinstance(value, Paged):
            self._store.steps.append((self.values.__delitem__, key))
            self.values[key] = value
            value.keep(True)
            self._store.work.owe(_A_PART * (len(value.numbers()) - 1))
            if isinstance(value, LargeHash):
                self._expiring.note(key, value.earliest)

    def release(self, key: bytes) -> None:
        """Release the pages of a key's value."""
        value = self.values.pop(key)
        self._store.steps.append((self.values.__setitem__, key, value))
        value.keep(False)
        self._expiring.note(key, 0)

    def learn(self, key: bytes, entry: Entry, unchanged: dict[int, Paged]) -> None:
        """Index an entry after a state transfer. A paged value is loaded from its pages, unless it is in
        *unchanged*."""
        named = entry.value
        if isinstance(named, Reference | Paged):
            value = unchanged.get(named.number)
            if value is None or value.kind is not named.kind:
                value = LARGE[named.kind].load(self._store, named.number)
            entry.value = self.values[key] = value
            if isinstance(value, LargeHash):
                self._expiring.learn(key, value.earliest)
