"""Container proxies that log in a `journal` how to undo each change.

A proxy has only the methods that commands use. So a command that changes a container in a new way fails in a script or
transaction, instead of leaving a change that cannot be undone.

Paged values need no proxy: they log their own undo steps (`pages`).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from quorate.redis.engine.journal import Level
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.stream import Group, Identity, Stream
from quorate.redis.engine.values import Hash, List, MemberSet
from quorate.redis.engine.work import Work

_A_FIELD: Final = 10
"""Work charged per field for saving a hash's field order in the undo log."""


def recording(value: Any, level: Level, work: Work) -> Any:
    """Wrap a container in a proxy that logs undo steps in *level*."""
    return _STAND_INS[type(value)](value, level, work)


class _StandIn:
    __slots__ = ("_level", "_note", "_value", "_work")

    def __init__(self, value: Any, level: Level, work: Work) -> None:
        self._value = value
        self._level = level
        self._work = work
        self._note = level.steps.append

    def __len__(self) -> int:
        return len(self._value)

    def __contains__(self, part: object) -> bool:
        return part in self._value


def _repeat(function: Any, times: int) -> None:
    for _ in range(times):
        function()


class _List(_StandIn):
    __slots__ = ()
    _value: List

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._value)

    def index(self, element: bytes) -> int:
        return self._value.index(element)

    def __setitem__(self, place: int, element: bytes) -> None:
        self._note((self._value.__setitem__, place, self._value[place]))
        self._value[place] = element

    def insert(self, place: int, element: bytes) -> None:
        self._value.insert(place, element)
        self._note((self._value.__delitem__, place))

    def extend(self, elements: Sequence[bytes]) -> None:
        self._value.extend(elements)
        self._note((_repeat, self._value.pop, len(elements)))

    def extendleft(self, elements: Sequence[bytes]) -> None:
        self._value.extendleft(elements)
        self._note((_repeat, self._value.popleft, len(elements)))

    def append(self, element: bytes) -> None:
        self.extend((element,))

    def appendleft(self, element: bytes) -> None:
        self.extendleft((element,))

    def pop(self) -> bytes:
        self._note((self._value.append, self._value[-1]))
        return self._value.pop()

    def popleft(self) -> bytes:
        self._note((self._value.appendleft, self._value[0]))
        return self._value.popleft()

    def clear(self) -> None:
        self._note((self._value.extend, list(self._value)))
        self._value.clear()


class _Mapping(_StandIn):
    """An undo proxy for a dict whose order does not matter."""

    __slots__ = ()
    _value: dict[Any, Any]

    def __getitem__(self, key: object) -> Any:
        return self._value[key]

    def __setitem__(self, key: object, part: object) -> None:
        value = self._value
        self._note((value.__setitem__, key, value[key]) if key in value else (value.__delitem__, key))
        value[key] = part

    def __delitem__(self, key: object) -> None:
        self._note((self._value.__setitem__, key, self._value.pop(key)))

    def pop(self, key: object, default: object) -> Any:
        part = self._value.get(key, default)
        if key in self._value:
            del self[key]
        return part

    def update(self, pairs: Iterable[tuple[object, object]]) -> None:
        for key, part in pairs:
            self[key] = part


class _Hash(_Mapping):
    """An undo proxy for a hash. A dict cannot reinsert at a position, so the field order is saved on the first
    removal."""

    __slots__ = ()

    def __delitem__(self, key: object) -> None:
        if id(self._value) not in self._level.ordered:
            self._level.ordered.add(id(self._value))
            self._work.owe(_A_FIELD * len(self._value))
            self._note((_put_in_order, self._value, list(self._value)))
        super().__delitem__(key)


def _put_in_order(fields: Hash, order: list[bytes]) -> None:
    for field in order:
        fields[field] = fields.pop(field)


class _Set(_StandIn):
    __slots__ = ()
    _value: MemberSet

    def add(self, member: bytes) -> bool:
        is_new = self._value.add(member)
        if is_new:
            self._note((self._value.remove, member))
        return is_new

    def remove(self, member: bytes) -> bool:
        if member in self._value:
            self._note((_put_back, self._value, member, self._value.positions[member]))
        return self._value.remove(member)


def _put_back(members: MemberSet, member: bytes, position: int) -> None:
    """Undo a removal: put *member* back at *position*, and move its replacement to the end."""
    members.add(member)
    other = members.members[position]
    members.members[position], members.members[-1] = member, other
    members.positions[other], members.positions[member] = len(members) - 1, position


class _SortedSet(_StandIn):
    __slots__ = ()
    _value: SortedSet

    @property
    def scores(self) -> dict[bytes, float]:
        return self._value.scores

    def set(self, member: bytes, score: float) -> None:
        before = self._value.scores.get(member)
        self._note((self._value.remove, member) if before is None else (self._value.set, member, before))
        self._value.set(member, score)

    def remove(self, member: bytes) -> bool:
        if member in self._value:
            self._note((self._value.set, member, self._value.scores[member]))
        return self._value.remove(member)

    def remove_range(self, start: int, stop: int) -> int:
        self._note((_put_range_back, self._value, start, self._value.ordered[start:stop]))
        return self._value.remove_range(start, stop)


def _put_range_back(members: SortedSet, start: int, removed: list[tuple[float, bytes]]) -> None:
    members.ordered[start:start] = removed
    members.scores.update((member, score) for score, member in removed)


def _recorded(name: str) -> Any:
    """Return a property that forwards an attribute, and logs assignments for undo."""

    def replace(stand_in: _StandIn, part: object) -> None:
        stand_in._note((setattr, stand_in._value, name, getattr(stand_in._value, name)))
        setattr(stand_in._value, name, part)

    return property(lambda stand_in: getattr(stand_in._value, name), replace)


def _read(name: str) -> Any:
    """Return a read-only property that forwards an attribute or method."""
    return property(lambda stand_in: getattr(stand_in._value, name))


class _Stream(_StandIn):
    __slots__ = ()
    _value: Stream
    last, added, deleted = map(_recorded, ("last", "added", "deleted"))
    ids, entries, has_gap_after, read_until = map(_read, ("ids", "entries", "has_gap_after", "read_until"))
    count_before = _read("count_before")

    @property
    def groups(self) -> _Groups:
        return _Groups(self._value.groups, self._level, self._work)

    def add(self, identity: Identity, fields: list[bytes]) -> None:
        self._note((_take_last_back, self._value, self._value.last))
        self._value.add(identity, fields)

    def remove(self, identity: Identity) -> bool:
        if identity in self._value.entries:
            self._note_removal([identity])
        return self._value.remove(identity)

    def add_group(self, name: bytes, group: Group) -> None:
        self.groups[name] = group

    def remove_group(self, name: bytes) -> None:
        del self.groups[name]

    def remove_first(self, count: int) -> None:
        self._note_removal(self._value.ids[:count])
        self._value.remove_first(count)

    def _note_removal(self, ids: list[Identity]) -> None:
        stream = self._value
        self._note(
            (_put_entries_back, stream, {identity: stream.entries[identity] for identity in ids}, stream.deleted)
        )


def _take_last_back(stream: Stream, last: Identity) -> None:
    del stream.entries[stream.ids.pop()]
    stream.last, stream.added = last, stream.added - 1


def _put_entries_back(stream: Stream, neighbours: dict[Identity, list[bytes]], deleted: Identity) -> None:
    place = stream.count_before(next(iter(neighbours)))
    stream.ids[place:place] = neighbours
    stream.entries.update(neighbours)
    stream.deleted = deleted


class _Groups(_Mapping):
    __slots__ = ()

    def __getitem__(self, key: object) -> _Group:
        return _Group(self._value[key], self._level, self._work)


class _Group(_StandIn):
    __slots__ = ()
    _value: Group
    last, read = map(_recorded, ("last", "read"))
    pending_from = _read("pending_from")

    @property
    def pending(self) -> _Mapping:
        return _Mapping(self._value.pending, self._level, self._work)

    @property
    def consumers(self) -> _Mapping:
        return _Mapping(self._value.consumers, self._level, self._work)


_STAND_INS: Final[dict[type, type[_StandIn]]] = {
    deque: _List,
    dict: _Hash,
    MemberSet: _Set,
    SortedSet: _SortedSet,
    Stream: _Stream,
}
