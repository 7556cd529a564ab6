"""The values of a replicated class itself, the defaults of its fields included. No replica stores them, so a call must
not change them."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, suppress
from copy import deepcopy
from io import IOBase
from random import Random
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

from quorate.objects import codec
from quorate.objects.assignments import attributes_in
from quorate.objects.instances import layout_of
from quorate.objects.module_values import Snapshot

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
_DELETED: Final = object()


class _Watched(NamedTuple):
    owner: type
    name: str
    value: Any
    parts: Snapshot
    """The module may refer to them too, so a copy in their place would not do."""
    copy: Any
    state: Any
    """That of the copy."""
    heirs: list[type]
    """The classes that inherit it. An assignment to one of them would hide it."""


class ClassValues:
    """Those that a method could change. Watching them takes time, so a number or text counts only if the module, whose
    *names* these are, assigns to an attribute of its name. A default counts only if the module reaches such an
    attribute by something other than `self`. *modules* are the user's own."""

    def __init__(self, cls: type, fields: Collection[str], names: dict[str, Any], modules: Collection[str]) -> None:
        self._cls, self._fields, self._modules = cls, fields, modules
        self._unimported = [name for name in modules if name not in sys.modules]
        self._found: Final = attributes_in([*cls.__mro__, *names.values()], modules)
        self._may_assign_any: Final = self._found.may_assign_any() or bool(self._unimported)
        """What a module does is not known until a method has imported it."""
        self.note()

    def note(self) -> None:
        """Take the values as they are now for those that have to stay."""
        found, may_assign_any = self._found, self._may_assign_any
        self._watched: list[_Watched] = []
        self._names = set(vars(self._cls))
        for base in self._cls.__mro__:
            for name, value in list(vars(base).items()):
                is_field = name in self._fields
                if not name.startswith("__") and (not is_field or may_assign_any or name in found.used_elsewhere):
                    is_assigned = may_assign_any or name in (found.assigned_elsewhere if is_field else found.assigned)
                    with suppress(Exception):  # its parts are any objects of the user's
                        self._watch(base, name, value, is_assigned=is_assigned)

    def __bool__(self) -> bool:
        return bool(self._watched or self._found.assigned_elsewhere or self._may_assign_any)

    def copies_of_defaults(self) -> dict[str, Any]:
        """By name the defaults that a method could change in place, as they are before any does."""
        own = (one for one in self._watched if one.name in self._fields and codec.may_change(one.copy))
        return {one.name: one.copy for one in own if getattr(self._cls, one.name) is vars(one.owner)[one.name]}

    def have_changed(self) -> bool:
        """Whether a method has changed or added one."""
        return bool(self._added()) or any(map(self._has_changed, self._watched))

    def keep_imports(self) -> None:
        """The modules that methods have imported so far have changed no class, and need never run again."""
        if self._unimported:
            self._unimported = [name for name in self._unimported if name not in sys.modules]

    def refuse_changes(self) -> None:
        """If one has changed, put it back and raise TypeError."""
        changed = [one for one in self._watched if self._has_changed(one)]
        added = self._added()
        if not changed and not added:
            return
        self._put_back(changed, added)
        if changed:
            name, value = changed[0].name, changed[0].copy
            text = _IS_DEFAULT if name in self._fields else _IS_DATA if changed[0].state is value else _HAS_STATE
        else:
            (name, value), text = next(iter(added.items())), _IS_DATA
        raise TypeError(text.format(cls=self._cls.__name__, name=name, type=type(value).__name__))

    def _added(self) -> dict[str, Any]:
        own = vars(self._cls)
        if len(own) == len(self._names):
            return {}
        return {name: own[name] for name in sorted(own.keys() - self._names) if not name.startswith("__")}

    def _put_back(self, changed: list[_Watched], added: Collection[str]) -> None:
        """The change may be the work of a module that a method has imported. That has to run again next time, as it
        would at a replica that has restarted."""
        for one in changed:
            one.parts.put_back()
            setattr(one.owner, one.name, one.value if self._is_in(one.state, one.value) else self._copy_of(one.copy))
            for heir in (heir for heir in one.heirs if one.name in vars(heir)):
                delattr(heir, one.name)
        for name in (name for name in added if name in vars(self._cls)):
            delattr(self._cls, name)
        for name in self._unimported:
            package, _, last = name.rpartition(".")
            module = sys.modules.pop(name, None)
            if module is not None and getattr(sys.modules.get(package), "__dict__", {}).get(last) is module:
                delattr(sys.modules[package], last)

    def _has_changed(self, one: _Watched) -> bool:
        is_hidden = any(one.name in vars(heir) for heir in one.heirs)
        return is_hidden or not self._is_in(one.state, vars(one.owner).get(one.name, _DELETED))

    def _watch(self, owner: type, name: str, value: Any, *, is_assigned: bool) -> None:
        has_state = self._state_of(value) is not value
        if has_state or codec.may_change(value) or (is_assigned and _is_data(value)):
            copy = self._copy_of(value)
            state = self._state_of(copy)
            if (has_state and copy is value) or self._is_in(state, value):
                heirs = [one for one in self._cls.__mro__[: self._cls.__mro__.index(owner)] if name not in vars(one)]
                self._watched.append(_Watched(owner, name, value, _parts_of(value), copy, state, heirs))

    def _is_in(self, state: Any, value: Any) -> bool:
        is_reordered = type(value) is dict and type(state) is dict and list(value) != list(state)
        return not is_reordered and bool(self._state_of(value) == state)

    def _copy_of(self, value: Any) -> Any:
        """An iterator cannot be copied, and counts as changed anyway."""
        return deepcopy(value) if self._is_in(self._state_of(value), value) else value

    def _state_of(self, value: Any) -> Any:
        """The value itself, unless its `==` would miss a change: then something whose `==` does not. An iterator
        changes whenever it is used, so its state never equals another one."""
        cls = type(value)
        if isinstance(value, Random):
            return value.getstate()
        if isinstance(value, Iterator) and not isinstance(value, IOBase):
            return object()
        is_plain = cls is SimpleNamespace or (cls.__module__ in self._modules and layout_of(cls) is None)
        if is_plain and hasattr(value, "__dict__") and not callable(value) and _is_data(value):
            return cls, {name: self._state_of(part) for name, part in vars(value).items()}
        return value


def refuse_changes(of_classes: Sequence[ClassValues]) -> None:
    """`ClassValues.refuse_changes` for all classes of a service, as a method may change another class than its own."""
    if any(map(ClassValues.have_changed, of_classes)):
        with ExitStack() as each:  # all are put back, also after one has raised
            for values in of_classes:
                each.callback(values.refuse_changes)
    for values in of_classes:
        values.keep_imports()


def _parts_of(value: Any) -> Snapshot:
    """All that `deepcopy` would copy of it."""
    copied: dict[int, Any] = {}
    with suppress(TypeError):  # as for a generator
        deepcopy(value, copied)
    return Snapshot(copied.get(id(copied), ()))


def _is_data(value: Any) -> bool:
    """Whether an attribute of a class is no method, property or slot."""
    return not hasattr(type(value), "__get__")
