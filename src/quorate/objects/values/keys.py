"""The canonical encoding of a `quorate.Map` key, called its place.

Keys that are equal in Python have the same place: 1, 1.0, True and Decimal("1.00").
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag
from fractions import Fraction
from math import inf
from typing import Any, Final, NamedTuple
from uuid import UUID
from zlib import crc32
from zoneinfo import ZoneInfo

import msgspec
from msgspec.msgpack import Ext

from quorate.objects.rows import encode
from quorate.objects.values.codec import DEPTH_MAX, read, write
from quorate.objects.values.forms import FORMS
from quorate.objects.values.instances import EXTRA, FIELDS_SET, ITEMS, MEMBER, PRIVATE, StandIn, parts_of
from quorate.objects.values.scopes import Renamed, Scope
from quorate.objects.values.texts import has_text_form, text_parts

OWN_PLACE: Final = frozenset({str, bytes, int})
"""Map key types whose ordinary encoding is already canonical."""
_MOMENTS: Final = datetime, time
_AS_MSGSPEC_WRITES_THEM: Final = frozenset({type(None), date, timedelta, UUID})
_WITHOUT_MARKS: Final = OWN_PLACE | _AS_MSGSPEC_WRITES_THEM | {*_MOMENTS}
_EXPONENT_MAX: Final = 4000
_RATIO: Final = Ext(0, b"/")
_SET: Final = Ext(0, b"{")
_RECORD: Final = Ext(0, b".")
_OTHER: Final = Ext(0, b"=")
_COMPARED_BY: Final[dict[type, Callable[[Any], tuple[Any, ...]]]] = {
    complex: lambda number: (number.real, number.imag),
    range: lambda span: (*span[:2], *span[-1:]),
    timezone: lambda zone: (zone.utcoffset(None),),
    ZoneInfo: lambda zone: (zone.key,),
    msgspec.UnsetType: lambda _: (),
}


def place_of(key: Any) -> bytes:
    """Return a Map key's canonical storage key. Different types may share one, as an enum and its value do. Raises
    TypeError if the key's equality does not follow from its parts."""
    if type(key) not in OWN_PLACE:
        return encode(_normal(key, DEPTH_MAX // 2))
    try:
        return encode(key)
    except (OverflowError, UnicodeEncodeError):
        return write(key)


class Mark(NamedTuple):
    """A checksum of the part of a class definition that a Map key's encoding depends on."""

    cls: str
    name: str
    """The class name, followed by the member for an enum."""
    checksum: int


def marks_of(key: Any) -> Iterator[Mark]:
    """Yield checksums of the record fields and enum values that a Map key's encoding depends on. If one changes,
    lookups no longer find the stored keys.
    """
    if type(key) in (tuple, list, frozenset, set):
        for part in key:
            if type(part) not in _WITHOUT_MARKS:
                yield from marks_of(part)
    elif (parts := parts_of(key)) is not None:
        cls, fields = parts.name, parts.attributes or {}
        if not parts.base:
            yield Mark(cls, cls, crc32(write(compared := _compared(key, fields))))
            yield from marks_of([fields.get(name) for name in compared])
        elif MEMBER in fields:
            yield Mark(cls, f"{cls}.{fields[MEMBER]}", value := crc32(place_of(parts.base[0])))
            yield Mark(cls, f"{cls}.{value}", crc32(write(fields[MEMBER])))
            yield from (Mark(cls, f"{cls}.{name}", crc32(place_of(one._value_))) for name, one in _named_in(key))
        else:
            yield from [Mark(cls, cls, crc32(write(fields[ITEMS])))] if ITEMS in fields else ()
            yield from marks_of(parts.base)


def _named_in(key: Any) -> Iterator[tuple[str, Enum]]:
    """Yield all names of an enum member and of its component flags, as an alias may be a former name."""
    members = [key, *key] if isinstance(key, Flag) else [key]
    names = type(key).__members__.items() if isinstance(key, Enum) else ()
    return ((name, member) for name, member in names if any(member is one for one in members))


def members_in(key: Any) -> Iterator[tuple[str, str | None] | None]:
    """Yield the class and name of each part of a key that is an enum's member, and None for any other part."""
    if isinstance(key, tuple | list | frozenset | set):
        for part in sorted(key, key=place_of) if isinstance(key, frozenset | set) else key:
            yield from members_in(part)
    elif (parts := parts_of(key)) is None or not (fields := parts.attributes):
        yield None
    elif parts.base:
        yield (parts.name, fields[MEMBER]) if MEMBER in fields else None
    else:
        yield from members_in([fields.get(name) for name in _compared(key, fields)])


def changed_classes(marks: Sequence[Mark], stored: Mapping[str, int], renamed: Renamed) -> Iterator[str]:
    """Yield the key's classes that were changed or renamed since the *stored* checksums were taken."""
    for mark in marks:
        if stored.get(mark.name, mark.checksum) != mark.checksum or (
            mark.name not in stored
            and any(mark.cls in later and _has_class(stored, old.rpartition(":")[2]) for old, later in renamed.items())
        ):
            yield mark.cls


def lookalikes(marks: Sequence[Mark], stored: Mapping[str, int]) -> Iterator[str]:
    """Yield the names of classes in a Map key that the Map has not seen, but that have the fields or members of a
    stored key's class. A client may have renamed that class, which replicas cannot know.
    """
    for mark in marks:
        if mark.name not in stored and not _has_class(stored, mark.cls):
            member = mark.name.removeprefix(mark.cls)
            alike = (name for name, checksum in stored.items() if checksum == mark.checksum and name.endswith(member))
            if any(not any(_has_class([name], own.cls) for own in marks) for name in alike):
                yield mark.cls


def _has_class(names: Iterable[str], cls: str) -> bool:
    return any(f"{name}.".startswith(f"{cls}.") for name in names)


def _normal(key: Any, room: int) -> Any:
    kind = type(key)
    if room == 0:
        raise TypeError("a key is nested too deep; use a flat tuple")
    if kind in OWN_PLACE:
        return msgspec.Raw(write(key))
    if kind in _AS_MSGSPEC_WRITES_THEM:
        return key
    if kind in _MOMENTS:
        return _moment(key)
    if kind is memoryview:
        return bytes(key)
    if kind in (bool, float, Decimal, Fraction) or (kind is complex and not key.imag):
        return _number(key.real if kind is complex else key)
    if kind in _COMPARED_BY:
        return [_OTHER, kind.__name__, *_normal(_COMPARED_BY[kind](key), room - 1)]
    if has_text_form(key):
        return [_OTHER, *_normal(text_parts(key), room - 1)]
    if kind is tuple or kind is list:
        return [_normal(part, room - 1) for part in key]
    if kind is frozenset or kind is set:
        return [_SET, *map(msgspec.Raw, sorted(encode(_normal(part, room - 1)) for part in key))]
    if kind is dict:
        return {name: _normal(part, room - 1) for name, part in key.items()}
    if isinstance(key, date) and kind in FORMS:  # a subclass that `quorate.testing` has registered
        return _normal(read(write(key), Scope()), room)
    parts = parts_of(key)
    if parts is None or not _is_equal_by_parts(key):
        raise TypeError(
            f"a {kind.__name__} cannot be the key of a Map; use text, numbers, tuples, or a frozen dataclass with the "
            "usual `__eq__`"
        )
    if parts.base:
        return _normal(parts.base[0], room - 1)
    fields = parts.attributes or {}
    fields = fields | {name: dict(sorted(fields[name].items())) for name in (EXTRA, PRIVATE) if fields.get(name)}
    return [_RECORD, parts.name, *(_normal(fields.get(name), room - 1) for name in _compared(key, fields))]


def _moment(moment: datetime | time) -> Any:
    offset = moment.utcoffset()
    if offset is None:
        return moment.replace(tzinfo=None)
    if isinstance(moment, time):
        return [_OTHER, "time", datetime.combine(date.min, moment, None) - datetime.min - offset]
    if (
        offset != moment.replace(fold=1 - moment.fold).utcoffset()
    ):  # an ambiguous time is equal only within its zone (PEP 495)
        return [_OTHER, "datetime", str(moment.tzinfo), moment.replace(tzinfo=None)]
    try:
        return moment.astimezone(UTC)
    except OverflowError:
        return [_OTHER, "datetime", moment - datetime.min.replace(tzinfo=UTC)]


def _number(number: Any) -> Any:
    if isinstance(number, Decimal) and (number.is_nan() or abs(number.adjusted()) > _EXPONENT_MAX):
        raise TypeError("a NaN or so extreme a Decimal cannot be the key of a Map; use its text")
    if number != number:
        raise TypeError("NaN equals nothing, so it cannot be the key of a Map; use None")
    if number in (inf, -inf):
        return float(number)
    numerator, denominator = (msgspec.Raw(write(int(part))) for part in number.as_integer_ratio())
    return numerator if bytes(denominator) == b"\1" else [_RATIO, numerator, denominator]


def _is_equal_by_parts(key: Any) -> bool:
    """Whether the key's class has no user-defined `__eq__`."""
    equals: Any = type(key).__eq__
    if isinstance(key, StandIn | Enum):
        return True
    if any(getattr(one, "eq_key", None) for one in getattr(type(key), "__attrs_attrs__", ())):
        return False
    owner = next(one for one in type(key).__mro__ if "__eq__" in vars(one))
    if dataclasses.is_dataclass(owner) and len(dataclasses.fields(owner)) != len(dataclasses.fields(key)):
        return False
    code = getattr(equals, "__code__", None)
    if code is None:
        return equals is not object.__eq__
    return bool(code.co_filename.startswith("<") or equals.__module__.startswith("pydantic."))


def _compared(record: Any, fields: dict[str, Any]) -> list[str]:
    if dataclasses.is_dataclass(record):
        return [field.name for field in dataclasses.fields(record) if field.compare]
    if hasattr(type(record), "__attrs_attrs__"):
        return [field.name for field in record.__attrs_attrs__ if field.eq]
    return [name for name in fields if name != FIELDS_SET]
