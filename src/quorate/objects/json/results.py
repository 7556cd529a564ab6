"""Writes the JSON of a result, so that a record which a client loads and saves stays equal, or is refused."""

from __future__ import annotations

import math
from collections.abc import Callable, Container, Mapping
from datetime import date
from decimal import Decimal
from enum import Enum, Flag
from functools import cache
from types import NoneType
from typing import Any, Final, NamedTuple
from uuid import UUID

from quorate.objects.json.from_json import INEXACT
from quorate.objects.json.round_trip import doubtful_fields, is_kept_by_checks, may_change_input, read_back
from quorate.objects.json.serializers import serialize_record, serialized_fields
from quorate.objects.values import codec
from quorate.objects.values.display import TEXT_WRITERS, Walker, alternatives, tag_of
from quorate.objects.values.hints import Record, Type, record_of
from quorate.objects.values.instances import EXTRA, layout_of
from quorate.objects.values.scopes import CollectingScope, Scope
from quorate.objects.values.texts import has_text_form

_AS_THEY_ARE: Final = frozenset({str, bool, NoneType})
_NEVER_FAIL: Final = _AS_THEY_ARE | {int, Decimal, UUID, date}
_IMMUTABLE: Final = _AS_THEY_ARE | {int, float, *TEXT_WRITERS}
_NEEDS_COPY: Final = object()
_DEPTH_MAX: Final = 20
"""Deeper parts are copied, so that the codec finds a value that contains itself."""


class ResultWriter(Walker):
    """Converts a result to JSON. A record of a *savable* class is marked as `INEXACT` if saving its JSON would store
    another value. Raises TypeError if a second load and save would change it again.

    Plain data and records are read where they are. Any other part is first copied through the codec, by *write*, which
    refuses what cannot travel.
    """

    def __init__(self, savable: Container[type], write: Callable[[Any, CollectingScope], bytes] = codec.write) -> None:
        self._scope: Final = CollectingScope()
        super().__init__(may_abridge=False, classes=self._scope.classes)
        self._savable, self._write = savable, write
        self._depth = 0
        self._is_in_copy = self.has_copied = False

    def convert(self, value: Any, declared: Type) -> Any:
        """Return the JSON of a value, or of one of its parts."""
        kind = type(value)
        if kind in _AS_THEY_ARE or (kind is int is declared.hint and value.bit_length() < 64):
            return value
        if kind is float is declared.hint and math.isfinite(value):
            return value
        if write := TEXT_WRITERS.get(kind):
            return write(value)
        if self._is_in_copy:
            return super().convert(value, declared)
        self._depth += 1
        shown = self._in_place(value, kind, declared) if self._depth < _DEPTH_MAX else _NEEDS_COPY
        self._depth -= 1
        if shown is _NEEDS_COPY:
            self._is_in_copy = self.has_copied = True
            shown = super().convert(codec.read(self._write(value, self._scope), Scope()), declared)
            self._is_in_copy = False
        return shown

    def _in_place(self, value: Any, kind: type, declared: Type) -> Any:
        if (record := _plain_record(kind, declared)) is not None:
            fields = record.fields_of(value)
            if tuple(fields) != record.names or (record.is_model and getattr(value, EXTRA, True)):
                return _NEEDS_COPY
            self._take_room(len(fields))
            shown = self._record(value, fields, kind, record.declared)
            return record.tag | shown if record.tag and type(shown) is dict else shown
        if (own := _plain_named_tuple(kind, declared)) is not None and len(value) == len(own.fields):
            self._take_room(len(value))
            return self._finish_tuple(value, value, own, list(map(self.convert, value, own.fields.values())))
        # Which error a set raises must not depend on its order.
        if kind in (list, tuple, dict) or (kind in (set, frozenset) and _NEVER_FAIL.issuperset(map(type, value))):
            self._take_room(len(value))
        elif not (kind in (float, bytes) or (kind is int and value.bit_length() < 64) or has_text_form(value)):
            return value._name_ if _is_shown_by_name(kind, declared) else _NEEDS_COPY
        return self._expand(value, alternatives(declared))

    def _finish(self, value: Any, fields: Mapping[str, Any], record: Record, shown: dict[str, Any]) -> Any:
        is_savable = record.cls in self._savable
        doubtful = doubtful_fields(record, fields, shown) if is_savable else []
        if serialized_fields(record.cls):
            shown = serialize_record(self._copy(value), record.cls, shown)
        if not doubtful and not (is_savable and may_change_input(record)):
            return shown
        if not doubtful and is_kept_by_checks(record, shown, value, self._copy, _unchecked_json):
            return shown
        if not (inexact := ", ".join(read_back(record, shown, doubtful, self._copy(value), _unchecked_json))):
            return shown
        if type(shown) is not dict:
            raise TypeError(
                f"the serializer of a {record.name} does not keep its `{inexact}` if this JSON is sent back: let it "
                "write an object, or return another class"
            )
        return shown | {INEXACT: {INEXACT: inexact} if issubclass(record.cls, tuple) else inexact}

    def _copy(self, value: Any) -> Any:
        """A copy of a value with its classes, for the user's code."""
        if type(value) in _IMMUTABLE:
            return value
        return codec.read(self._write(value, self._scope), Scope(self._scope.classes.values()))


def _unchecked_json(value: Any, declared: Type) -> Any:
    return ResultWriter(()).convert(value, declared)


class _PlainRecord(NamedTuple):
    """How to read the fields of a record without copying it. Only classes without hooks allow that."""

    declared: Record
    fields_of: Callable[[Any], Any]
    names: tuple[str, ...]
    is_model: bool
    tag: dict[str, Any]


@cache
def _plain_record(cls: type, declared: Type) -> _PlainRecord | None:
    layout, records = layout_of(cls), [one for one in alternatives(declared) if isinstance(one, Record)]
    if layout is None or layout.has_hooks or layout.base is not None:
        return None
    if (own := next((one for one in records if one.cls is cls), None) if records else record_of(cls)) is None:
        return None
    has_slots = not (layout.is_plain_record or layout.is_plain_model)
    fields_of = (lambda value: layout.take_apart(value).attributes or {}) if has_slots else vars
    tag = dict([tag_of(own)]) if len(records) > 1 else {}
    return _PlainRecord(own, fields_of, tuple(layout.fields), layout.is_plain_model, tag)


@cache
def _plain_named_tuple(cls: type, declared: Type) -> Record | None:
    """Return the declared type of a named tuple, or None if it may have attributes or run code when it is read."""
    if cls.__bases__ != (tuple,) or cls.__dictoffset__ or {"__iter__", "__len__"} & vars(cls).keys():
        return None
    return next((one for one in alternatives(declared) if isinstance(one, Record) and one.cls is cls), None)


@cache
def _is_shown_by_name(cls: type, declared: Type) -> bool:
    is_member = issubclass(cls, Enum) and not issubclass(cls, Flag)
    return is_member and all(one.hint is not str for one in alternatives(declared))
