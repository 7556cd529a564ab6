"""Converts the arguments of `quorate objects call` by the annotations of the method, which only replicas have."""

from __future__ import annotations

import json
from contextlib import suppress
from decimal import Decimal
from enum import Enum
from itertools import repeat
from typing import Any, Final

from quorate.objects import calls
from quorate.objects.methods import Method
from quorate.objects.values import codec
from quorate.objects.values.hints import (
    ANY,
    Collection,
    Constrained,
    Dictionary,
    Either,
    Record,
    Row,
    Scalar,
    Type,
    type_of,
)
from quorate.objects.values.scopes import Scope

WORDS: Final = "*words"
"""Replaces the arguments of a call from a command line. Each word is the name of a parameter or None, a text, and the
value of that text as JSON."""
_WORDS: Final = type_of(list[tuple[str | None, str, Any]])


def parse_word(text: str) -> Any:
    """JSON with exact numbers, or else the text itself. The client parses it, as Pythons differ in their limits."""
    try:
        return json.loads(text, parse_float=Decimal, parse_constant=str)
    except (ValueError, ArithmeticError, RecursionError):
        return text


def bind_words(method: Method, words: Any, scope: Scope) -> bytes:
    """The written arguments that the words of a command line stand for, by the annotations of the method."""
    if not _WORDS.fits(words):
        raise TypeError(f"{method.title}: its arguments cannot be read")
    positional = [(text, value) for name, text, value in words if name is None]
    bound = method.bind(positional, {name: (text, value) for name, text, value in words if name is not None})
    converted = {name: _convert(declared, *bound[name]) for name, declared in method.types.items() if name in bound}
    return codec.write_arguments(bound | converted, scope)


def _convert(declared: Type, text: str, value: Any) -> Any:
    for candidate in (value, text):
        with suppress(OverflowError):
            if declared.fits(converted := declared.read_format_2(calls.encode(_from_json(declared, candidate)))):
                return converted
    return _from_json(declared, value)


def _from_json(declared: Type, value: Any) -> Any:
    """Supply what JSON has no notation for: floats beside decimals, bytes, and the members of enums."""
    options = _alternatives(declared)
    if type(value) is dict:
        return dict(zip(value, map(_from_json, _value_types(options, value), value.values()), strict=True))
    if type(value) is list:
        return list(map(_from_json, _item_types(options, len(value)), value))
    hints = [one.hint for one in options]
    if type(value) is Decimal:
        return value if Decimal in hints else float(value)
    if type(value) is not str or str in hints:
        return value
    for cls in (one.hint for one in options if isinstance(one, Scalar) and issubclass(one.hint, Enum)):
        if value in cls.__members__ and value not in (member.value for member in cls):
            return cls[value]
    return value.encode() if bytes in hints else value


def _alternatives(declared: Type) -> list[Type]:
    if isinstance(declared, Either | Constrained):
        return [one for part in declared.parts for one in _alternatives(part)]
    return [declared]


def _value_types(options: list[Type], value: dict[Any, Any]) -> list[Type]:
    """Raises TypeError for a field that the record lacks, which msgspec would drop."""
    for one in options:
        if isinstance(one, Dictionary):
            return [one.parts[1]] * len(value)
        if isinstance(one, Record) and value.keys() <= one.fields.keys():
            return [one.fields[name] for name in value]
    for one in options:
        if isinstance(one, Record):
            raise TypeError(f"{one.name} has only these fields: {', '.join(one.fields)}")
    return [ANY] * len(value)


def _item_types(options: list[Type], count: int) -> list[Type]:
    for one in options:
        if type(one) is Collection:
            return [one.parts[0]] * count
        if isinstance(one, Row | Record):  # a named tuple is a record
            return [*(one.parts if isinstance(one, Row) else one.fields.values()), *repeat(ANY, count)]
    return [ANY] * count
