"""Converts JSON to annotated values: the inverse of `display`.

Replicas run it, so its results and messages are part of the state format, and quote no library.
"""

from __future__ import annotations

import dataclasses
import math
import re
import sys
from base64 import b64decode
from collections import abc
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from fractions import Fraction
from functools import cache, partial, reduce
from operator import or_
from typing import Any, Final, NamedTuple, get_args
from uuid import UUID

import msgspec

from quorate import features
from quorate.objects.call_context import has_feature
from quorate.objects.values.display import alternatives, as_json_value, tag_of
from quorate.objects.values.hints import (
    ANY,
    Choice,
    Collection,
    Constrained,
    Dictionary,
    Either,
    Record,
    Row,
    Scalar,
    Type,
    TypeMismatch,
    with_bounds,
)
from quorate.objects.values.instances import layout_of
from quorate.objects.values.records import allows_extras, field_aliases, input_names, is_model, is_pydantic_dataclass
from quorate.objects.values.texts import MASK, parser_of

PLACE: Final = "__quorate_place__"
"""The attribute of an exception with the path of the refused value, and the cause if the message has more than that."""
INEXACT: Final = "$inexact"
"""The member of a result's object that names the fields which would be read back as other values."""
_BASE64: Final = re.compile("[A-Za-z0-9+/]*={0,2}")
_DEPTH_MAX: Final = 100
_DIGITS_MAX: Final = 1300
_STEPS_MAX: Final = 1_000_000
"""Maximum number of conversions for one value, since nested unions backtrack."""


class TextForm(NamedTuple):
    """How a type is read from a JSON string."""

    example: str
    parse: Callable[[str], Any]
    pattern: str = ".*"


TEXT_FORMS: Final[dict[type, TextForm]] = {
    int: TextForm("12", lambda text: int(text, 16 if "x" in text else 10), "-?([0-9]{1,1300}|0x[0-9a-f]+)"),
    float: TextForm("1.5", float, "-?inf|nan"),
    Decimal: TextForm('"1.10"', Decimal, r"-?([0-9]+(\.[0-9]+)?([eE][-+]?[0-9]{1,7})?|Infinity|NaN)"),
    Fraction: TextForm('"1/3"', Fraction, "-?[0-9]{1,1300}(/[1-9][0-9]{0,1300})?"),
    complex: TextForm('"1+2j"', complex),
    UUID: TextForm('"123e4567-e89b-12d3-a456-426614174000"', partial(msgspec.convert, type=UUID)),
    date: TextForm('"2030-01-31"', partial(msgspec.convert, type=date)),
    time: TextForm('"12:30:00"', partial(msgspec.convert, type=time)),
    datetime: TextForm('"2030-01-31T12:30:00Z"', partial(msgspec.convert, type=datetime)),
    timedelta: TextForm('"P1DT30S"', partial(msgspec.convert, type=timedelta)),
}
_JSON_NAMES: Final = {str: "a string", list: "an array", dict: "an object", bool: "a boolean", type(None): "null"}


def from_json(declared: Type, value: Any, path: str) -> Any:
    """Convert parsed JSON, whose fractions are `Decimal`. Raises TypeMismatch, or what a record's constructor
    raises."""
    return Reader().convert(declared, value, path)


@cache
def required_fields(record: Record) -> list[str]:
    """The fields that have no constant default. Replicas could not agree on one such as `uuid4`."""
    if issubclass(record.cls, dict) or (layout := layout_of(record.cls)) is None:
        return [name for name in record.fields if name in getattr(record.cls, "__required_keys__", ())]
    return [name for name, make in layout.fields.items() if make is None and name in constructor_parameters(record)]


class Reader:
    """Converts one argument, within the limits of its size and depth."""

    def __init__(self) -> None:
        self._steps = self._depth = 0

    def convert(self, declared: Type, value: Any, path: str) -> Any:
        """Convert the part of the argument at *path*."""
        self._steps += 1
        if self._steps > _STEPS_MAX:
            raise ValueError(f"an argument has more than {_STEPS_MAX:,} parts: send it in several calls")
        if self._depth == _DEPTH_MAX:  # well below the recursion limit, which Python versions count differently
            raise ValueError(f"an argument is nested more than {_DEPTH_MAX} deep")
        if type(declared) is Record and has_feature(features.PLAIN_RECORDS):
            declared = with_bounds(declared)
        if (loss := _loss_by(declared, value, path)) and has_feature(features.PLAIN_RECORDS):
            refusal = ValueError(loss)  # no TypeMismatch, after which a union would try its other types
            vars(refusal)[PLACE] = path, None
            raise refusal
        self._depth += 1
        try:
            return self._dispatch(declared, value, path)
        finally:
            self._depth -= 1

    def _dispatch(self, declared: Type, value: Any, path: str) -> Any:
        match declared:
            case Scalar():
                return _scalar(declared, value, path)
            case Either():
                return self._union(declared, value, path)
            case Constrained():
                if not declared.fits(converted := self.convert(declared.parts[0], value, path)):
                    raise TypeMismatch(f"Expected `{declared.name}` within the limits of its annotation", path)
                return converted
            case Choice():
                return _choose(
                    [(as_json_value(one), one) for one in get_args(declared.hint)], declared.name, value, path
                )
            case Record():
                return self._record(declared, value, path)
            case Collection():
                return self._collection(declared, value, path)
        return self._untyped(value, path)

    def _untyped(self, value: Any, path: str) -> Any:
        if type(value) is list:
            return [self.convert(ANY, item, f"{path}[{index}]") for index, item in enumerate(value)]
        if type(value) is dict:
            return {name: self.convert(ANY, item, f"{path}.{name}") for name, item in members_of(value, path)}
        if type(value) is not Decimal:
            return value
        printed = Decimal(repr(float(value)))
        if printed != value or printed.compare_total_mag(value) > 0:  # the latter: trailing zeros were dropped
            raise TypeMismatch(
                f'No type is declared, and a float would make {printed} of it: send that, or "{value}"', path
            )
        return float(value)

    def _union(self, declared: Either, value: Any, path: str) -> Any:
        """Prefer the value's own type, so that nothing is converted needlessly. Of records, only one may fit."""
        options = [one for one in declared.parts if value is None or one.name != "None"]
        options.sort(key=lambda one: alternatives(one)[0].hint is not type(value))
        named = [one for one in options if isinstance(one, Record) and has_tag(one, value)]
        records, mismatches = {}, []
        for option in named or options:
            try:
                if isinstance(option, Record):
                    records[option] = self.convert(option, value, path)
                elif not records:
                    return self.convert(option, value, path)
            except TypeMismatch as mismatch:
                mismatches.append(mismatch)
        if len(records) > 1:
            tags = " or ".join('"{}": "{}"'.format(*tag_of(one)) for one in records)
            raise TypeMismatch(f"Several classes fit: add {tags}", path)
        if records:
            return records.popitem()[1]
        deepest = max(mismatches, key=lambda one: len(one.args[1]))
        raise deepest if len(mismatches) == 1 or deepest.args[1] != path else _unexpected(declared, value, path)

    def _collection(self, declared: Collection, value: Any, path: str) -> Any:
        cls: Any = declared.cls
        if isinstance(declared, Dictionary) and type(value) is dict:
            of_key, of_value = declared.parts
            members = ((name, item, f"{path}.{name}") for name, item in members_of(value, path))
            items = [(self.convert(of_key, name, at), self.convert(of_value, item, at)) for name, item, at in members]
        elif type(value) is list:
            each = Row(tuple, tuple, declared.parts) if isinstance(declared, Dictionary) else declared.parts[0]
            types = declared.parts if isinstance(declared, Row) else (each,) * len(value)
            if len(types) != len(value):
                raise TypeMismatch(f"Expected {len(types)} items, got {len(value)}", path)
            items = [self.convert(types[index], item, f"{path}[{index}]") for index, item in enumerate(value)]
        else:
            raise _unexpected(declared, value, path)
        try:
            if isinstance(declared, Dictionary):
                return (
                    dict(items) if cls.__module__ == abc.__name__ or cls.__name__ == "defaultdict" else cls(dict(items))
                )
            return cls(items) if cls.__module__ != abc.__name__ else set(items) if issubclass(cls, abc.Set) else items
        except TypeError:
            raise TypeMismatch(f"An item cannot be a key of `{declared.name}`", path) from None

    def _record(self, record: Record, value: Any, path: str) -> Any:
        is_tagged, types = has_tag(record, value), record.fields
        if type(value) is list and _is_array_like(record) and len(value) - is_tagged <= len(types):
            value = dict(zip(types, value[is_tagged:], strict=False))
        if type(value) is not dict:
            raise _unexpected(record, value, path)
        fields: dict[str, Any] = {}
        aliases, is_plain = _aliases(record), has_feature(features.PLAIN_JSON)
        # An alias may be another field's name, so the other members decide which spelling an object uses.
        uses_aliases = is_plain and any(aliases.get(given) and given not in types for given in value)
        for given, item in members_of(value, path):
            name = given if given in types and not uses_aliases else aliases.get(given, given)
            if name is None or (is_tagged and given == tag_of(record)[0]):
                continue
            if name in fields and is_plain:
                raise TypeMismatch(f"The field {name} is given twice", f"{path}.{given}")
            if name not in types and not allows_extras(record.cls):
                raise TypeMismatch(f"{record.name} has only these fields: {', '.join(types)}", f"{path}.{given}")
            fields[name] = self._field(record, name, item, f"{path}.{given}")
        for name in (name for name in required_fields(record) if name not in fields):
            raise TypeMismatch(f"Missing required field of {record.name}", f"{path}.{name}")
        try:
            return construct(record, fields)
        except Exception as error:
            error.add_note(f"{record.name} refused the value at `{path}`")
            if is_plain:
                vars(error)[PLACE] = path, None
            raise

    def _field(self, record: Record, name: str, value: Any, path: str) -> Any:
        return self.convert(record.fields.get(name, ANY), value, path)


def _loss_by(declared: Type, value: Any, path: str) -> str:
    """Why a part of a result must not be sent back, or "". Pydantic's types, such as `SecretStr`, count as `Any`."""
    if type(value) is str and value == MASK and any(one.hint is Any for one in alternatives(declared)):
        return f"the stars at `{path}` may only stand for a secret: send the secret itself"
    marked = value[-1] if type(declared) is Record and type(value) is list and value else value  # a named tuple
    if type(marked) is dict and INEXACT in marked:
        return (
            f"the fields that `{path}.{INEXACT}` names would come back as other values, such as text for a date "
            "or the hash of a hash: replace each with new input and remove that member, or, if a field is `Any` or a "
            "union, annotate it with one type"
        )
    return ""


def _aliases(record: Record) -> abc.Mapping[str, str | None]:
    if (is_model(record.cls) or is_pydantic_dataclass(record.cls)) and has_feature(features.PLAIN_JSON):
        return field_aliases(record.cls)
    return dict(zip(getattr(record.cls, "__struct_encode_fields__", ()), record.fields, strict=False))


def members_of(value: dict[Any, Any], path: str) -> abc.ItemsView[str, Any]:
    """The members of a JSON object."""
    if not all(type(name) is str for name in value):  # another key's text may differ between replicas
        raise TypeMismatch("Expected JSON", path)
    return value.items()


def _is_array_like(record: Record) -> bool:
    return issubclass(record.cls, tuple) or getattr(getattr(record.cls, "__struct_config__", None), "array_like", False)


def has_tag(record: Record, value: Any) -> bool:
    """Whether a JSON value says that it is of this class."""
    field, tag = tag_of(record)
    if type(value) is list:
        return (
            issubclass(record.cls, msgspec.Struct)
            and record.cls.__struct_config__.tag is not None
            and value[:1] == [tag]
        )
    return type(value) is dict and value.get(field) == tag


@cache
def constructor_parameters(record: Record) -> dict[str, str]:
    """The constructor's parameter for each field that has one."""
    if dataclasses.is_dataclass(record.cls):
        return {one.name: one.name for one in dataclasses.fields(record.cls) if one.init}
    if hasattr(record.cls, "__attrs_attrs__"):
        return {one.name: one.alias for one in record.cls.__attrs_attrs__ if one.init}
    return {name: name for name in record.fields}


def construct(record: Record, fields: dict[str, Any]) -> Any:
    """Make a record from the converted values of its fields, with the code of its class."""
    cls, parameters, layout = record.cls, constructor_parameters(record), layout_of(record.cls)
    # A pydantic class's constructor and validators expect its aliases, and would ignore the fields' names.
    uses_aliases = (is_model(cls) or is_pydantic_dataclass(cls)) and has_feature(features.PLAIN_JSON)
    names = input_names(cls) if uses_aliases else {}
    by_name = True if not uses_aliases or None in names.values() else None
    if layout is not None and is_model(cls):
        if layout.validate is None:  # it would read this replica's clock
            return record.adapt(fields)
        given = {names.get(name) or name: value for name, value in fields.items()}
        return cls.model_validate(fields.get("root") if cls.__pydantic_root_model__ else given, by_name=by_name)
    arguments = {names.get(name) or parameters[name]: value for name, value in fields.items() if name in parameters}
    if uses_aliases and by_name:  # its constructor has no such option
        made, keywords = object.__new__(cls), sys.modules["pydantic_core"].ArgsKwargs((), arguments)
        cls.__pydantic_validator__.validate_python(keywords, self_instance=made, by_name=True)
    else:
        made = cls(**arguments)
    for name in (name for name in fields if name not in parameters):
        object.__setattr__(made, name, fields[name])
    return made


def _scalar(declared: Scalar, value: Any, path: str) -> Any:
    cls = declared.hint
    if type(value) is cls:
        return value
    if issubclass(cls, Enum):
        return _member(cls, value, path)
    if (layout := layout_of(cls)) is not None and layout.base in (str, bytes, int, float, Decimal):
        return cls(_scalar(Scalar(layout.base), value, path))
    if has_feature(features.PLAIN_JSON):
        value = _normalised(cls, value)
    if type(value) is str and (parse := parser_of(cls)) is not None and has_feature(features.TEXT_VALUES):
        try:
            return parse(value)
        except (ValueError, re.error, OverflowError, RecursionError):
            raise TypeMismatch(f"Expected a valid `{declared.name}`", path) from None
    form, kind = TEXT_FORMS.get(cls), type(value)
    with suppress(ValueError, TypeError, ArithmeticError, msgspec.ValidationError):
        if kind is str and form is not None and re.fullmatch(form.pattern, value):
            return form.parse(value)
        if kind in (int, Decimal) and cls is float and math.isfinite(value):
            return float(value)
        if kind is int and cls in (int, Decimal, Fraction):
            return cls(value)
        if cls in (bytes, bytearray) and (kind is str or (kind is dict and list(value) == ["base64"])):
            return cls(value.encode() if kind is str else b64decode(value["base64"], validate=True))
    if form is not None:
        raise TypeMismatch(f"Expected a valid `{declared.name}`, such as {form.example}", path)
    raise _unexpected(declared, value, path)


def _normalised(cls: type, value: Any) -> Any:
    """Rewrite what the parsers would read wrongly, or differently in each Python."""
    if cls is int and type(value) is Decimal and value.is_finite() and value.adjusted() < _DIGITS_MAX:
        return int(value) if value == int(value) else value  # JSON Schema counts 2.0 as an integer
    if cls in (time, datetime) and type(value) is str:
        return re.sub(r"(?<=\.[0-9]{6})[0-9]+", "", value)  # rounding the nanoseconds could change the day
    if cls in (bytes, bytearray) and type(value) is dict and type(text := value.get("base64")) is str:
        return value if len(text) % 4 == 0 and _BASE64.fullmatch(text) else {}
    return value


def _member(cls: type[Enum], value: Any, path: str) -> Any:
    members = cls.__members__
    with suppress(KeyError, ValueError):
        if issubclass(cls, Flag) and type(value) in (int, str):
            return cls(value) if type(value) is int else reduce(or_, (cls[name] for name in value.split("|")))
    if type(value) is str and value in members:
        return members[value]
    return _choose([(as_json_value(one.value), one) for one in cls], ", ".join(members), value, path)


def _choose(options: list[tuple[Any, Any]], names: str, value: Any, path: str) -> Any:
    value = float(value) if type(value) is Decimal else value
    for spelling, option in options:
        if type(spelling) is type(value) and spelling == value:
            return option
    raise TypeMismatch(f"Expected one of {names}", path)


def _unexpected(declared: Type, value: Any, path: str) -> TypeMismatch:
    return TypeMismatch(f"Expected `{declared.name}`, got {_JSON_NAMES.get(type(value), 'a number')}", path)
