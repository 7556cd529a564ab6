"""The msgpack wire format of calls and answers. Nothing is ever unpickled.

An operation is a list of calls. If it begins with `WITH_TYPES`, arguments are sent by name, and arguments and results
are encoded by `objects.values.codec`. State formats 1 and 2 and older clients do not support that. They send arguments
by position, and values without their types (`encode`).
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, Final
from uuid import UUID

import msgspec

from quorate.objects.values import codec
from quorate.objects.values.instances import (
    EXTRA,
    FIELDS_SET,
    MEMBER,
    PRIVATE,
    Parts,
    StandIn,
    UnknownRecord,
    parts_of,
    plain,
)
from quorate.objects.values.scopes import Scope

PLAIN: Final = frozenset({int, str, bytes, float, bool, type(None), datetime, date, time, timedelta, Decimal, UUID})
"""Scalar types, which cannot contain a set and so need no sorting."""

encode_plain: Final = msgspec.msgpack.Encoder().encode
"""Encodes a value that contains no set."""


class Call(msgspec.Struct, array_like=True, frozen=True, forbid_unknown_fields=True):
    """One method call on one object."""

    kind: str
    """The class name; `module:Class` in a typed call."""
    name: str
    """The name of the object."""
    method: str
    arguments: msgspec.Raw


class Returned(msgspec.Struct, array_like=True, frozen=True, tag=0):
    """The answer to an operation whose calls all returned."""

    values: list[msgspec.Raw]


class Raised(msgspec.Struct, array_like=True, frozen=True, tag=1):
    """The answer to an operation whose call at *index* raised. All its calls were rolled back."""

    index: int
    kind: str
    """The name of the exception's class."""
    arguments: list[Any]


class ReturnedWithTypes(Returned, frozen=True, tag=2):
    """The successful answer to an operation in the typed encoding (`WITH_TYPES`)."""


class RaisedWithTypes(msgspec.Struct, array_like=True, frozen=True, tag=3):
    """The error answer to an operation in the typed encoding (`WITH_TYPES`). *index* identifies the failed call."""

    index: int
    error: msgspec.Raw
    """The exception, as encoded by `objects.wire.exceptions`."""


Frame = tuple[str, int, str]
"""A traceback frame: module, line and function."""


class RaisedWithFrames(RaisedWithTypes, frozen=True, tag=3):
    """An error answer with a traceback (`objects.wire.tracebacks`). Older clients ignore the extra field."""

    frames: list[Frame] = []


WITH_TYPES: Final = Call("", "", "*3", msgspec.Raw(b"\x90"))
JSON_SUFFIX: Final = ".json"
"""Follows the name of a method whose arguments and result are JSON (`objects.engine.json_calls`)."""

decode_calls: Final = msgspec.msgpack.Decoder(list[Call]).decode
decode_answer: Final = msgspec.msgpack.Decoder(Returned | Raised | ReturnedWithTypes | RaisedWithFrames).decode


def encode(value: Any) -> bytes:
    """Encode a value without type information. Set elements are sorted by their encoding. Raises TypeError or
    OverflowError for an unsupported value."""
    return encode_plain(value if type(value) in PLAIN else _without_sets(value))


def encode_all(value: Any, parts: Iterable[Any]) -> bytes:
    """Like `encode`, with a fast path if all the value's *parts* are scalars."""
    return encode_plain(value) if PLAIN.issuperset(map(type, parts)) else encode(value)


def stands_for(stored: Any, given: Any) -> bool:
    """Whether the value *given* by a client matches the *stored* one, as that client would have decoded it.

    This is looser than `==`, because a client restores the types that state format 2 dropped. A record with extra
    fields does not match, as only the client knows their defaults.
    """
    if stored == given:
        return not _has_other_member(stored, given)
    if isinstance(given, UnknownRecord) and isinstance(stored, dict) and (stored or isinstance(stored, StandIn)):
        is_of_its_class = not isinstance(stored, StandIn) or stored.parts.name == given.parts.name
        return is_of_its_class and stands_for(compared_fields(stored), compared_fields(given))
    if isinstance(stored, list | tuple) and isinstance(given, list | tuple):
        return len(stored) == len(given) and all(map(stands_for, stored, given))
    if type(stored) is type(given) is dict and stored.keys() == given.keys():
        return all(stands_for(stored[key], given[key]) for key in stored)
    if type(stored) is float and type(given) is Decimal:
        return Decimal(repr(stored)) == given
    if isinstance(stored, StandIn) and isinstance(given, StandIn):  # both have their types
        return False
    with suppress(TypeError, OverflowError, ValueError):
        if _has_instances(stored) and _has_instances(given):
            return codec.write(stored) == codec.write(given)
        return type(stored) is not float and encode(stored) == encode(given)
    return False


def _has_other_member(stored: Any, given: Any) -> bool:
    """Whether two equal values name different enum members. Placeholders compare by value, and the enum may have been
    renumbered."""
    if stored is None or type(stored) in (int, str, bytes):
        return False
    ours, theirs = _Members(stored).names, _Members(given).names
    return any(ours[value] != theirs[value] for value in ours.keys() & theirs.keys())


class _Members(Scope):
    """Collects the enum members nested in a value."""

    def __init__(self, value: Any) -> None:
        super().__init__()
        self.names: Final[dict[bytes, set[str]]] = {}
        """The member names, by encoded value."""
        with suppress(TypeError):  # a method may expect what cannot be stored
            codec.read(codec.write(value), self)

    def of_stand_in(self, parts: Parts) -> Parts:
        if parts.attributes and MEMBER in parts.attributes:
            self.names.setdefault(codec.write(parts.base), set()).add(parts.attributes[MEMBER])
        return parts


def compared_fields(record: dict[str, Any]) -> dict[str, Any]:
    """The fields of a record, without pydantic's list of set fields and its empty extra or private attributes."""
    hidden = {FIELDS_SET, *(name for name in (EXTRA, PRIVATE) if not record.get(name))}
    return {name: value for name, value in record.items() if name not in hidden}


def _has_instances(value: Any) -> bool:
    """Whether there is a record or an enum in a value. State format 2 stored neither."""
    if isinstance(value, Mapping):
        return parts_of(value) is not None or any(map(_has_instances, value.items()))
    is_collection = isinstance(value, list | tuple | set | frozenset | deque)
    return parts_of(value) is not None or (is_collection and any(map(_has_instances, value)))


def _without_sets(value: Any) -> Any:
    """Replace each nested set with a sorted list, without changing *value*."""
    kind = type(value)
    if kind in PLAIN:
        return value
    if kind is list or kind is tuple:
        return value if PLAIN.issuperset(map(type, value)) else [_without_sets(part) for part in value]
    if kind is dict:
        if frozenset in map(type, value):
            raise TypeError("a set cannot be the key of a dictionary that travels; use a tuple")
        if not PLAIN.issuperset(map(type, value)) and any(map(_has_loose_set, value)):
            raise TypeError("a set cannot be part of the key of a dictionary that travels; use a tuple")
        if PLAIN.issuperset(map(type, value.values())):
            return value
        return {key: _without_sets(part) for key, part in value.items()}
    if kind is set or kind is frozenset:
        return [msgspec.Raw(part) for part in sorted(map(encode, value))]
    if isinstance(value, msgspec.Struct):
        return _replaced(value, value.__struct_fields__, msgspec.structs.replace)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return _replaced(value, [field.name for field in dataclasses.fields(value)], dataclasses.replace)
    return _of_other_class(value)


def _of_other_class(value: Any) -> Any:
    """`_without_sets` for subclasses and other types. Sets are sorted only where replicas would otherwise differ, so
    that all other values keep their existing encoding."""
    if not isinstance(value, StandIn) and not _has_loose_set(value):
        return value
    parts = parts_of(value)
    if parts is None:
        return _without_sets(dict(value)) if isinstance(value, dict) else value
    return _without_sets(parts.base[0] if parts.base else dict(plain(parts)))


def _has_loose_set(value: Any) -> bool:
    """Whether the value contains a set whose order differs between processes."""
    if isinstance(value, set | frozenset):
        return not all(type(part) in (int, float, bool) for part in value)
    if isinstance(value, list | tuple | dict):
        return any(map(_has_loose_set, value.items() if isinstance(value, dict) else value))
    parts = None if type(value) in PLAIN or isinstance(value, Enum | BaseException) else parts_of(value)
    return parts is not None and _has_loose_set([parts.attributes, *parts.base])


def _replaced(value: Any, names: Any, replace: Any) -> Any:
    parts = {name: getattr(value, name) for name in names}
    changed = {name: new for name, part in parts.items() if (new := _without_sets(part)) is not part}
    return replace(value, **changed) if changed else value
