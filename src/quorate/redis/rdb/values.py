"""Redis values as plain data. A string is `bytes`."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, NamedTuple

LATEST_FIELD_DEADLINE: Final = (1 << 46) - 1
"""The latest expiry time that Redis allows for a field, in Unix milliseconds. It is in the year 4199."""

Identity = tuple[int, int]
"""A stream entry id: a time in milliseconds, and a sequence number."""


class List(NamedTuple):
    """A list."""

    elements: list[bytes]


class Set(NamedTuple):
    """A set."""

    members: list[bytes]


class Hash(NamedTuple):
    """A hash."""

    fields: dict[bytes, bytes]
    deadlines: Mapping[bytes, int] = MappingProxyType({})
    """The expiry times of the fields that have one, in Unix milliseconds."""

    def after(self, time: int) -> Hash:
        """Return the hash without the fields that expire at *time* or earlier."""
        if not self.deadlines:
            return self
        fields = {name: text for name, text in self.fields.items() if self.deadlines.get(name, time + 1) > time}
        return Hash(fields, {name: deadline for name, deadline in self.deadlines.items() if deadline > time})


class SortedSet(NamedTuple):
    """A sorted set."""

    scores: dict[bytes, float]


class Pending(NamedTuple):
    """An entry that was delivered to a consumer and is not acknowledged yet."""

    identity: Identity
    consumer: bytes
    delivered: int
    """Last delivery time, in Unix milliseconds."""
    deliveries: int


class Group(NamedTuple):
    """A stream's consumer group."""

    name: bytes
    last: Identity
    """The newest entry that was delivered."""
    read: int | None
    """How many entries were delivered. None: unknown."""
    consumers: dict[bytes, int]
    """Each consumer's last-seen time, in Unix milliseconds."""
    pending: list[Pending]


class Stream(NamedTuple):
    """A stream."""

    entries: list[tuple[Identity, list[bytes]]]
    """(id, fields) pairs in id order. Field names and values alternate."""
    last: Identity
    deleted: Identity
    """The newest entry that was deleted."""
    added: int
    """The number of entries ever added."""
    groups: list[Group]


Value = bytes | List | Set | Hash | SortedSet | Stream
