"""Converts the arguments of `quorate objects call` in state format 4. `objects.engine.json_calls` supersedes it."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from decimal import Decimal
from enum import Enum
from typing import Any, Literal

import msgspec

from quorate.objects.declaration.methods import Method
from quorate.objects.engine.words import bound_words
from quorate.objects.values import codec
from quorate.objects.values.display import alternatives
from quorate.objects.values.hints import (
    ANY,
    Choice,
    Collection,
    Dictionary,
    Record,
    Row,
    Scalar,
    Type,
    type_of,
)
from quorate.objects.values.records import allows_extras
from quorate.objects.values.scopes import Scope
from quorate.objects.wire import calls


def bind_words(method: Method, words: Any, scope: Scope) -> bytes:
    """Convert command-line words to the method's parameter types, and encode them."""
    bound = bound_words(method, words)
    converted = {name: _convert(declared, *bound[name]) for name, declared in method.types.items() if name in bound}
    return codec.write_arguments(bound | converted, scope)


def _convert(declared: Type, text: str, value: Any) -> Any:
    for candidate in (value, text):
        with suppress(OverflowError):
            if declared.fits(converted := declared.read_format_2(calls.encode(_from_json(declared, candidate)))):
                return converted
    return _from_json(declared, value)


def _from_json(declared: Type, value: Any) -> Any:
    """Convert the numbers and strings in a JSON value to the declared floats, bytes and enum members."""
    options = alternatives(declared)
    if type(value) is dict:
        return dict(zip(value, _convert_items(options, value, is_array=False), strict=True))
    if type(value) is list:
        return _convert_items(options, dict(enumerate(value)), is_array=True)
    hints = [one.hint for one in options]
    if type(value) is Decimal:
        return value if Decimal in hints else float(value)
    if type(value) is not str or str in hints:
        return value
    for cls in (one.hint for one in options if isinstance(one, Scalar) and issubclass(one.hint, Enum)):
        if value in cls.__members__ and value not in (member.value for member in cls):
            return cls[value]
    return value.encode() if bytes in hints else value


def _convert_items(options: list[Type], items: dict[Any, Any], *, is_array: bool) -> list[Any]:
    """Convert a JSON object's or array's items using the best-matching type in *options*. An array's keys are its
    indexes. Raises TypeError for a field that the record lacks, which msgspec would drop."""
    candidates = {one: types for one in options if (types := _item_types(one, items, is_array)) is not None}

    def mismatch(option: Type) -> tuple[int, int]:
        types = candidates[option]
        tags = [key for key in items if isinstance(types.get(key), Choice)]
        return sum(not types[key].fits(items[key]) for key in tags), len(items.keys() - types.keys())

    chosen = min(candidates, key=mismatch, default=ANY)
    types = candidates.get(chosen, {})
    if isinstance(chosen, Record) and not items.keys() <= types.keys():
        raise TypeError(f"{chosen.name} has only these fields: {', '.join(_json_fields(chosen))}")
    return [_from_json(types.get(key, ANY), item) for key, item in items.items()]


def _item_types(declared: Type, keys: Iterable[Any], is_array: bool) -> dict[Any, Type] | None:
    """Return the item types that *declared* expects, by key or index, or None if it takes no such object or array."""
    if type(declared) is (Collection if is_array else Dictionary):
        return dict.fromkeys(keys, declared.parts[-1])
    if isinstance(declared, Row) and is_array:
        return dict(enumerate(declared.parts))
    if not isinstance(declared, Record):
        return None
    fields = _json_fields(declared)
    if is_array:
        return dict(enumerate(fields.values()))
    return dict.fromkeys(keys, ANY) | fields if allows_extras(declared.cls) else fields


def _json_fields(record: Record) -> dict[str, Type]:
    """The types of a record's fields by their JSON names. A msgspec struct may rename them, and add a tag first."""
    if not issubclass(record.cls, msgspec.Struct):
        return record.fields
    config = record.cls.__struct_config__
    tag = {} if config.tag is None else {config.tag_field: type_of(Literal[config.tag])}
    return tag | dict(zip(record.cls.__struct_encode_fields__, record.fields.values(), strict=True))
