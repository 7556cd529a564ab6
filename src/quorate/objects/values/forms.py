"""The encodings of standard library types: each is written as a numeric tag and a list of parts.

The tags are part of the state format, and must never change their meaning.
"""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from fractions import Fraction
from itertools import chain
from typing import Any, Final, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
from msgspec.msgpack import Ext

from quorate.objects.values.texts import from_text, text_parts

_FRACTION_BITS_MAX: Final = 1 << 16
"""Maximum size of a numerator or denominator. Reducing a larger fraction takes seconds."""
_RANGE_MAX: Final = 1 << 16
"""Maximum length of a range, so that a few bytes of arguments cannot cause an endless loop."""
_FACTORIES: Final = {
    "" if one is None else one.__name__: one
    for one in (None, bool, bytes, Counter, Decimal, deque, dict, float, Fraction, int, list, set, str, tuple)
}
_ZONES_OF_THE_MACHINE: Final = ("localtime", "posix", "right/")


class Form(NamedTuple):
    """The encoding of one type: its tag, and the functions that split a value into parts and rebuild it."""

    tag: int
    parts: Callable[[Any], Iterable[Any]]
    """Splits a value for encoding. Raises TypeError if it is not storable."""
    make: Callable[..., Any]
    is_mutable: bool = False
    keys: slice | None = None
    """Selects the parts that are dictionary keys or set elements, and so must be distinct."""


EACH: Final = slice(None)
EVERY_SECOND: Final = slice(0, None, 2)


def pairs_in_a_row(mapping: Mapping[Any, Any]) -> Iterable[Any]:
    """Flatten a mapping into alternating keys and values."""
    return chain.from_iterable(mapping.items())


def paired(parts: tuple[Any, ...]) -> dict[Any, Any]:
    """Build a dictionary from alternating keys and values."""
    return dict(zip(parts[::2], parts[1::2], strict=True))


def _clock(value: datetime | time) -> tuple[Any, ...]:
    return value.hour, value.minute, value.second, value.microsecond, _zone(value.tzinfo), value.fold


def _zone(zone: tzinfo | None) -> tzinfo | bool | None:
    """Normalise a time zone: UTC becomes True, and a library's fixed offset becomes a `timezone`."""
    if zone is None or type(zone) is ZoneInfo:
        return zone
    offset = zone.utcoffset(None)
    if offset is None:
        raise TypeError(f"a time zone of the class {type(zone).__name__} cannot travel; use zoneinfo.ZoneInfo")
    fixed = zone if type(zone) is timezone else timezone(offset)
    return fixed is UTC or fixed


def _on_clock(cls: Callable[..., Any]) -> Callable[..., Any]:
    return lambda *parts: cls(*parts[:-2], UTC if parts[-2] is True else parts[-2], fold=parts[-1])


def _key_of_zone(key: str | None) -> str:
    if not isinstance(key, str) or key.startswith(_ZONES_OF_THE_MACHINE):
        raise TypeError("this time zone differs from machine to machine; name one, as ZoneInfo('Europe/Paris')")
    return key


def _ratio(numerator: int, denominator: int) -> tuple[int, int]:
    if max(numerator.bit_length(), denominator.bit_length()) > _FRACTION_BITS_MAX:
        raise TypeError(f"a Fraction has at most {_FRACTION_BITS_MAX} bits; round it with `limit_denominator`")
    return numerator, denominator


def _defaultdict(value: defaultdict[Any, Any]) -> Iterable[Any]:
    name = next((name for name, factory in _FACTORIES.items() if factory is value.default_factory), None)
    if name is None:
        raise TypeError("the factory of a defaultdict cannot travel unless it is a built-in type; use a dict")
    return name, *pairs_in_a_row(value)


def _short(span: range) -> range:
    if span[_RANGE_MAX:]:
        raise TypeError(f"a range that travels has at most {_RANGE_MAX:,} numbers; pass its ends")
    return span


def _long(value: int) -> tuple[bytes]:
    return (value.to_bytes(value.bit_length() // 8 + 1, signed=True),)


FORMS: Final[dict[type, Form]] = {
    tuple: Form(1, tuple, lambda *items: items),
    set: Form(2, tuple, lambda *items: set(items), is_mutable=True, keys=EACH),
    frozenset: Form(3, tuple, lambda *items: frozenset(items), keys=EACH),
    # msgpack's own forms do not cover all keys, integers beyond 64 bits, or lone surrogates.
    dict: Form(4, pairs_in_a_row, lambda *parts: paired(parts), is_mutable=True, keys=EVERY_SECOND),
    int: Form(5, _long, lambda data: int.from_bytes(data, signed=True)),
    str: Form(6, lambda text: (text.encode(errors="surrogatepass"),), lambda data: data.decode(errors="surrogatepass")),
    bytearray: Form(7, lambda data: (bytes(data),), lambda data: bytearray(memoryview(data)), is_mutable=True),
    memoryview: Form(8, lambda data: (bytes(data),), memoryview),
    Decimal: Form(9, lambda number: (str(number).upper(),), Decimal),
    Fraction: Form(10, lambda number: _ratio(*number.as_integer_ratio()), lambda *parts: Fraction(*_ratio(*parts))),
    complex: Form(11, lambda number: (number.real, number.imag), complex),
    UUID: Form(12, lambda uuid: (uuid.bytes,), lambda data: UUID(bytes=data)),
    date: Form(13, lambda day: (day.year, day.month, day.day), date),
    time: Form(14, _clock, _on_clock(time)),
    datetime: Form(15, lambda at: (at.year, at.month, at.day, *_clock(at)), _on_clock(datetime)),
    timedelta: Form(16, lambda span: (span.days, span.seconds, span.microseconds), timedelta),
    timezone: Form(17, lambda zone: zone.__getinitargs__(), timezone),
    ZoneInfo: Form(18, lambda zone: (_key_of_zone(zone.key),), lambda key: ZoneInfo(_key_of_zone(key))),
    deque: Form(19, lambda items: (items.maxlen, *items), lambda most, *items: deque(items, most), is_mutable=True),
    OrderedDict: Form(
        20, pairs_in_a_row, lambda *parts: OrderedDict(paired(parts)), is_mutable=True, keys=EVERY_SECOND
    ),
    Counter: Form(21, pairs_in_a_row, lambda *parts: Counter(paired(parts)), is_mutable=True, keys=EVERY_SECOND),
    defaultdict: Form(
        22,
        _defaultdict,
        lambda name, *all: defaultdict(_FACTORIES[name], paired(all)),
        is_mutable=True,
        keys=slice(1, None, 2),
    ),
    range: Form(23, lambda span: (_short(span).start, span.stop, span.step), lambda *parts: _short(range(*parts))),
    slice: Form(24, lambda span: (span.start, span.stop, span.step), slice),
    msgspec.UnsetType: Form(25, lambda _: (), lambda: msgspec.UNSET),
    msgspec.Raw: Form(26, lambda raw: (bytes(raw),), msgspec.Raw),
    Ext: Form(27, lambda ext: (ext.code, bytes(ext.data)), Ext),
}
"""The encoding of each supported type, by exact type. `objects.containers` adds the tags 28 to 30."""
TEXT: Final = Form(31, text_parts, from_text)
"""The encoding of all classes of `objects.values.texts`."""
BY_TAG: Final = {form.tag: form for form in (*FORMS.values(), TEXT)}
INSTANCE: Final = 64
"""The tag of an instance of a user's class (`objects.values.instances.Parts`)."""
AGAIN: Final = 65
"""Tag of a back-reference to an already encoded mutable value. Its one part identifies that value."""


def add_form(cls: type, form: Form) -> None:
    """Register *form* as the encoding of *cls*."""
    FORMS[cls] = BY_TAG[form.tag] = form
