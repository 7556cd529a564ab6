"""The value of a key, in every form that Redis 6 and 7 write.

Values are written in the plainest form, which every version of Redis reads and packs by itself.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final

from quorate.redis.rdb.packed import read_integers, read_listpack, read_ziplist, text_of
from quorate.redis.rdb.source import Element, MalformedData, Source
from quorate.redis.rdb.streams import read_stream, write_stream
from quorate.redis.rdb.values import Hash, List, Set, SortedSet, Stream, Value
from quorate.redis.rdb.writing import write_length, write_string

STRING, LIST, SET, HASH, SORTED_SET, STREAM = 0, 1, 2, 4, 5, 19
"""The forms in which values are written."""
_double: Final = Struct("<d")
_SPECIAL_SCORES: Final = {253: math.nan, 254: math.inf, 255: -math.inf}
_PLAIN_NODE: Final = 1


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
    """A list in pieces. A large element is a piece of its own."""
    elements: list[bytes] = []
    for _ in range(source.length()):
        is_plain = source.length() == _PLAIN_NODE
        elements += [source.string()] if is_plain else _unpacked(source, read_listpack)
    return List(elements)


_READERS: Final[dict[int, Callable[[Source], Value]]] = {
    STRING: lambda source: source.string(),
    LIST: lambda source: List(_strings(source)),
    SET: lambda source: Set(_strings(source)),
    3: lambda source: SortedSet({source.string(): _text_score(source) for _ in range(source.length())}),
    HASH: lambda source: Hash(_pairs(_strings(source, 2))),
    SORTED_SET: lambda source: SortedSet(
        {source.string(): _double.unpack(source.take(8))[0] for _ in range(source.length())}
    ),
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
_UNKNOWN_FORMS: Final = {
    **dict.fromkeys((6, 7), "a value of a Redis module"),
    9: "a hash as Redis 2 wrote it",
    **dict.fromkeys((22, 23, 24, 25), "a hash whose fields expire one by one, as Redis 7.4 has it"),
    27: "a stream as Redis 8.8 writes it",
}


def read_value(source: Source, form: int) -> Value:
    """The value that follows. *form* is the byte before the key. Raises MalformedData."""
    reader = _READERS.get(form)
    if reader is None:
        raise MalformedData(f"cannot read {_UNKNOWN_FORMS.get(form, f'a value of the unknown form {form}')}")
    try:
        value = reader(source)
    except MalformedData:
        raise
    except (IndexError, ValueError, OverflowError) as error:
        raise MalformedData(str(error)) from None
    _check(value)
    return value


def _check(value: Value) -> None:
    """Refuse what Redis never holds: empty containers, members that are there twice, scores that are no numbers."""
    match value:
        case SortedSet(scores) if any(map(math.isnan, scores.values())):
            raise MalformedData("a score is no number")
        case Set(members) if len(set(members)) < len(members):
            raise MalformedData("a set has a member twice")
        case List(parts) | Set(parts) | Hash(parts) | SortedSet(parts) if not parts:
            raise MalformedData("a list, set or hash is empty")


def form_of(value: Value) -> int:
    """The form in which a value is written."""
    match value:
        case List():
            return LIST
        case Set():
            return SET
        case Hash():
            return HASH
        case SortedSet():
            return SORTED_SET
        case Stream():
            return STREAM
    return STRING


def write_value(value: Value) -> Iterator[bytes]:
    """The value in that form, piece by piece."""
    match value:
        case List(parts) | Set(parts):
            yield write_length(len(parts))
            yield from map(write_string, parts)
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
