"""An order-preserving encoding of `quorate.SortedMap` keys. It is part of the state format.

The first byte names the kind of value. No encoding is a prefix of another, so those of a tuple's items can be joined.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

SORTABLE: Final = (str, bytes, int, float, Decimal, date, time, timedelta, UUID, tuple)
SORTABLE_TEXT: Final = "use text, bytes, numbers, dates, times, UUIDs, or tuples of these"
_INVERTED: Final = bytes(reversed(range(256)))
_MICROSECOND: Final = timedelta(microseconds=1)


def sort_key(key: Any) -> bytes:
    """Return bytes that compare as the keys do. Raises TypeError for a key that has no order."""
    if isinstance(key, str):
        return b"s" + _terminated(key.encode(errors="surrogatepass"))
    if isinstance(key, tuple):
        return b"(%b\0" % b"".join(map(sort_key, key))
    if isinstance(key, int | float | Decimal):
        return b"n" + _number(key if isinstance(key, Decimal) else Decimal.from_float(key))
    if isinstance(key, bytes):
        return b"b" + _terminated(key)
    if isinstance(key, datetime):
        return b"m" + _moment(key.replace(tzinfo=None), key.utcoffset())
    if isinstance(key, date):
        return b"d" + key.toordinal().to_bytes(3)
    if isinstance(key, time):
        return b"t" + _moment(datetime.combine(date.min, key, None), key.utcoffset())
    if isinstance(key, timedelta):
        return b"p" + _duration(key)
    if isinstance(key, UUID):
        return b"u" + key.bytes
    raise TypeError(f"a {type(key).__name__} cannot be the key of a SortedMap: {SORTABLE_TEXT}")


def incomparable_spans(key: Any) -> Iterator[tuple[bytes, bytes]]:
    """Yield the spans `low <= sort key < high` of all keys that Python cannot compare with *key*."""
    for low, first, end, high in _comparisons(key, b""):
        yield from ((low, first), (end, high))


def is_incomparable(key: Any, least: Callable[[bytes, bytes], bytes | None]) -> bool:
    """Whether comparing *key* with some stored keys fails, and none has its type in that position. So a map that has
    mixed keys from before state format 7 stays usable. *least* returns the least stored sort key in a span."""
    for low, first, end, high in _comparisons(key, b""):
        if (found := least(low, high)) is None:
            return False
        if not first <= found < end and least(first, end) is None:
            return True
    return False


def _comparisons(key: Any, prefix: bytes) -> Iterator[tuple[bytes, bytes, bytes, bytes]]:
    """For *key* and each of its items, yield the span of the keys with which Python compares it, around the span of
    those for which that works. Two tuples are compared at the first item in which they differ, and *prefix* encodes
    the items before that."""
    kind = b"(" if isinstance(key, tuple) else sort_key(key)[: 2 if isinstance(key, datetime | time) else 1]
    following = kind[:-1] + bytes([kind[-1] + 1])
    yield prefix + b"\1", prefix + kind, prefix + following, prefix + b"\xff"  # a zero byte ends a shorter tuple
    for item in key if isinstance(key, tuple) else ():
        yield from _comparisons(item, prefix + kind)
        kind += sort_key(item)


def _terminated(data: bytes) -> bytes:
    return data.replace(b"\0", b"\0\1") + b"\0\0"


def _number(number: Decimal) -> bytes:
    """Encode the sign, the exponent and the digits. `keys.place_of` has refused NaN and extreme exponents."""
    if not number:
        return b"1"
    if number.is_infinite():
        magnitude = b"\xff"
    else:
        digits = f"{number:e}".partition("e")[0].strip("-0").replace(".", "")
        magnitude = (number.adjusted() + (1 << 31)).to_bytes(4) + digits.encode() + b"\0"
    return b"0" + magnitude.translate(_INVERTED) if number.is_signed() else b"2" + magnitude


def _moment(local: datetime, offset: timedelta | None) -> bytes:
    since = local - datetime.min
    return b"l" + _duration(since) if offset is None else b"z" + _duration(since - offset)


def _duration(span: timedelta) -> bytes:
    return (span // _MICROSECOND + (1 << 71)).to_bytes(9)
