"""The settings that CONFIG SET changes for all replicas alike. They decide what a command does, so they are part of the
replicated state.

A gateway has settings of its own, such as timeouts. It answers for those itself, and sends on a CONFIG SET that names
one of `NAMES`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.limits import LONGEST_STRING_BY_DEFAULT, LONGEST_STRING_EVER
from quorate.redis.engine.numbers import parse_integer
from quorate.state import Table

EVENTS: Final = b"notify-keyspace-events"
MEMORY: Final = b"maxmemory"
POLICY: Final = b"maxmemory-policy"
SAMPLES: Final = b"maxmemory-samples"
LONGEST: Final = b"proto-max-bulk-len"

POLICIES: Final = (
    *(b"volatile-lru", b"volatile-lfu", b"volatile-random", b"volatile-ttl"),
    *(b"allkeys-lru", b"allkeys-lfu", b"allkeys-random", b"noeviction"),
)
_ALL_EVENTS: Final = b"g$lshzxetd"
"""The classes of events that `A` stands for."""
_OTHER_EVENTS: Final = b"KEm"
_UNITS: Final = {b"": 1, b"b": 1, b"k": 1000, b"kb": 1 << 10, b"m": 10**6, b"mb": 1 << 20, b"g": 10**9, b"gb": 1 << 30}
_MEMORY_MAX: Final = 2**64 - 1
_SAMPLES_MAX: Final = 2**31 - 1
_SHORTEST_LIMIT: Final = 1 << 20
_amount: Final = re.compile(rb"([0-9]*)([a-zA-Z]*)\Z").match


def _parse_events(text: bytes) -> bytes:
    if set(text) - set(b"A" + _ALL_EVENTS + b"n" + _OTHER_EVENTS):
        raise ValueError("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
    letters = set(text.replace(b"A", _ALL_EVENTS))
    return bytes(letter for letter in _ALL_EVENTS + b"n" + _OTHER_EVENTS if letter in letters)


def _shown_events(letters: bytes) -> bytes:
    """Format event letters like redis-server, which omits `n` after `A`."""
    return letters.replace(_ALL_EVENTS + b"n", b"A").replace(_ALL_EVENTS, b"A")


def _parse_memory(text: bytes) -> bytes:
    found = _amount(text)
    if found is None or found[2].lower() not in _UNITS:
        raise ValueError("argument must be a memory value")
    return b"%d" % min(int(found[1][-30:] or 0) * _UNITS[found[2].lower()], _MEMORY_MAX)


def _parse_policy(text: bytes) -> bytes:
    if text.lower() not in POLICIES:
        raise ValueError(f"argument(s) must be one of the following: {b', '.join(POLICIES).decode()}")
    return text.lower()


def _parse_samples(text: bytes) -> bytes:
    number = parse_integer(text)
    if number is None:
        raise ValueError("argument couldn't be parsed into an integer")
    if not 1 <= number <= _SAMPLES_MAX:
        raise ValueError(f"argument must be between 1 and {_SAMPLES_MAX} inclusive")
    return text


def _parse_longest(text: bytes) -> bytes:
    size = int(_parse_memory(text))
    if not _SHORTEST_LIMIT <= size <= LONGEST_STRING_EVER:
        raise ValueError(f"argument must be between {_SHORTEST_LIMIT} and {LONGEST_STRING_EVER} inclusive")
    return b"%d" % size


_PARSERS: Final[dict[bytes, Callable[[bytes], bytes]]] = {
    MEMORY: _parse_memory,
    POLICY: _parse_policy,
    SAMPLES: _parse_samples,
    EVENTS: _parse_events,
    LONGEST: _parse_longest,
}
"""Each setting's parser, which validates a value and returns its stored form."""
_DEFAULTS: Final = {
    MEMORY: b"0",
    POLICY: b"noeviction",
    SAMPLES: b"5",
    EVENTS: b"",
    LONGEST: b"%d" % LONGEST_STRING_BY_DEFAULT,
}
NAMES: Final = frozenset(_PARSERS)
"""The settings that all replicas share."""


def parse_settings(arguments: list[bytes]) -> dict[bytes, bytes]:
    """Parse the alternating names and values of CONFIG SET. Raises CommandError if any is invalid."""
    values: dict[bytes, bytes] = {}
    for name, value in zip(arguments[::2], arguments[1::2], strict=True):
        if name.lower() not in NAMES:
            raise CommandError(b"ERR Unknown option or number of arguments for CONFIG SET - '%b'" % name)
        if name.lower() in values:
            raise setting_failure(name, "duplicate parameter")
        values[name.lower()] = value
    for name, value in values.items():
        try:
            values[name] = _PARSERS[name](value)
        except ValueError as error:
            raise setting_failure(name, str(error)) from None
    return values


def setting_failure(name: bytes, reason: str) -> CommandError:
    """Return the error of a failed CONFIG SET."""
    return CommandError(b"ERR CONFIG SET failed (possibly related to argument '%b') - %b" % (name, reason.encode()))


class SharedSettings:
    """The CONFIG SET values that all replicas share, in the checkpointed state."""

    __slots__ = ("_table",)

    def __init__(self, table: Table[Any]) -> None:
        self._table = table

    def get(self, name: bytes) -> bytes:
        """Return a setting's value. In `notify-keyspace-events`, the alias `A` is expanded."""
        value: bytes = self._table.get(_key_of(name)) or _DEFAULTS[name]
        return value

    def texts(self) -> dict[bytes, bytes]:
        """All settings as CONFIG GET shows them."""
        return {name: self.get(name) for name in _DEFAULTS} | {EVENTS: _shown_events(self.get(EVENTS))}

    def change(self, values: Mapping[bytes, bytes]) -> None:
        """Give settings the values that `parse_settings` has returned."""
        for name, value in values.items():
            if value == _DEFAULTS[name]:
                self._table.delete(_key_of(name))
            else:
                self._table.put(_key_of(name), value)


def _key_of(name: bytes) -> bytes:
    return b"setting " + name
