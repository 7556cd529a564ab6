"""Computes the sizes of Redis values from their contents, so that all replicas agree on them."""

from __future__ import annotations

from itertools import chain
from typing import Any, Final

from quorate.redis.engine.paged.large_records import LargeHash
from quorate.redis.engine.paged.large_string import LargeString, Text
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.stream import Group, Stream
from quorate.redis.engine.values import MemberSet

ELEMENT_BYTES: Final = 16
"""Approximate disk overhead per element."""
PENDING_BYTES: Final = 32
"""Approximate disk overhead per consumer group, consumer or pending entry."""


def stored_size(value: Any) -> int:
    """About how many bytes a value takes on disk."""
    if isinstance(value, Text):
        return len(value)
    size = bytes_in(value) + ELEMENT_BYTES * len(value)
    if isinstance(value, Stream):
        size += 2 * sum(map(len, value.entries.values()))  # the header of each field and value
        size += PENDING_BYTES * sum(1 + len(group.consumers) + len(group.pending) for group in value.groups.values())
    return size


def bytes_in(value: Any) -> int:
    """Return the total length of all strings in a value."""
    match value:
        case bytes() | LargeString():
            return len(value)
        case dict() | LargeHash():
            return sum(map(len, value)) + sum(map(len, value.values()))
        case MemberSet():
            return sum(map(len, value.members))
        case SortedSet():
            return sum(map(len, value.scores))
        case Stream():
            names = sum(map(len, value.groups)) + sum(map(_names_in, value.groups.values()))
            return names + sum(map(len, chain.from_iterable(value.entries.values())))
    return sum(map(len, value))


def _names_in(group: Group) -> int:
    """Return the bytes of consumer names in a group, including the copy in each pending entry."""
    return sum(map(len, group.consumers)) + sum(len(name) * count for name, count in group.pending_counts().items())
