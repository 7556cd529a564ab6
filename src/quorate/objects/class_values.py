"""The values of a replicated class that are no fields. No replica stores them, so a call must not change them."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from copy import deepcopy
from io import IOBase
from random import Random
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

from quorate.objects import codec
from quorate.objects.assignments import assigned_attributes
from quorate.objects.instances import layout_of

_HAS_STATE: Final = (
    "{cls}.{name} is no field, and its state would not be stored: keep that in a field, such as `last_id: int = 0`, "
    "and take random numbers from `quorate.random()`"
)
_IS_DATA: Final = (
    "{cls}.{name} is no field, and would not be stored: annotate it, `{name}: {type} = ...`, without `ClassVar`, and "
    "use it as `self.{name}`"
)


class _Watched(NamedTuple):
    owner: type
    name: str
    copy: Any
    state: Any
    """That of the copy."""


class ClassValues:
    """Those that a method could change. Watching them takes time, so a number or text counts only if the module, whose
    *names* these are, assigns to an attribute of its name. *modules* are the user's own."""

    def __init__(self, cls: type, fields: Collection[str], names: dict[str, Any], modules: Collection[str]) -> None:
        self._cls, self._modules = cls, modules
        self._watched: Final[list[_Watched]] = []
        assigned = assigned_attributes([*cls.__mro__, *names.values()], cls.__module__)
        for base in cls.__mro__:
            for name, value in vars(base).items():
                if name not in fields and not name.startswith("__"):
                    with suppress(Exception):  # its parts are any objects of the user's
                        self._watch(base, name, value, is_assigned=name in assigned)

    def __bool__(self) -> bool:
        return bool(self._watched)

    def refuse_changes(self) -> None:
        """If a method has changed one, put it back and raise TypeError."""
        changed = [one for one in self._watched if not self._is_in(one.state, vars(one.owner).get(one.name))]
        for one in changed:
            setattr(one.owner, one.name, self._copy_of(one.copy))
        for one in changed:
            text = _IS_DATA if one.state is one.copy else _HAS_STATE
            raise TypeError(text.format(cls=self._cls.__name__, name=one.name, type=type(one.copy).__name__))

    def _watch(self, owner: type, name: str, value: Any, *, is_assigned: bool) -> None:
        has_state = self._state_of(value) is not value
        if has_state or codec.may_change(value) or (is_assigned and _is_data(value)):
            copy = self._copy_of(value)
            state = self._state_of(copy)
            if (has_state and copy is value) or self._is_in(state, value):
                self._watched.append(_Watched(owner, name, copy, state))

    def _is_in(self, state: Any, value: Any) -> bool:
        return bool(self._state_of(value) == state)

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


def _is_data(value: Any) -> bool:
    """Whether an attribute of a class is no method, property or slot."""
    return not hasattr(type(value), "__get__")
