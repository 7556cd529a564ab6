"""Deep copies of a replica, and hashable snapshots of its state.

Both traverse the state by type, and raise on an unknown type, so that nothing is omitted by accident. Exploration
spends most of its time here, so each type's handler is cached, and an immutable value costs one set lookup.
"""

from __future__ import annotations

from array import array
from collections import Counter, OrderedDict, deque
from collections.abc import Callable
from copy import copy
from enum import Enum
from typing import Any, Final, TypeVar

from msgspec import Struct

from quorate.config import Settings
from quorate.core.guard import NoAttempts
from quorate.core.meter import Meter
from quorate.core.quorum import Quorums
from quorate.core.replay import Replay
from quorate.core.replica import Replica
from quorate.core.state import Pace, Reach, Timers
from quorate.lab.small_worlds.cluster import SymbolicAuthenticator

T = TypeVar("T")
_Treatment = Callable[[Any], Any]

_ATOMS: Final = (int, bytes, str, bool, type(None), frozenset)
_UNSTATED: Final = frozenset(
    {"outbox", "now", "wall", "incidents", "auth", "settings", "quorums", "tracing", "replica_count", "changes"}
    | {"configuration", "join_obstacle", "refused_senders"}
)
"""Attributes excluded from the state: the outbox, the time, statistics and constants."""


def copy_of(value: T) -> T:
    """Return a deep copy that shares only immutable values."""
    return _copy(value)  # type: ignore[no-any-return]


_shared: Final[set[type]] = {*_ATOMS, type, SymbolicAuthenticator, Settings, Quorums, Replay, Meter, NoAttempts}
"""Types whose values never change, so copies may share them. The last three have no disk or clock here."""


class _Copiers(dict[type, _Treatment]):
    """Copy functions by type, created on demand."""

    def __missing__(self, kind: type) -> _Treatment:
        copier = self[kind] = self._copier_of(kind)
        return copier

    @staticmethod
    def _copier_of(kind: type) -> _Treatment:
        if issubclass(kind, tuple | Enum) or (issubclass(kind, Struct) and kind.__struct_config__.frozen):
            _shared.add(kind)  # tuples here hold only values that never change
            return lambda value: value
        if kind in (dict, Counter, OrderedDict):
            return _copy_dict
        if kind in (list, set, deque, array):
            return copy
        if issubclass(kind, Struct):
            names = kind.__struct_fields__
            return lambda value: kind(*(_copy(getattr(value, name)) for name in names))
        if not kind.__module__.startswith("quorate."):
            raise TypeError(f"no rule how to copy a {kind.__name__}")
        return _copy_object if hasattr(kind, "__dict__") and "__slots__" not in vars(kind) else _copy_slots


_copiers: Final = _Copiers()


def _copy(value: Any) -> Any:
    kind = type(value)
    return value if kind in _shared else _copiers[kind](value)


def _copy_dict(value: dict[Any, Any]) -> dict[Any, Any]:
    copied = value.copy()
    for key, entry in value.items():
        kind = type(entry)
        if kind not in _shared:
            copied[key] = _copiers[kind](entry)
    return copied


def _copy_object(value: Any) -> Any:
    copied = object.__new__(type(value))
    attributes = copied.__dict__
    for name, entry in value.__dict__.items():
        kind = type(entry)
        attributes[name] = entry if kind in _shared else _copiers[kind](entry)
    return copied


def _copy_slots(value: Any) -> Any:
    copied = object.__new__(type(value))
    for name in value.__slots__:
        object.__setattr__(copied, name, _copy(getattr(value, name)))
    return copied


def state_of(replica: Replica) -> object:
    """Return a value capturing all state that affects the replica's behaviour. Time is excluded, since the adversary
    fires the timers."""
    return _value(replica.core)


_stated: Final[set[type]] = set(_ATOMS)
"""Types whose values appear in a state snapshot unconverted."""


class _Valuers(dict[type, _Treatment]):
    """Functions that convert a value to its hashable snapshot, by type, created on demand."""

    def __missing__(self, kind: type) -> _Treatment:
        valuer = self[kind] = self._valuer_of(kind)
        return valuer

    @staticmethod
    def _valuer_of(kind: type) -> _Treatment:
        if issubclass(kind, tuple | Enum):
            _stated.add(kind)
            return lambda value: value
        if kind in (dict, OrderedDict):
            return _value_of_dict
        if kind is set:
            return frozenset
        if kind in (list, array):
            return lambda value: tuple(map(_value, value))
        if issubclass(kind, Struct):
            name, fields = kind.__name__, kind.__struct_fields__
            return lambda value: (name, *(_value(getattr(value, field)) for field in fields))
        if kind in (Timers, Pace, Reach, Replay, Meter, NoAttempts):
            return lambda value: None
        if not kind.__module__.startswith("quorate."):
            raise TypeError(f"no rule what the value of a {kind.__name__} is")
        return _value_of_object


_valuers: Final = _Valuers()


def _value(value: Any) -> object:
    kind = type(value)
    return value if kind in _stated else _valuers[kind](value)


def _value_of_object(value: Any) -> object:
    if hasattr(value, "__dict__"):
        return tuple(
            entry if type(entry) in _stated else _valuers[type(entry)](entry)
            for name, entry in value.__dict__.items()
            if name not in _UNSTATED
        )
    return tuple(_value(getattr(value, name)) for name in value.__slots__ if name not in _UNSTATED)


def _value_of_dict(value: dict[Any, Any]) -> object:
    """Convert a dictionary to a hashable value. Its order is part of the state, unless the keys are integers."""
    if not value:
        return ()
    items = value.items()
    if len(value) > 1 and all(type(key) is int for key in value):
        items = sorted(items, key=lambda item: item[0])  # type: ignore[assignment]
    return tuple((key, _value(entry)) for key, entry in items)
