"""The JSON Schema of annotations, for generators of clients. It has one spelling of each type: the one that `display`
returns. `from_json` accepts others too.

Replicas run it, so its results are part of the state format.
"""

from __future__ import annotations

import math
import re
from collections import abc
from collections.abc import Callable, Iterable
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum, Flag
from typing import Annotated, Any, Final, get_args, get_origin
from uuid import UUID

from quorate.objects.json.from_json import INEXACT, TEXT_FORMS, constructor_parameters, required_fields
from quorate.objects.json.query import is_repeated, single_word, without_none
from quorate.objects.json.round_trip import may_be_inexact
from quorate.objects.json.serializers import AS_TEXT, serialized_fields, serializers_in, serializers_of
from quorate.objects.values.annotations import excluded_fields, is_pydantic_class
from quorate.objects.values.display import alternatives, as_json_value, is_text, tag_of
from quorate.objects.values.hints import (
    PRESENT,
    Choice,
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
from quorate.objects.values.instances import layout_of
from quorate.objects.values.records import allows_extras, field_annotations, input_names
from quorate.objects.values.texts import is_text_class, parser_of

Schema = dict[str, Any]

_TEXT: Final = {"type": "string"}
_PLAIN: Final[dict[type, Schema]] = {
    str: _TEXT,
    bool: {"type": "boolean"},
    type(None): {"type": "null"},
    int: {"type": "integer", "format": "int64"},
    float: {"type": "number", "format": "double"},
    Decimal: _TEXT | {"format": "decimal"},
    UUID: _TEXT | {"format": "uuid"},
    date: _TEXT | {"format": "date"},
    datetime: _TEXT | {"format": "date-time"},
    time: _TEXT | {"examples": ["12:30:00"]},  # the format `time` would require a zone
}
_OF_PYDANTIC: Final[dict[str, type]] = {
    **dict.fromkeys(("AwareDatetime", "PastDatetime", "FutureDatetime"), datetime),
    **dict.fromkeys(("PastDate", "FutureDate"), date),
    **dict.fromkeys(("EmailStr", "NaiveDatetime", "IPvAnyAddress", "IPvAnyInterface", "IPvAnyNetwork"), str),
}
_BOUNDS: Final = {
    "ge": "minimum",
    "gt": "exclusiveMinimum",
    "le": "maximum",
    "lt": "exclusiveMaximum",
    "multiple_of": "multipleOf",
}
_LENGTHS: Final = {"string": "Length", "array": "Items", "object": "Properties"}


def object_schema(properties: dict[str, Schema], required: list[str], *, is_open: bool = False) -> Schema:
    """The schema of an object with these members. For `additionalProperties: true`, generators would make a map."""
    schema = {"type": "object", "properties": properties, "required": required}
    return schema if is_open else schema | {"additionalProperties": False}


def add_component(components: dict[str, Schema], name: str, describe: Callable[[Schema], Schema]) -> Schema:
    """Add a schema under a name that no generator confuses with another, and return a reference to it. *describe* gets
    that reference, since a type may contain itself."""
    name, taken = re.sub("[^A-Za-z0-9]", "_", name), {one.replace("_", "").lower() for one in components}
    while name.replace("_", "").lower() in taken:
        name += "2"
    reference, components[name] = {"$ref": f"#/components/schemas/{name}"}, {}
    components[name] = describe(reference)
    return reference


def description_of(documented: Any) -> str:
    """A docstring on one line, as Python 3.13 strips indentation. Dataclasses and named tuples make one from their
    signature, which differs between processes and is left out."""
    text = " ".join(str(documented.__doc__ or "").split())
    return "" if isinstance(documented, type) and text.startswith(f"{documented.__name__}(") else text


class Schemas:
    """Describes types. Records and enums are collected in `components`, to which the schemas refer."""

    def __init__(self, *, hides_excluded: bool, uses_serializers: bool = False) -> None:
        self.components: Final[dict[str, Schema]] = {}
        self._hides_excluded, self._uses_serializers = hides_excluded, uses_serializers
        self._references: dict[tuple[Any, ...], Schema] = {}

    def of(self, declared: Type, hint: Any, *, is_result: bool) -> Schema:
        """The schema of an argument or a result. *hint* is the annotation with its metadata, which *declared* lacks.

        A result has no limits, since nothing checks them when a method changes a model.
        """
        own = serializers_of(hint) if is_result and self._uses_serializers else set()
        hint, *notes = get_args(hint) if get_origin(hint) is Annotated else (hint,)
        notes = [one for note in notes for one in _unpacked(note)]
        if declared is PRESENT and (cls := _OF_PYDANTIC.get(getattr(hint, "__name__", ""))):
            declared = Scalar(cls)
        elif isinstance(hint, type) and (is_text_class(hint) or parser_of(hint)):
            declared = Scalar(str)
        schema = (_TEXT if own <= {*AS_TEXT} else {}) if own else self._bare(declared, is_result)
        schema = schema if is_result else _limited(schema, notes)
        texts = [text for note in notes if type(text := getattr(note, "description", None)) is str]
        return schema | {"description": texts[-1]} if texts else schema

    def in_query(self, declared: Type, hint: Any) -> Schema:
        """The schema of a parameter of a GET, in OpenAPI's default style."""
        if single_word(declared) is None and not is_repeated(declared):
            return _TEXT | {"contentMediaType": "application/json", "description": f"`{declared.name}` as JSON"}
        schema = self.of(declared, hint, is_result=False)
        if len(without_none(declared)) < len(alternatives(declared)):
            schema = schema["anyOf"][0] | {word: value for word, value in schema.items() if word != "anyOf"}
        return schema | {"items": {}} if "anyOf" in schema.get("items", ()) else schema  # Java cannot write a union

    def _bare(self, declared: Type, is_result: bool) -> Schema:
        match declared:
            case Scalar():
                return self._scalar(declared.hint)
            case Either():
                return self._union(declared, is_result)
            case Constrained():
                return self.of(declared.parts[0], declared.hint, is_result=is_result)
            case Choice():  # `typing` caches equal annotations, so their order depends on the process
                values = sorted(map(as_json_value, get_args(declared.hint)), key=ascii)
                groups = {cls: [one for one in values if type(one) is cls] for cls in (str, int, bool, type(None))}
                return _any_of(
                    _PLAIN[cls] | ({"enum": group} if cls in (str, int) else {})
                    for cls, group in groups.items()
                    if group
                )
            case Record():
                return self._record(declared, is_result, is_tagged=False)
            case Collection():
                return self._collection(declared, is_result)
        return {}

    def _union(self, declared: Either, is_result: bool) -> Schema:
        hints = {type_of(hint).name: hint for hint in get_args(declared.hint)}
        has_tags = sum(isinstance(one, Record) for one in alternatives(declared)) > 1
        return _any_of(
            self._record(one, is_result, is_tagged=True)
            if has_tags and isinstance(one, Record)
            else self.of(one, hints.get(one.name), is_result=is_result)
            for one in declared.parts
        )

    def _collection(self, declared: Collection, is_result: bool) -> Schema:
        hints = (*get_args(declared.hint), *(None for _ in declared.parts))
        parts = [self.of(one, hint, is_result=is_result) for one, hint in zip(declared.parts, hints, strict=False)]
        if isinstance(declared, Row):
            return _tuple(parts, len(parts), declared.name)
        if not isinstance(declared, Dictionary):
            return {"type": "array", "items": parts[0]}
        members = {"type": "object", "additionalProperties": parts[1]}
        pairs = {"type": "array", "items": _tuple(parts, 2, "A key and its value")}
        keys = alternatives(declared.parts[0])
        if not any(is_text(one) or one.hint is Any for one in keys):
            return pairs
        return {} if is_result and not all(map(is_text, keys)) else members  # the keys of each value decide

    def _record(self, record: Record, is_result: bool, *, is_tagged: bool) -> Schema:
        def describe() -> Schema:
            hints, hidden = field_annotations(record.cls), is_result and self._hides_excluded
            shown = [name for name in record.fields if not (hidden and name in excluded_fields(record.cls))]
            fields = {name: self.of(record.fields[name], hints.get(name), is_result=is_result) for name in shown}
            if is_result and self._uses_serializers:  # only the code of a serializer knows what it writes
                if "" in (serialized := serialized_fields(record.cls)):
                    return {}
                fields |= {name: {} for name in shown if name in serialized and not serializers_in(hints.get(name))}
            is_complete = is_result and not issubclass(record.cls, dict)
            required = [*(constructor_parameters if is_complete else required_fields)(record)]
            if self._uses_serializers and may_be_inexact(record):  # so that generated clients send it back
                mark = _TEXT | {"description": "The fields that would come back as other values."}
                fields[INEXACT] = object_schema({INEXACT: mark}, [INEXACT]) if issubclass(record.cls, tuple) else mark
            if issubclass(record.cls, tuple):
                return _tuple([*fields.values()], len(required), ", ".join(fields))
            if is_tagged:
                member, tag = tag_of(record)
                fields[member], required = _PLAIN[type(tag)] | {"enum": [tag]}, [*required, member]
            aliases = _ambiguous_aliases(record) if self._hides_excluded and not is_result else {}
            required = [aliases.get(name) or name for name in required if name in fields]
            fields = {aliases.get(name) or name: schema for name, schema in fields.items()}
            return object_schema(fields, required, is_open=is_result or allows_extras(record.cls))

        is_tagged &= not issubclass(record.cls, (tuple, dict) if is_result else tuple)
        name = f"{'Tagged' * is_tagged}{record.name}{'Output' * is_result}"
        return self._named(record.cls, name, describe, *(one.describe() for one in record.given.values()))

    def _scalar(self, cls: Any) -> Schema:
        if issubclass(cls, Flag):
            return _any_of([_TEXT, _PLAIN[int]])
        if issubclass(cls, Enum):
            return self._named(cls, cls.__name__, lambda: _TEXT | {"enum": [one.name for one in cls]})
        cls = cls if (layout := layout_of(cls)) is None else layout.base
        if cls in (bytes, bytearray):
            encoded = self._named(bytes, "Base64Bytes", lambda: object_schema({"base64": _TEXT}, ["base64"]))
            return _any_of([_TEXT, encoded])
        if cls in TEXT_FORMS and cls not in _PLAIN:
            return _TEXT | {"examples": [TEXT_FORMS[cls].example.strip('"')]}
        return _PLAIN.get(cls, {})

    def _named(self, cls: type, name: str, describe: Callable[[], Schema], *type_arguments: str) -> Schema:
        def described(reference: Schema) -> Schema:
            self._references[identity] = reference
            text = "" if cls is bytes else description_of(cls)
            return describe() | ({"description": text} if text else {})

        identity = cls, name, *type_arguments
        return self._references.get(identity) or add_component(self.components, name, described)


def _ambiguous_aliases(record: Record) -> dict[str, str | None]:
    """A pydantic class's aliases if one is the name of another field, since it would be read as that alias."""
    aliases = input_names(record.cls) if is_pydantic_class(record.cls) else {}
    return aliases if any(alias != name and alias in record.fields for name, alias in aliases.items()) else {}


def _any_of(schemas: Iterable[Schema]) -> Schema:
    options = [one for schema in schemas for one in schema.get("anyOf", [schema])]
    if len({ascii(one) for one in options if one.get("type") != "null"}) > 1:
        # For a map or a format beside other types, generated Java does not compile.
        if any("additionalProperties" in one for one in options):
            return {}
        options = [_TEXT if one.get("type") == "string" and "format" in one else one for one in options]
    options = list({ascii(one): one for one in options}.values())
    return {} if {} in options or not options else options[0] if len(options) == 1 else {"anyOf": options}


def _tuple(items: list[Schema], required: int, description: str) -> Schema:
    """Few tools read `prefixItems`, so only the description has the order."""
    limits = {"minItems": required, "maxItems": len(items)}
    return {"type": "array", "items": _any_of(items), **limits, "description": description}


def _unpacked(note: Any) -> list[Any]:
    """Pydantic's `Field` keeps its limits in a list of further metadata."""
    inner = getattr(note, "metadata", None)
    return [note, *inner] if isinstance(inner, abc.Sequence) else [note]


def _limited(schema: Schema, notes: list[Any]) -> Schema:
    """Add the limits of msgspec, pydantic and annotated-types, which all use the same attributes."""
    if "anyOf" in schema:
        return schema | {"anyOf": [_limited(one, notes) for one in schema["anyOf"]]}
    words, kind, is_decimal = {}, schema.get("type"), schema.get("format") == "decimal"
    if kind in ("integer", "number") or is_decimal:
        words = _BOUNDS
    elif kind in _LENGTHS:
        words = {"min_length": f"min{_LENGTHS[kind]}", "max_length": f"max{_LENGTHS[kind]}"}
    limits: Schema = {"pattern": f"^({TEXT_FORMS[Decimal].pattern})$"} if is_decimal else {}
    for note in notes:
        for name, word in words.items():
            limit = getattr(note, name, None)
            if type(limit) is int or (isinstance(limit, float | Decimal) and math.isfinite(limit)):
                limits[word] = limit if type(limit) is int else float(limit)
        pattern = getattr(note, "pattern", None)
        if kind == "string" and type(pattern := getattr(pattern, "pattern", pattern)) is str:
            limits["pattern"] = pattern
    return schema | limits
