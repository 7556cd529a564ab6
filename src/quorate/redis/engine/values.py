"""The value types of the Redis service.

A string is bytes, a hash a dict, and a list a deque. Sets, sorted sets and streams have classes of their own. Commands
show the order in hashes, lists and sets, so this order is part of their contents. A sorted set is in the order of its
scores and members, whatever its history.

A large value has another class, which stores it in `pages`. `kind_of` gives the class that it stands for.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from itertools import islice
from typing import Any, Final, cast

import msgspec

from quorate.redis.engine.paged.pages import Paged
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.stream import Stream
from quorate.state import Shape

KEYS_SHAPE: Final = Shape()
"""The shape of the hash tree over a database's keys."""

String = bytes
Hash = dict[bytes, bytes]
List = deque[bytes]

_LIST, _SET, _SORTED_SET, _STREAM, _PAGED = range(5)


class Entry(msgspec.Struct, array_like=True, gc=False):
    """A key's value, version and deadline. Change it in place only if it came from `Table.modify`."""

    value: Any
    version: int
    """The number of the operation that changed the key last."""
    deadline: int = 0
    """Expiry time in milliseconds, or 0 for none."""


class MemberSet:
    """A set of byte strings with O(1) access by index, and the same order at every replica.

    A new member goes to the end; the last one takes the place of one that is removed.
    """

    __slots__ = ("members", "positions")

    def __init__(self, members: Iterable[bytes] = ()) -> None:
        self.members = list(dict.fromkeys(members))
        self.positions = {member: position for position, member in enumerate(self.members)}

    def __len__(self) -> int:
        return len(self.members)

    def __contains__(self, member: bytes) -> bool:
        return member in self.positions

    def copy(self) -> MemberSet:
        """Return an independent copy, with the members in the same order."""
        clone = MemberSet.__new__(MemberSet)
        clone.members = self.members.copy()
        clone.positions = self.positions.copy()
        return clone

    def add(self, member: bytes) -> bool:
        """Add a member, and return whether it is new."""
        if member in self.positions:
            return False
        self.positions[member] = len(self.members)
        self.members.append(member)
        return True

    def remove(self, member: bytes) -> bool:
        """Remove a member, and return whether it was present."""
        position = self.positions.pop(member, None)
        if position is None:
            return False
        last = self.members.pop()
        if last != member:
            self.members[position] = last
            self.positions[last] = position
        return True


class Reference:
    """A placeholder for a paged value, decoded from its key's leaf. It is replaced once the pages are loaded."""

    __slots__ = ("kind", "number")

    def __init__(self, kind: type, number: int) -> None:
        self.kind = kind
        self.number = number


def kind_of(value: object) -> type:
    """Return a value's type, or for a paged value the equivalent unpaged type."""
    return value.kind if isinstance(value, Paged) else type(value)


def between(values: Any, start: int, stop: int) -> list[bytes]:
    """Return a list's elements or a hash's fields at indexes [start, stop), iterating from the nearer end."""
    if type(values) not in (deque, dict):
        return cast(list[bytes], values.between(start, stop))
    if start <= len(values) - stop:
        return list(islice(values, start, stop))
    found = list(islice(reversed(values), len(values) - stop, len(values) - start))
    found.reverse()
    return found


class EntryCodec:
    """The table codec for `Entry`."""

    entry_type = Entry
    """The class that the native table instantiates on demand. It keeps string entries as msgpack."""

    def simplify(self, part: Any) -> Any:
        """Convert a container to serializable data: (type tag, contents). Strings and hashes need no conversion."""
        match part:
            case Paged() | Reference():
                return (_PAGED, (_KINDS.index(part.kind), part.number))
            case deque():
                return (_LIST, list(part))
            case MemberSet():
                return (_SET, part.members)
            case SortedSet():
                return (_SORTED_SET, part.ordered)
            case Stream():
                return (_STREAM, part.plain())
            case _:
                raise TypeError(f"a key holds a {type(part).__name__}, which is no Redis value")

    def restore(self, data: Any) -> Entry:
        """Rebuild an entry from its decoded msgpack *data*."""
        value, version, deadline = data
        if isinstance(value, list):
            kind, items = value
            value = _RESTORE[kind](items)
        return Entry(value, version, deadline)

    def needs_index(self, value: Entry) -> bool:
        """Whether an entry may be in a database's indexes of deadlines and of paged values."""
        return bool(value.deadline) or type(value.value) is not bytes

    def copy(self, value: Entry) -> Entry:
        """Return an independent copy of an entry. A paged value is shared, as checkpoints store its pages apart."""
        contents = value.value
        is_shared = isinstance(contents, (bytes, Paged))
        return Entry(contents if is_shared else contents.copy(), value.version, value.deadline)


_KINDS: Final = (bytes, dict, deque, MemberSet, SortedSet, Stream)
"""The value types. A paged value stores its type as an index into this tuple."""


_RESTORE: dict[int, Any] = {
    _LIST: deque,
    _SET: MemberSet,
    _SORTED_SET: lambda items: SortedSet((member, score) for score, member in items),
    _STREAM: Stream.restored,
    _PAGED: lambda items: Reference(_KINDS[items[0]], items[1]),
}


def type_name(value: object) -> bytes:
    """Return the TYPE reply for a value."""
    return _TYPE_NAMES[kind_of(value)]


_TYPE_NAMES: dict[type, bytes] = {
    bytes: b"string",
    dict: b"hash",
    deque: b"list",
    MemberSet: b"set",
    SortedSet: b"zset",
    Stream: b"stream",
}
