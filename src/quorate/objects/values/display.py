"""Converts the values of replicated objects to JSON, which `from_json` accepts again. It needs no classes.

Replicas run it too, so its results are part of the state format.
"""

from __future__ import annotations

import json
import math
import re
from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence, Set
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from functools import cache
from itertools import chain, repeat
from typing import Any, Final, get_args
from uuid import UUID

import msgspec

from quorate import features
from quorate.objects.call_context import has_feature
from quorate.objects.values.annotations import excluded_fields, field_hints, is_pydantic_class, sent_as_any
from quorate.objects.values.hints import (
    ANY,
    Choice,
    Collection,
    Constrained,
    Dictionary,
    Either,
    Record,
    Row,
    Type,
    record_of,
    type_of,
)
from quorate.objects.values.instances import PRIVATE, StandIn, generic_origin_of, member_name, plain
from quorate.objects.values.records import allows_extras, config_of, is_typed_dict
from quorate.objects.values.texts import has_text_form, text_of, text_parts

Classes = Mapping[tuple[str, str], type]
"""Classes by name and module."""

NODES_MAX: Final = 1_000_000
_INTEGER_BITS_MAX: Final = 4096
"""Maximum bits of an integer shown in decimal; Python refuses much longer ones."""
TEXT_WRITERS: Final[dict[type, Callable[[Any], Any]]] = {
    **dict.fromkeys((Decimal, UUID, Fraction), str),
    **dict.fromkeys((date, datetime, time, timedelta), msgspec.to_builtins),
}
"""For the common types that JSON lacks, the function that writes a value as text."""


def as_json_value(value: Any, declared: Type = ANY, *, may_abridge: bool = True, classes: Classes | None = None) -> Any:
    """Convert a value that was decoded without its classes. Records become objects, and enum members their names.

    Parts beyond the first million become "...", or raise ValueError unless *may_abridge*. Given the *classes* of
    its records, each shows only the fields that pydantic would send, wherever it is."""
    return Walker(may_abridge, classes).convert(value, declared)


def as_exported(value: Any) -> Any:
    """Convert a value without hiding any of its data: each record names its class in `$type` and has its private
    attributes, and secrets are not masked. Raises ValueError beyond a million parts."""
    return _ExportWalker(False, None).convert(value, ANY)


def as_text(value: Any) -> str:
    """Format a value as one line of JSON. Text is quoted, so it cannot pass for another field."""
    return json.dumps(as_json_value(value), ensure_ascii=False)


def alternatives(declared: Type) -> list[Type]:
    """The members of a union, or else the type itself, without constraints."""
    if isinstance(declared, Either | Constrained):
        return [one for part in declared.parts for one in alternatives(part)]
    return [declared]


def is_text(declared: Type) -> bool:
    """Whether all values of a type are of the class `str`, so that a dictionary with such keys is a JSON object."""
    return all(
        all(type(value) is str for value in get_args(one.hint)) if isinstance(one, Choice) else one.hint is str
        for one in alternatives(declared)
    )


def tag_of(record: Record) -> tuple[str, str | int]:
    """The JSON member and its value that tell a record from the others in a union."""
    config = getattr(record.cls, "__struct_config__", None)
    return ("$type", record.name) if config is None or config.tag is None else (config.tag_field, config.tag)


class Walker:
    """Converts values, with bounded expansion of shared or cyclic parts."""

    def __init__(self, may_abridge: bool, classes: Classes | None) -> None:
        self._may_abridge, self._classes = may_abridge, classes
        self._is_in_model = False
        self._ancestors: set[int] = set()
        self._nodes = 0

    def convert(self, value: Any, declared: Type) -> Any:
        """Return the JSON of a value, or of one of its parts."""
        if not self._take_room(1, is_cycle=id(value) in self._ancestors):
            return "..."
        self._ancestors.add(id(value))
        converted = self._expand(value, alternatives(declared))
        self._ancestors.remove(id(value))
        return converted

    def _take_room(self, parts: int, *, is_cycle: bool = False) -> bool:
        """Count *parts*, and return whether they fit. If not, raise ValueError unless the result may be abridged."""
        self._nodes += parts
        fits = not is_cycle and self._nodes <= NODES_MAX
        if not fits and not self._may_abridge:
            raise ValueError(f"the result has more than {NODES_MAX:,} parts: return it in pages")
        return fits

    def _finish(self, value: Any, fields: Mapping[str, Any], record: Record, shown: dict[str, Any]) -> Any:
        """Return the JSON of a record, given the JSON that is *shown* of its *fields*."""
        return shown

    def _finish_tuple(self, value: Any, items: Sequence[Any], record: Record, shown: list[Any]) -> list[Any]:
        """Return the JSON array of a named tuple, given the JSON that is *shown* of its *items*."""
        fields = dict(zip(record.fields, items, strict=False))
        return list(self._finish(value, fields, record, dict(zip(record.fields, shown, strict=True))).values())

    def _expand(self, value: Any, options: list[Type]) -> Any:
        if type(value) in (list, tuple):
            return self._items(value, options)
        if type(value) in (int, float):
            hints = [one.hint for one in options]
            return str(_scalar(value)) if Decimal in hints and type(value) not in hints else _scalar(value)
        if isinstance(value, StandIn):
            if name := member_name(value):
                return self._member(value, name, options)
            return self._instance(value, [one for one in options if isinstance(one, Record)])
        if isinstance(value, Mapping):
            for cls in (one.cls for one in options if self._classes is not None and isinstance(one, Record)):
                hidden = excluded_fields(cls) if issubclass(cls, dict) else ()
                value = {key: one for key, one in value.items() if key not in hidden}
            declared = next((one for one in options if isinstance(one, Dictionary | Record)), ANY)
            shown = self._mapping(value, declared)
            if isinstance(declared, Record) and is_typed_dict(declared.cls) and type(shown) is dict:
                return self._finish(value, value, declared, shown)
            return shown
        if not isinstance(value, Sequence | Set) or isinstance(value, str | bytes | bytearray | memoryview):
            return _scalar(value)
        return self._items(value, options)

    def _items(self, value: Any, options: list[Type]) -> list[Any]:
        matching = [one for one in options if type(one) in (Collection, Row, Record)]
        items = list(map(self.convert, value, item_types(matching[0] if len(matching) == 1 else ANY, value)))
        return sorted(items, key=set_order) if isinstance(value, Set) else items

    def _member(self, value: StandIn, name: str, options: list[Type]) -> str:
        """Where `str` is declared, the name of a member of a `StrEnum` would come back as another text."""
        cls: Any = (self._classes or {}).get((value.parts.name, value.parts.module), object)
        is_text = issubclass(cls, str) and any(one.hint is str for one in options)
        return str.__str__(cls[name]) if is_text and has_feature(features.PLAIN_RECORDS) else name

    def _instance(self, value: StandIn, records: list[Record]) -> Any:
        parts = value.parts
        own = next((one for one in records if one.cls.__qualname__ == parts.name), None)
        if parts.base:
            items = self.convert(parts.base[0], own or ANY)
            if own and type(items) is list and len(items) == len(own.fields):
                return self._finish_tuple(value, parts.base[0], own, items)
            return items
        if (cls := (self._classes or {}).get((parts.name, parts.module))) is None:
            converted = self.convert(dict(plain(parts)), own or ANY)
        else:
            own = own or self._declared_base(cls, records)
            converted = self._record(value, dict(plain(parts)), cls, own or record_of(cls))
        return dict([tag_of(own)]) | converted if own and len(records) > 1 and type(converted) is dict else converted

    def _declared_base(self, cls: type, records: list[Record]) -> Record | None:
        """The nearest base class that the annotation names, where pydantic would send only that class's fields."""
        declared = {
            generic_origin_of(one.cls) or one.cls: one for one in records if one.cls.__module__ != "pydantic.main"
        }
        is_pydantics = self._is_in_model or is_pydantic_class(cls)
        return next((declared[base] for base in cls.__mro__ if base in declared and is_pydantics), None)

    def _record(self, value: Any, fields: dict[str, Any], cls: type, record: Record) -> Any:
        hidden, types, is_model = _public_fields(cls, record)
        if cls is not record.cls and not allows_extras(record.cls):
            hidden |= fields.keys() - record.fields.keys()
        outer, self._is_in_model = self._is_in_model, self._is_in_model or is_model
        shown = {name: self.convert(one, types.get(name, ANY)) for name, one in fields.items() if name not in hidden}
        self._is_in_model = outer
        return self._finish(value, fields, record, shown)

    def _mapping(self, value: Mapping[Any, Any], declared: Type) -> Any:
        of_key, of_value = declared.parts or (ANY, ANY)
        fields = declared.fields if isinstance(declared, Record) else {}
        pairs = [
            [self.convert(key, of_key), self.convert(one, fields.get(key, of_value))] for key, one in value.items()
        ]
        if value:
            return dict(pairs) if all(type(key) is str for key in value) else pairs
        return {} if of_key.hint in (str, Any) or (is_text(of_key) and has_feature(features.PLAIN_JSON)) else []


class _ExportWalker(Walker):
    def _expand(self, value: Any, options: list[Type]) -> Any:
        return super()._expand(text_parts(value)[1] if has_text_form(value) else value, options)

    def _instance(self, value: StandIn, records: list[Record]) -> Any:
        converted = super()._instance(value, records)
        if value.parts.base:
            return converted
        private = (value.parts.attributes or {}).get(PRIVATE) or {}
        members = {f"${key}" if re.fullmatch(r"\$+type", key) else key: one for key, one in converted.items()}
        return {"$type": value.parts.name} | members | self.convert(private, ANY)


@cache
def _public_fields(cls: type, record: Record) -> tuple[frozenset[str], dict[str, Type], bool]:
    """For an instance of *cls* where *record* is declared: the fields that pydantic would not send, the types of the
    others, and whether the class is pydantic's."""
    hidden = excluded_fields(cls) | excluded_fields(record.cls) | (field_hints(cls).keys() - record.fields.keys())
    types = {name: one for name, one in record.fields.items() if name not in sent_as_any(record.cls)}
    if config_of(cls).get("use_enum_values"):  # enum fields have the type `Any` here; show a default's value
        types |= {name: type_of(str) for name, one in types.items() if one is ANY}
    return frozenset(hidden), types, is_pydantic_class(cls)


def item_types(declared: Type, value: Any) -> Any:
    """An endless iterator over the types of the items of a collection or named tuple."""
    if type(declared) is Collection:
        return repeat(declared.parts[0])
    by_position = declared.fields.values() if isinstance(declared, Record) else declared.parts
    return chain(() if isinstance(value, Set) else by_position, repeat(ANY))


def set_order(item: Any) -> tuple[float, str, bool]:
    """The key by which the JSON values of a set are sorted."""
    return (
        item if type(item) in (int, float) else math.inf,
        item if type(item) is str else ascii(item),
        type(item) is str,
    )


def _scalar(value: Any) -> Any:
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, int):
        return value if value.bit_length() <= _INTEGER_BITS_MAX else hex(value)
    if value is None or (isinstance(value, float) and math.isfinite(value)):
        return value
    value = text_of(value) if has_text_form(value) else value
    if isinstance(value, bytes | bytearray | memoryview | msgspec.Raw):
        try:
            return bytes(value).decode()
        except UnicodeDecodeError:
            return {"base64": b64encode(bytes(value)).decode()}
    if isinstance(value, slice | msgspec.msgpack.Ext):  # their text differs between processes
        return f"<{type(value).__name__}>"
    return next((write for cls, write in TEXT_WRITERS.items() if isinstance(value, cls)), str)(value)
