"""The mutable values of a service's modules, such as `DEFAULT_TAGS = ["new"]`.

A method may store one. If it also changes it, as in `self.tags.setdefault(user, DEFAULT_TAGS).append(tag)`, later calls
would store other values at a replica that has restarted than at one that has not.
"""

from __future__ import annotations

import operator
from collections import deque
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

from quorate.objects import codec

_WATCHED_MAX: Final = 10_000


def _parts_of(value: Any) -> list[Any]:
    """What it holds directly."""
    if isinstance(value, set):
        return [frozenset(value)]
    if isinstance(value, list | deque | bytearray):
        return list(value)
    items = value if isinstance(value, dict) else vars(value)
    return [part for item in items.items() for part in item]


def _put_back(value: Any, parts: list[Any]) -> None:
    holder = value if isinstance(value, set | list | deque | bytearray | dict) else vars(value)
    holder.clear()
    if isinstance(holder, set):
        holder |= parts[0]
    elif isinstance(holder, dict):
        for key, item in zip(parts[::2], parts[1::2], strict=True):
            holder[key] = item
    else:
        holder.extend(parts)


def _has_changed(value: Any, parts: list[Any]) -> bool:
    now = _parts_of(value)
    return now != parts if isinstance(value, set) else len(now) != len(parts) or any(map(operator.is_not, now, parts))


class Snapshot:
    """Some mutable values as they are now. They can be put back in place, where all who refer to them see it."""

    def __init__(self, values: Iterable[Any]) -> None:
        self._parts: list[tuple[Any, list[Any]]] = []
        for value in values:
            with suppress(TypeError):  # it has slots, or is immutable
                self._parts.append((value, _parts_of(value)))

    def put_back(self) -> None:
        """Undo all changes since."""
        for value, parts in self._parts:
            if _has_changed(value, parts):
                _put_back(value, parts)


class ModuleValues:
    """The mutable values among the names of some modules, at any depth, as they were when this was made."""

    def __init__(self, modules: Iterable[Mapping[str, Any]]) -> None:
        self._watched: dict[int, tuple[str, Any, list[Any]]] = {}
        for name, value in (item for names in modules for item in list(names.items()) if not item[0].startswith("__")):
            for part in codec.mutables_in(value)[: _WATCHED_MAX - len(self._watched)]:
                with suppress(TypeError):  # it has slots
                    self._watched.setdefault(id(part), (name, part, _parts_of(part)))

    def __bool__(self) -> bool:
        return bool(self._watched)

    def refuse_changes(self, stored: Iterable[int]) -> None:
        """If one with any of these ids has changed, put it back and raise TypeError."""
        found = [self._watched[one] for one in stored if one in self._watched]
        changed = [(name, value, parts) for name, value, parts in found if _has_changed(value, parts)]
        for _, value, parts in changed:
            _put_back(value, parts)
        if changed:
            name = min(name for name, _, _ in changed)
            raise TypeError(f"the call has changed the module's `{name}`: store `copy.deepcopy({name})`")
