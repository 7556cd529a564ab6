"""The JSON Schema of annotations in state format 5, which lists every spelling. `json_schema` supersedes it."""

from __future__ import annotations

import re
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum, Flag
from fractions import Fraction
from typing import Any, Final, get_args
from uuid import UUID

import msgspec

from quorate.objects.json.from_json import TEXT_FORMS, required_fields
from quorate.objects.json.json_schema import Schema
from quorate.objects.values.display import as_json_value, tag_of
from quorate.objects.values.hints import Choice, Collection, Constrained, Dictionary, Either, Record, Row, Scalar, Type
from quorate.objects.values.instances import layout_of
from quorate.objects.values.records import allows_extras

_NATIVE: Final = {str: "string", bool: "boolean", type(None): "null"}
_NUMBERS: Final = {int: "integer", Fraction: "integer", float: "number", Decimal: "number"}
_FORMATS: Final = {date: "date", UUID: "uuid", datetime: "date-time", time: "time"}
_LIMITS: Final = {
    "ge": "minimum",
    "gt": "exclusiveMinimum",
    "le": "maximum",
    "lt": "exclusiveMaximum",
    "pattern": "pattern",
}


def _object(properties: dict[str, Schema], required: list[str], *, is_open: bool = False) -> Schema:
    return {"type": "object", "properties": properties, "required": required, "additionalProperties": is_open}


class Format5Schemas:
    """Describes types. Records are collected in `components`, to which the schemas refer as OpenAPI expects."""

    def __init__(self) -> None:
        self.components: Final[dict[str, Schema]] = {}
        self._names: dict[tuple[type, str], str] = {}

    def of(self, declared: Type) -> Schema:
        """Return the schema of a type."""
        parts = list(map(self.of, declared.parts))
        match declared:
            case Scalar():
                return _scalar(declared.hint)
            case Either():
                return {"anyOf": parts}
            case Constrained():
                metas = [one for one in get_args(declared.hint) if isinstance(one, msgspec.Meta)]
                limits = ((word, getattr(meta, name)) for meta in metas for name, word in _LIMITS.items())
                return parts[0] | {word: limit for word, limit in limits if limit is not None}
            case Choice():  # `typing` caches equal annotations, so their order depends on the process
                return {"enum": sorted(map(as_json_value, get_args(declared.hint)), key=ascii)}
            case Record():
                return {"$ref": f"#/components/schemas/{self._name_of(declared)}"}
            case Row():
                return _array(parts, len(parts))
            case Dictionary():
                pairs = {"type": "array", "items": _array(parts, 2)}
                return {"anyOf": [{"type": "object", "additionalProperties": parts[1]}, pairs]}
            case Collection():
                return {"type": "array", "items": parts[0]}
        return {}

    def _name_of(self, record: Record) -> str:
        identity = record.cls, " ".join(one.describe() for one in record.given.values())
        if identity not in self._names:
            name = re.sub("[^A-Za-z0-9]", "_", record.name)
            name = self._names[identity] = f"{name}.{len(self._names)}" if name in self._names.values() else name
            self.components[name] = self._record(record)
        return self._names[identity]

    def _record(self, record: Record) -> Schema:
        fields, required = {name: self.of(one) for name, one in record.fields.items()}, required_fields(record)
        member, tag = tag_of(record)
        schema = _object(fields | {member: {"const": tag}}, required, is_open=allows_extras(record.cls))
        return (
            {"anyOf": [_array([*fields.values()], len(required)), schema]} if issubclass(record.cls, tuple) else schema
        )


def _array(items: list[Schema], required: int) -> Schema:
    return {"type": "array", "prefixItems": items, "minItems": required, "maxItems": len(items)}


def _scalar(cls: Any) -> Schema:
    if issubclass(cls, Flag):
        return {"type": ["string", "integer"]}
    if issubclass(cls, Enum):
        return {
            "enum": [*dict.fromkeys([*cls.__members__, *(one.value for one in cls if type(one.value) in (str, int))])]
        }
    cls = cls if (layout := layout_of(cls)) is None else layout.base
    if cls in (bytes, bytearray):
        return {"anyOf": [{"type": "string"}, _object({"base64": {"type": "string"}}, ["base64"])]}
    if cls in _NUMBERS:
        return {"type": [_NUMBERS[cls], "string"], "pattern": f"^({TEXT_FORMS[cls].pattern})$"}
    if cls in (datetime, time):  # the standard formats require a time zone
        return {"type": "string", "anyOf": [{"format": _FORMATS[cls]}, {"pattern": r"[0-9]{2}:[0-9]{2}:[0-9]{2}"}]}
    if cls in _FORMATS:
        return {"type": "string", "format": _FORMATS[cls]}
    if cls in TEXT_FORMS:
        return {"type": "string", "examples": [TEXT_FORMS[cls].example.strip('"')]}
    return {"type": _NATIVE[cls]} if cls in _NATIVE else {}
