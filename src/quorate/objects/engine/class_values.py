"""Rejects calls that modify a replicated class itself: a method, a constant, or a field's default. Classes are not
stored, so a restarted replica would diverge. The same holds for the variables of their modules."""

from __future__ import annotations

import sys
from collections import ChainMap, UserDict, UserList, deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from enum import Enum
from io import IOBase
from random import Random
from types import FunctionType, ModuleType, SimpleNamespace
from typing import Any, Final, NamedTuple

from quorate.objects.containers.base import Container
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.determinism.decimal_context import CHANGED_CONTEXT, Noted, note_context, put_context_back
from quorate.objects.determinism.default_arguments import CHANGED_DEFAULT, defaults_of
from quorate.objects.determinism.own_modules import CHANGED_VARIABLE, Variable
from quorate.objects.determinism.snapshots import OfClass, OfVariable, Snapshot, Watch, snapshots_of
from quorate.objects.rows import MemoryRows
from quorate.objects.values.codec import ATOMS
from quorate.objects.values.instances import layout_of

_HAS_STATE: Final = (
    "{cls}.{name} is no field, and its state would not be stored: keep that in a field, such as `last_id: int = 0`, "
    "and take random numbers from `quorate.random()`"
)
_IS_DATA: Final = (
    "{cls}.{name} is no field, and would not be stored: annotate it, `{name}: {type} = ...`, without `ClassVar`, and "
    "use it as `self.{name}`; or, if an import changes it, move that to the top of the module"
)
_IS_DEFAULT: Final = (
    "{cls}.{name} is only the default of a field, and would not be stored: use `self.{name}`, or keep what all objects "
    "share in an object of its own (`quorate.open_object`)"
)
_IS_METHOD: Final = "the call has replaced {cls}.{name}, which would not be stored: choose what to do by a field"
_IS_DESCRIPTOR: Final = "the descriptor {cls}.{name} keeps a value that would not be stored: keep it in the instance"
_COLLECTIONS: Final = (list, deque, bytearray, set, dict, ChainMap, UserDict, UserList)
_WITH_STATE: Final = (SimpleNamespace, Random, Container, MemoryRows)
_OF_PYTHON: Final = ("builtins", "typing", "abc")


class _Member(NamedTuple):
    """An attribute of a class, or a variable of a module."""

    cls: type | ModuleType
    fields: Collection[str]
    name: str
    value: Any
    is_argument: bool = False
    """Whether `value` is a default argument of the method `name`, rather than the attribute itself."""

    def refusal(self) -> TypeError:
        value = self.value
        if self.is_argument:
            return TypeError(CHANGED_DEFAULT.format(name=f"{self.cls.__name__}.{self.name}"))
        if isinstance(self.cls, ModuleType):
            return TypeError(CHANGED_VARIABLE.format(name=self.name))
        if hasattr(type(value), "__get__"):
            text = _IS_METHOD if type(value) in (FunctionType, property, classmethod, staticmethod) else _IS_DESCRIPTOR
        elif self.name in self.fields:
            text = _IS_DEFAULT
        else:
            is_data = isinstance(value, (*ATOMS, *_COLLECTIONS, tuple, Container)) or layout_of(type(value)) is not None
            text = _IS_DATA if is_data else _HAS_STATE
        annotation = "Any" if value is None else type(value).__name__
        return TypeError(text.format(cls=self.cls.__name__, name=self.name, type=annotation))


class Baseline(NamedTuple):
    """A snapshot with which the native extension checks, without calling Python, that a call modified no class."""

    views: list[Iterable[Any]]
    seen: list[Any]
    decimal: Noted
    is_complete: bool
    """Whether the native check suffices. If not, `ClassValues.refuse_changes` must run after every call."""


class ClassValues:
    """Detects and undoes a call's changes to class attributes, by comparing snapshots after each call.

    It covers replicated classes, their bases, nested mutable values, and the descriptors of records, which may hold a
    field's value. Checking once per request would miss a change that a later call reverts, so results would depend on
    how operations are grouped.
    """

    _decimal: Noted

    def __init__(self, infos: Sequence[ClassInfo], variables: Sequence[Variable] = ()) -> None:
        self._infos: Final = infos
        self._variables: Final = variables
        self._modules: Final = {name for info in infos for name in info.modules}
        self._importing: Final = [info for info in infos if info.unimported]
        self._note()

    def begin_call(self) -> None:
        """Snapshot the `decimal` context and clear its flags before a call."""
        self._decimal = note_context()

    def baseline(self) -> Baseline:
        """Return the snapshot that `refuse_changes` compares against. Call `begin_call` first."""
        is_complete = not self._iterators and not any(info.unimported for info in self._importing)
        return Baseline(self._watch.views, self._watch.seen, self._decimal, is_complete)

    def accept_changes(self) -> None:
        """Take the classes' current state as the new baseline."""
        if self._iterators or not self._watch.is_untouched():
            self._note()

    def refuse_changes(self) -> None:
        """If a class or the `decimal` context was modified, restore it and raise TypeError. For unwatched classes the
        context is restored without an error, as state format 2 allowed changing it."""
        has_changed_context = put_context_back(self._decimal)
        if self._iterators or not self._watch.is_untouched():
            self._put_back()
        if has_changed_context and self._infos:
            _forget_modules(name for info in self._importing for name in info.unimported)  # as in `_put_back`
            raise TypeError(CHANGED_CONTEXT)
        for info in self._importing:  # these imports have changed no class, and need never run again
            info.unimported[:] = [name for name in info.unimported if name not in sys.modules]

    def _note(self) -> None:
        owners = {cls: info for info in reversed(self._infos) for cls in info.cls.__mro__}
        owners |= {info.cls: info for info in self._infos}
        self._classes = [(info, OfClass(cls)) for cls, info in owners.items() if cls.__module__ not in _OF_PYTHON]
        members = [_Member(info.cls, info.fields, *one) for info, own in self._classes for one in own.members.items()]
        self._values: list[tuple[_Member, Snapshot]] = []
        self._iterators: list[_Member] = []
        """Attributes that hold iterators. Their position cannot be inspected, so they always count as changed."""
        seen: dict[int, Any] = {}
        for member in (*members, *_descriptors_of_records(self._infos)):
            self._note_parts(member, seen)
        for module, name, is_assigned in self._variables:
            self._note_parts(member := _Member(module, (), name, vars(module).get(name)), seen)
            self._values += [(member, OfVariable(vars(module), name))] if is_assigned else []
            cls = member.value
            is_own_class = isinstance(cls, type) and cls.__module__ in self._modules
            if is_own_class and cls not in owners and not issubclass(cls, Enum):
                self._values.append((member, snapshot := OfClass(cls)))
                self._note_parts(member._replace(value=tuple(snapshot.parts)), seen)
        self._watch_again()

    def _note_parts(self, member: _Member, seen: dict[int, Any]) -> None:
        waiting = [member.value]
        while waiting:
            value = waiting.pop()
            if type(value) in ATOMS or id(value) in seen:
                continue
            seen[id(value)] = value
            for default in defaults_of(value, self._modules):
                self._note_parts(member._replace(value=default, is_argument=True), seen)
            if isinstance(value, tuple | frozenset):
                waiting += value
            elif isinstance(value, Iterator) and not isinstance(value, IOBase):
                self._iterators += [] if isinstance(member.cls, ModuleType) else [member]  # or every call would fail
            elif self._is_looked_into(value):
                snapshots, layout = snapshots_of(value), layout_of(type(value))
                waiting += (part for one in snapshots for part in one.parts)
                if layout is None or layout.is_mutable:
                    self._values += ((member, one) for one in snapshots)

    def _is_looked_into(self, value: Any) -> bool:
        """Whether to snapshot a value's contents. Library objects such as loggers are skipped: they change with use,
        and no result depends on them."""
        if isinstance(value, type | Enum):
            return False
        is_data = isinstance(value, (*_COLLECTIONS, *_WITH_STATE)) or layout_of(type(value)) is not None
        return is_data or type(value).__module__ in self._modules

    def _watch_again(self) -> None:
        self._watch = Watch(one for _, one in (*self._classes, *self._values))

    def _put_back(self) -> None:
        changed = [(member, one) for member, one in self._values if one.has_changed()]
        members = [_Member(info.cls, info.fields, *one) for info, own in self._classes for one in own.changes().items()]
        members += [*(member for member, _ in changed), *self._iterators]
        for _, snapshot in (*self._classes, *changed):
            snapshot.put_back()
        self._watch_again()
        if members:
            # A module that the call has imported may have made the change. It has to run again next time, as it would
            # at a replica that has restarted.
            _forget_modules(name for info in self._importing for name in info.unimported)
            raise min(members, key=lambda member: (member.cls.__name__, member.name)).refusal()


def _descriptors_of_records(infos: Iterable[ClassInfo]) -> Iterator[_Member]:
    for layout in filter(None, map(layout_of, dict.fromkeys(cls for info in infos for cls in info.classes))):
        for name, descriptor in layout.descriptors.items():
            yield _Member(layout.cls, layout.fields, name, descriptor)


def _forget_modules(names: Iterable[str]) -> None:
    """Remove modules from `sys.modules` and their packages. `objects.code.modules` notices, as it rereads `sys.modules`
    whenever it leaves a version."""
    for name in names:
        package, _, last = name.rpartition(".")
        module = sys.modules.pop(name, None)
        if module is not None and getattr(sys.modules.get(package), "__dict__", {}).get(last) is module:
            delattr(sys.modules[package], last)
