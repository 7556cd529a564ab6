"""Shallow snapshots of mutable values. They compare by identity, so no user code runs. They restore in place, so all
references see the result."""

from __future__ import annotations

import operator
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property
from itertools import chain
from random import Random
from types import FunctionType, MemberDescriptorType
from typing import Any, Final

from quorate.objects.values.codec import ATOMS
from quorate.objects.values.forms import pairs_in_a_row

_END: Final = object()


class Snapshot:
    """A shallow snapshot of one value. This base class handles `list`, `deque` and `bytearray`."""

    def __init__(self, value: Any) -> None:
        self.value: Final = value
        self.parts = self._parts()

    def views(self) -> Iterable[Iterable[Any]]:
        """Return live views of the value. After any change, one of them yields a different object."""
        return (self.value,)

    def has_changed(self) -> bool:
        """Whether the value has observably changed since the snapshot."""
        now = self._parts()
        return len(now) != len(self.parts) or not all(map(_is_same, now, self.parts))

    def put_back(self) -> None:
        """Undo all changes."""
        self.value.clear()
        self.value.extend(self.parts)

    def _parts(self) -> list[Any]:
        return list(self.value)


class _OfSet(Snapshot):
    def has_changed(self) -> bool:
        return bool(self.value != set(self.parts))

    def put_back(self) -> None:
        self.value.clear()
        self.value.update(self.parts)


class _OfDictionary(Snapshot):
    def views(self) -> Iterable[Iterable[Any]]:
        return self.value.keys(), self.value.values()

    def put_back(self) -> None:
        self.value.clear()
        for key, item in zip(self.parts[::2], self.parts[1::2], strict=True):
            self.value[key] = item

    def _parts(self) -> list[Any]:
        return list(pairs_in_a_row(self.value))


class _OfAttributes(_OfDictionary):
    """A snapshot of an instance's `__dict__`, ignoring `cached_property` values."""

    def __init__(self, instance: Any) -> None:
        self._cls: Final = type(instance)
        super().__init__(vars(instance))

    def _parts(self) -> list[Any]:
        own = (item for item in self.value.items() if not _is_cache(self._cls, item[0]))
        return list(chain.from_iterable(own))


class _OfSlots(Snapshot):
    def __init__(self, instance: Any, slots: list[Any]) -> None:
        self._slots: Final = slots
        super().__init__(instance)

    def views(self) -> Iterable[Iterable[Any]]:
        return (_View(self._parts),)

    def put_back(self) -> None:
        for slot, now, before in zip(self._slots, self._parts(), self.parts, strict=True):
            if now is not before:
                slot.__delete__(self.value) if before is _END else slot.__set__(self.value, before)

    def _parts(self) -> list[Any]:
        return [_in_slot(slot, self.value) for slot in self._slots]


class _OfRandom(Snapshot):
    def views(self) -> Iterable[Iterable[Any]]:
        return (_View(lambda: [self.has_changed()]),)

    def has_changed(self) -> bool:
        return self._parts() != self.parts

    def put_back(self) -> None:
        self.value.setstate(self.parts[0])

    def _parts(self) -> list[Any]:
        return [self.value.getstate()]


class OfVariable(Snapshot):
    """A snapshot of what one name of a module is bound to."""

    def __init__(self, names: dict[str, Any], name: str) -> None:
        self._name: Final = name
        super().__init__(names)

    def views(self) -> Iterable[Iterable[Any]]:
        return (_View(self._parts),)

    def put_back(self) -> None:
        self.value[self._name] = self.parts[0]
        if self.parts[0] is _END:
            del self.value[self._name]

    def _parts(self) -> list[Any]:
        return [self.value.get(self._name, _END)]


class OfClass(Snapshot):
    """A snapshot of a class's attributes. Special names count only if they are methods, because Python adds others such
    as `__slotnames__` lazily."""

    def __init__(self, cls: type) -> None:
        super().__init__(cls)
        self.members: Final = self._members()

    def views(self) -> Iterable[Iterable[Any]]:
        return (vars(self.value).values(),)

    def changes(self) -> dict[str, Any]:
        """Return the changed attributes by name: the old value if replaced or deleted, the new one if added."""
        now, before = self._members(), self.members
        return {
            name: one
            for name, one in (now | before).items()
            if not _is_same(now.get(name, _END), before.get(name, _END))
        }

    def has_changed(self) -> bool:
        return bool(self.changes())

    def put_back(self) -> None:
        for name in self.changes():
            setattr(self.value, name, self.members[name]) if name in self.members else delattr(self.value, name)

    def _members(self) -> dict[str, Any]:
        found = vars(self.value).items()
        return {name: one for name, one in found if not name.startswith("__") or _is_special_method(name, one)}

    def _parts(self) -> list[Any]:
        return list(self._members().values())


def snapshots_of(value: Any) -> list[Snapshot]:
    """Return snapshots of a value's items, attributes and slots, whichever it has."""
    if isinstance(value, Random):
        return [_OfRandom(value)] if type(value).getstate is Random.getstate else []
    found: list[Snapshot] = []
    if isinstance(value, list | deque | bytearray | set | dict):
        found.append(
            (_OfDictionary if isinstance(value, dict) else _OfSet if isinstance(value, set) else Snapshot)(value)
        )
    if type(value).__dictoffset__:
        found.append(_OfAttributes(value))
    own = (member for cls in type(value).__mro__ if cls.__module__ != "builtins" for member in vars(cls).values())
    if slots := [one for one in own if type(one) is MemberDescriptorType and one.__name__ != "__dict__"]:
        found.append(_OfSlots(value, slots))
    return found


class Watch:
    """A fast check that none of many snapshotted values was modified. It compares identities, without a Python call per
    value. Only if it fails do the snapshots have to be compared one by one.
    """

    def __init__(self, snapshots: Iterable[Snapshot]) -> None:
        self.views: Final[list[Iterable[Any]]] = []
        empty = []  # they can only grow, so one end marker serves them all
        for one in snapshots:
            if type(one.value) in (dict, list, set) and not one.value:
                empty.append(one.value)
            else:
                self.views.extend((*one.views(), (_END,)))
        self.views.extend((*empty, (_END,)) if empty else ())
        self.seen: Final = list(chain.from_iterable(self.views))

    def is_untouched(self) -> bool:
        """Whether every watched value still contains the same objects as when this watch was created."""
        return all(map(operator.is_, chain.from_iterable(self.views), self.seen))


class _View:
    """An iterable that calls *read* on each iteration."""

    def __init__(self, read: Callable[[], list[Any]]) -> None:
        self._read: Final = read

    def __iter__(self) -> Iterator[Any]:
        return iter(self._read())


def _is_same(one: Any, other: Any) -> bool:
    """Compare by identity, but numbers and strings by value: their interning differs between processes."""
    if one is other or type(one) is not type(other) or type(one) not in ATOMS:
        return one is other
    return bool(one.hex() == other.hex() if type(one) is float else one == other)


def _is_cache(cls: type, name: Any) -> bool:
    return any(isinstance(vars(base).get(name), cached_property) for base in cls.__mro__)


def _is_special_method(name: str, member: Any) -> bool:
    return type(member) is FunctionType and not name.startswith("__annotate")


def _in_slot(slot: Any, instance: Any) -> Any:
    try:
        return slot.__get__(instance)
    except AttributeError:
        return _END
