"""Reads values in every RDB encoding of Redis up to 8.8 and Valkey up to 9.1.

Values are written in the simplest encoding, which Redis compacts by itself when it loads them.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final

from quorate.redis.rdb.foreign import pass_array, pass_module_data
from quorate.redis.rdb.packed import read_integers, read_listpack, read_ziplist, read_zipmap, text_of
from quorate.redis.rdb.source import Element, MalformedData, Source, UnknownForm, Unsupported
from quorate.redis.rdb.streams import read_stream, write_stream
from quorate.redis.rdb.values import LATEST_FIELD_DEADLINE, Hash, List, Set, SortedSet, Stream, Value
from quorate.redis.rdb.writing import write_length, write_string

STRING, LIST, SET, HASH, SORTED_SET, STREAM, EXPIRING_HASH = 0, 1, 2, 4, 5, 19, 24
"""The RDB type bytes used for writing."""
_double: Final = Struct("<d")
_time: Final = Struct("<q")
_SPECIAL_SCORES: Final = {253: math.nan, 254: math.inf, 255: -math.inf}
_PLAIN_NODE: Final = 1
EXPIRING_FIELDS: Final = "a hash with fields that expire"


def _strings(source: Source, each: int = 1) -> list[bytes]:
    return [source.string() for _ in range(each * source.length())]


def _pairs(elements: list[bytes]) -> dict[bytes, bytes]:
    if len(elements) % 2:
        raise MalformedData("a hash or a sorted set has an odd number of elements")
    return dict(zip(elements[::2], elements[1::2], strict=True))


def _unpacked(source: Source, read: Callable[[bytes, int], list[Element]]) -> list[bytes]:
    return list(map(text_of, source.unpacked(read)))


def _scores(elements: list[bytes]) -> SortedSet:
    try:
        return SortedSet({member: float(score) for member, score in _pairs(elements).items()})
    except ValueError:
        raise MalformedData("a score is no number") from None


def _text_score(source: Source) -> float:
    size = source.byte()
    if size in _SPECIAL_SCORES:
        return _SPECIAL_SCORES[size]
    try:
        return float(source.take(size))
    except ValueError:
        raise MalformedData("a score is no number") from None


def _read_nodes(source: Source) -> List:
    """Read a quicklist. Each node is a listpack or a single large element."""
    elements: list[bytes] = []
    for _ in range(source.length()):
        is_plain = source.length() == _PLAIN_NODE
        elements += [source.string()] if is_plain else _unpacked(source, read_listpack)
    return List(elements)


def _timed_hash(source: Source, rows: list[tuple[bytes, bytes, bytes | int | None]]) -> Hash:
    """Build a hash from rows of field, value, and expiry time or None. Valkey allows later times than Redis."""
    if not source.has_field_deadlines and any(time is not None for _, _, time in rows):
        raise Unsupported(EXPIRING_FIELDS)
    deadlines = {name: min(max(int(time), 1), LATEST_FIELD_DEADLINE) for name, _, time in rows if time is not None}
    return Hash({name: text for name, text, _ in rows}, deadlines)


def _hash_with_times(source: Source, head: int) -> Hash:
    """Read (time or 0, field, value) triples, after *head* bytes with the earliest time.

    With such a head, a time is stored as its distance from the earliest plus one. Without, it is absolute.
    """
    origin = int.from_bytes(source.take(head), "little") - bool(head)
    rows = [(source.length(), source.string(), source.string()) for _ in range(source.length())]
    return _timed_hash(source, [(name, text, origin + time if time else None) for time, name, text in rows])


def _packed_hash_with_times(source: Source, head: int) -> Hash:
    source.take(head)
    parts = _unpacked(source, read_listpack)
    times = (None if time == b"0" else time for time in parts[2::3])
    return _timed_hash(source, list(zip(parts[::3], parts[1::3], times, strict=True)))


def _hash_of_valkey(source: Source) -> Hash:
    """Read a Valkey hash with field expiry. Each value is followed by its time, or -1."""
    rows = [(source.string(), source.string(), _time.unpack(source.take(8))[0]) for _ in range(source.length())]
    return _timed_hash(source, [(name, text, None if time == -1 else time) for name, text, time in rows])


_READERS: Final[dict[int, Callable[[Source], Value]]] = {
    STRING: lambda source: source.string(),
    LIST: lambda source: List(_strings(source)),
    SET: lambda source: Set(_strings(source)),
    3: lambda source: SortedSet({source.string(): _text_score(source) for _ in range(source.length())}),
    HASH: lambda source: Hash(_pairs(_strings(source, 2))),
    SORTED_SET: lambda source: SortedSet(
        {source.string(): _double.unpack(source.take(8))[0] for _ in range(source.length())}
    ),
    7: pass_module_data,
    9: lambda source: Hash(_pairs(_unpacked(source, read_zipmap))),
    10: lambda source: List(_unpacked(source, read_ziplist)),
    11: lambda source: Set(_unpacked(source, read_integers)),
    12: lambda source: _scores(_unpacked(source, read_ziplist)),
    13: lambda source: Hash(_pairs(_unpacked(source, read_ziplist))),
    14: lambda source: List([each for _ in range(source.length()) for each in _unpacked(source, read_ziplist)]),
    15: lambda source: read_stream(source, 1),
    16: lambda source: Hash(_pairs(_unpacked(source, read_listpack))),
    17: lambda source: _scores(_unpacked(source, read_listpack)),
    18: _read_nodes,
    STREAM: lambda source: read_stream(source, 2),
    20: lambda source: Set(_unpacked(source, read_listpack)),
    21: lambda source: read_stream(source, 3),
}
_LATER_OF_REDIS: Final[dict[int, Callable[[Source], Value]]] = {
    22: lambda source: _hash_with_times(source, 0),
    23: lambda source: _packed_hash_with_times(source, 0),
    EXPIRING_HASH: lambda source: _hash_with_times(source, 8),
    25: lambda source: _packed_hash_with_times(source, 8),
    26: lambda source: read_stream(source, 4),
    27: lambda source: read_stream(source, 5),
    28: pass_array,
}
_LATER_OF_VALKEY: Final[dict[int, Callable[[Source], Value]]] = {22: _hash_of_valkey}
"""Readers for Valkey's own RDB types. After Redis 7.2, the two use the same type bytes for different encodings."""


def read_value(source: Source, form: int, is_valkey: bool = False) -> Value:
    """Read a value whose RDB type byte is *form*. Raises MalformedData."""
    reader = _READERS.get(form) or (_LATER_OF_VALKEY if is_valkey else _LATER_OF_REDIS).get(form)
    if reader is None:
        raise UnknownForm(f"a value of the unknown form {form}")
    try:
        value = reader(source)
    except MalformedData:
        raise
    except (IndexError, ValueError, OverflowError) as error:
        raise MalformedData(str(error)) from None
    if form != STRING:
        _check(value)
    return value


def _check(value: Value) -> None:
    """Reject values that Redis never stores: empty containers, duplicate members and NaN scores."""
    match value:
        case SortedSet(scores) if any(map(math.isnan, scores.values())):
            raise MalformedData("a score is no number")
        case Set(members) if len(set(members)) < len(members):
            raise MalformedData("a set has a member twice")
        case List(parts) | Set(parts) | Hash(parts) | SortedSet(parts) if not parts:
            raise MalformedData("a list, set or hash is empty")


def form_of(value: Value) -> int:
    """Return the RDB type byte for writing *value*."""
    match value:
        case List():
            return LIST
        case Set():
            return SET
        case Hash(_, deadlines):
            return EXPIRING_HASH if deadlines else HASH
        case SortedSet():
            return SORTED_SET
        case Stream():
            return STREAM
    return STRING


def write_value(value: Value) -> Iterator[bytes]:
    """Yield the encoding of *value* in chunks, without its type byte."""
    match value:
        case List(parts) | Set(parts):
            yield write_length(len(parts))
            yield from map(write_string, parts)
        case Hash(fields, deadlines) if deadlines:
            origin = min(deadlines.values()) - 1
            yield _time.pack(origin + 1) + write_length(len(fields))
            for name, text in fields.items():
                yield write_length(deadlines.get(name, origin) - origin) + write_string(name) + write_string(text)
        case Hash(fields):
            yield write_length(len(fields))
            for name, text in fields.items():
                yield write_string(name) + write_string(text)
        case SortedSet(scores):
            yield write_length(len(scores))
            for member, score in scores.items():
                yield write_string(member) + _double.pack(score)
        case Stream():
            yield from write_stream(value)
        case _:
            yield write_string(value)
