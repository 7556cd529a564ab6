"""Formats the values of replicated objects, whose classes a command does not have."""

from __future__ import annotations

import json
import math
from collections.abc import Mapping, MutableSequence, Set
from datetime import date, time, timedelta
from typing import Any, Final

import msgspec

from quorate.objects.values.instances import StandIn, member_name, plain

_NODES_MAX: Final = 1_000_000
_INTEGER_BITS_MAX: Final = 4096
"""Maximum bits of an integer shown in decimal; Python refuses much longer ones."""


def as_json_value(value: Any) -> Any:
    """Convert a value for JSON. Records become objects, and enum members their names."""
    return _Converter().convert(value)


def as_text(value: Any) -> str:
    """Format a value as one line of JSON. Text is quoted, so it cannot pass for another field."""
    return json.dumps(as_json_value(value), ensure_ascii=False)


class _Converter:
    """Converts values for display, with bounded expansion of shared or cyclic parts."""

    def __init__(self) -> None:
        self._ancestors: set[int] = set()
        self._nodes = 0

    def convert(self, value: Any) -> Any:
        self._nodes += 1
        if id(value) in self._ancestors or self._nodes > _NODES_MAX:
            return "..."
        self._ancestors.add(id(value))
        converted = self._expand(value)
        self._ancestors.remove(id(value))
        return converted

    def _expand(self, value: Any) -> Any:
        if isinstance(value, StandIn):
            parts = value.parts
            return member_name(value) or self.convert(parts.base[0] if parts.base else dict(plain(parts)))
        if isinstance(value, Mapping):
            pairs = [[self.convert(key), self.convert(item)] for key, item in value.items()]
            return dict(pairs) if all(type(key) is str for key in value) else pairs
        if isinstance(value, bytes | bytearray):
            return value.decode("utf-8", "backslashreplace")
        if isinstance(value, Set):
            items = map(self.convert, value)
            return sorted(items, key=lambda item: (item, "") if type(item) in (int, float) else (math.inf, str(item)))
        return list(map(self.convert, value)) if isinstance(value, MutableSequence | tuple) else _scalar(value)


def _scalar(value: Any) -> Any:
    if isinstance(value, int):
        return value if value.bit_length() <= _INTEGER_BITS_MAX else hex(value)
    if value is None or (isinstance(value, float) and math.isfinite(value)):
        return value
    return msgspec.to_builtins(value) if isinstance(value, date | time | timedelta) else str(value)
