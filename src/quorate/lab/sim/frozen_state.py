"""Snapshots a replica's protocol state as nested tuples, for comparison."""

from __future__ import annotations

from array import array
from collections import deque
from enum import Enum
from typing import Final

from quorate.core.context import Core
from quorate.core.log import MessageLog

_LEFT_OUT: Final = frozenset(
    {
        *("attempts", "auth", "configuration", "entropy", "join_obstacle", "outbox", "rules"),
        *("hooks", "meter", "service", "settings", "tracing"),  # environment, not state
        "replay",  # on its disk
        "decoded",  # follows from the frames of its batch
        *("now", "wall", "late_until", "scrub", "status_due", "status_forced"),  # these change as time passes
        *("incidents", "refused_senders", "is_two_faced"),  # a message that is refused may change these
    }
)
"""The fields that are no part of the protocol's state."""


def state_of(core: Core) -> object:
    """Return an immutable, comparable copy of a replica's protocol state."""
    return _frozen(core)


def _frozen(value: object) -> object:
    if value is None or isinstance(value, (int, bytes, str, Enum, type)):
        return value
    if isinstance(value, dict):
        return tuple((_frozen(key), _frozen(entry)) for key, entry in value.items())
    if isinstance(value, (list, tuple, deque, array)):
        return tuple(map(_frozen, value))
    if isinstance(value, (set, frozenset)):
        return tuple(sorted(map(_frozen, value), key=repr))  # equal sets may have different orders
    names = sorted({*getattr(value, "__dict__", ()), *getattr(type(value), "__slots__", ())})
    if not names:
        return value
    kind = MessageLog if isinstance(value, MessageLog) else type(value)  # a compiled replica has a subclass
    return (kind.__name__, *((name, _frozen(getattr(value, name))) for name in names if name not in _LEFT_OUT))
