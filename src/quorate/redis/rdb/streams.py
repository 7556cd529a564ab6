"""Reads and writes streams in RDB format: the entries, stored in listpacks, and the consumer groups.

A listpack begins with the field names of its first entry. Entries with the same fields store only their values.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Final

from quorate.redis.rdb.packed import read_listpack, text_of, write_listpack
from quorate.redis.rdb.source import Element, MalformedData, Source, Unsupported
from quorate.redis.rdb.values import Group, Identity, Pending, Stream
from quorate.redis.rdb.writing import write_length, write_string

_IS_DELETED: Final = 1
_HAS_SAME_FIELDS: Final = 2
_UNKNOWN: Final = 2**64 - 1
"""The value of a group's entries-read counter when it is unknown."""
_LARGE: Final = 2**63
_ENTRIES_A_LISTPACK: Final = 100


def read_stream(source: Source, version: int) -> Stream:
    """Read a stream. *version* is 1 for Redis 5 and 6, 2 for 7.0, 3 for 7.2 and Valkey, 4 for 8.6, and 5 for 8.8."""
    entries: list[tuple[Identity, list[bytes]]] = []
    damages: list[str] = []

    def note_damage(what: str) -> None:
        if not source.skips_damaged_streams:
            raise MalformedData(what)
        damages[:] = damages or [what]

    for _ in range(source.length()):
        first = _read_identity(source.string())
        elements = source.unpacked(read_listpack)
        try:
            entries += _read_entries(first, elements)
        except MalformedData as error:
            note_damage(str(error))
    count, last = source.length(), (source.length(), source.length())
    if count != len(entries):
        note_damage("a stream has another number of entries than it says")
    deleted, added = (0, 0), count
    if version >= 2:
        source.length(), source.length()  # the first entry
        deleted, added = (source.length(), source.length()), source.length()
    groups, released = [], 0
    for _ in range(source.length()):
        groups.append(_read_group(source, version, note_damage))
        for _ in range(source.length() if version >= 5 else 0):
            source.take(16)
            released += 1
    if version >= 4 and _count_idempotent_ids(source):
        raise Unsupported("a stream that remembers the ids of XADD IDMP")
    if damages:
        raise Unsupported(f"damaged data ({damages[0]})")
    if released:
        raise Unsupported("a stream with entries that XNACK has released")
    return Stream(entries, last, deleted, added, groups)


def _count_idempotent_ids(source: Source) -> int:
    """Skip the stream's XADD IDMP deduplication state, and return the number of ids in it."""
    source.length(), source.length()  # retention time and maximum count
    count = 0
    for _ in range(source.length()):
        source.string()
        for _ in range(source.length()):
            source.string(), source.length(), source.length()
            count += 1
    source.length(), source.length()  # statistics
    return count


def _read_identity(data: bytes) -> Identity:
    if len(data) != 16:
        raise MalformedData("the id of an entry has 16 bytes")
    return int.from_bytes(data[:8]), int.from_bytes(data[8:])


def _read_entries(first: Identity, elements: list[Element]) -> Iterator[tuple[Identity, list[bytes]]]:
    rest = iter(elements)
    try:
        count = _number(next(rest)) + _number(next(rest))
        names = [text_of(next(rest)) for _ in range(_number(next(rest)))]
        next(rest)  # a zero ends the names
        for _ in range(count):
            flags = _number(next(rest))
            identity = (first[0] + _number(next(rest)) & _UNKNOWN, first[1] + _number(next(rest)) & _UNKNOWN)
            if flags & _HAS_SAME_FIELDS:
                fields = [part for name in names for part in (name, text_of(next(rest)))]
            else:
                fields = [text_of(next(rest)) for _ in range(2 * _number(next(rest)))]
            next(rest)  # the element count, for reverse traversal
            if not flags & _IS_DELETED:
                yield identity, fields
    except (StopIteration, RuntimeError):
        raise MalformedData("a listpack of a stream ends too early") from None


def _number(element: Element) -> int:
    if not isinstance(element, int):
        raise MalformedData("a stream has a text where a number has to be")
    return element


def _read_group(source: Source, version: int, note_damage: Callable[[str], None]) -> Group:
    name, last = source.string(), (source.length(), source.length())
    read: int | None = source.length() if version >= 2 else _UNKNOWN
    read = None if read == _UNKNOWN else read
    delivered = {}
    for _ in range(source.length()):
        identity = _read_identity(source.take(16))
        delivered[identity] = int.from_bytes(source.take(8), "little", signed=True), source.length()
    consumers: dict[bytes, int] = {}
    pending = []
    for _ in range(source.length()):
        consumer = source.string()
        consumers[consumer] = int.from_bytes(source.take(8), "little", signed=True)
        if version >= 3:
            source.take(8)  # the consumer's active time
        for _ in range(source.length()):
            identity = _read_identity(source.take(16))
            if identity in delivered:
                pending.append(Pending(identity, consumer, *delivered[identity]))
            else:
                note_damage("a consumer waits for an entry that its group does not know")
    return Group(name, last, read, consumers, sorted(pending))


def write_stream(stream: Stream) -> Iterator[bytes]:
    """Yield the encoding of a stream in the format of Redis 7.0."""
    entries = stream.entries
    starts = range(0, len(entries), _ENTRIES_A_LISTPACK)
    yield write_length(len(starts))
    for start in starts:
        yield write_string(_write_identity(entries[start][0]))
        yield write_string(write_listpack(_written_entries(entries[start : start + _ENTRIES_A_LISTPACK])))
    first = entries[0][0] if entries else (0, 0)
    for number in (len(entries), *stream.last, *first, *stream.deleted, stream.added, len(stream.groups)):
        yield write_length(number)
    for group in stream.groups:
        yield from _write_group(group)


def _write_identity(identity: Identity) -> bytes:
    return identity[0].to_bytes(8) + identity[1].to_bytes(8)


def _written_entries(entries: list[tuple[Identity, list[bytes]]]) -> Iterator[Element]:
    first, names = entries[0][0], entries[0][1][::2]
    head: list[Element] = [len(entries), 0, len(names), *names, 0]
    yield from head
    for identity, fields in entries:
        has_same = fields[::2] == names
        parts: list[Element] = [_HAS_SAME_FIELDS if has_same else 0]
        parts += [_signed(part - start) for part, start in zip(identity, first, strict=True)]
        parts += fields[1::2] if has_same else [len(fields) // 2, *fields]
        yield from parts
        yield len(parts)


def _signed(number: int) -> int:
    """Wrap *number* to a signed 64-bit integer."""
    return (number + _LARGE & _UNKNOWN) - _LARGE


def _write_group(group: Group) -> Iterator[bytes]:
    yield write_string(group.name)
    for number in (*group.last, _UNKNOWN if group.read is None else group.read, len(group.pending)):
        yield write_length(number)
    for entry in group.pending:
        yield _write_identity(entry.identity) + entry.delivered.to_bytes(8, "little", signed=True)
        yield write_length(entry.deliveries)
    yield write_length(len(group.consumers))
    shares: defaultdict[bytes, list[Pending]] = defaultdict(list)
    for entry in group.pending:
        shares[entry.consumer].append(entry)
    for name, seen in group.consumers.items():
        own = shares.get(name, ())
        yield write_string(name) + seen.to_bytes(8, "little", signed=True) + write_length(len(own))
        yield from (_write_identity(entry.identity) for entry in own)
