"""Reads a large key piece by piece, so that no reply is too large and no command holds up others for long."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Any, Final

import hiredis

from quorate.redis import rdb
from quorate.redis.engine.stream import LAST, ZERO, following, text_of
from quorate.redis.migration.endpoint import Endpoint, MovingFailed, given, is_too_much
from quorate.redis.rdb.values import Identity

PIECE_BYTES: Final = 1 << 18
PIECE_ELEMENTS: Final = 2000
"""Target size of a piece, and its maximum number of elements."""
_PARTS: Final = 998
_PART_BYTES: Final = 32 << 10
"""Approximate limits on the number and the size of the elements in one command."""
_FIRST_ELEMENTS: Final = 8
_GROWTH: Final = 4
_MILLISECONDS: Final = 1000
_ANY_IDLE: Final = b"%d" % -(1 << 62)
"""An IDLE filter with which XPENDING also shows entries whose delivery time is in the future."""


class _Pieces:
    """Reads one key in pieces. Element sizes are unknown, so each piece's size sets the count for the next."""

    def __init__(self, endpoint: Endpoint, database: int, name: bytes) -> None:
        self._endpoint, self._database, self._name = endpoint, database, name
        self._count = _FIRST_ELEMENTS

    async def ask(self, verb: bytes, *rest: bytes) -> Any:
        """Run `verb key rest...` and return the reply."""
        return (await self.ask_with_time(verb, *rest, is_timed=False))[0]

    async def ask_with_time(self, verb: bytes, *rest: bytes, is_timed: bool = True) -> tuple[Any, int]:
        """Like `ask`, but also return the time, in milliseconds, that the reply's idle times are relative to.

        This is exact for a cluster, whose clock does not advance during an operation.
        """
        commands = [[b"TIME"]] * is_timed + [[*verb.split(), self._name, *rest]]
        replies = await self._endpoint.run(self._database, commands, only_reads=True)
        *time, reply = (given(each, self._endpoint, self._database, self._name) for each in replies)
        return reply, int(time[0][0]) * _MILLISECONDS + int(time[0][1]) // _MILLISECONDS if is_timed else 0

    async def next(self, verb: bytes, arguments: Callable[[int], list[bytes]]) -> Any:
        """Fetch the next piece. `arguments(count)` returns the arguments after the key for *count* elements."""
        while True:
            command = [verb, self._name, *arguments(self._count)]
            reply = (await self._endpoint.run(self._database, [command], only_reads=True))[0]
            if self._count == 1 or not is_too_much(reply):
                break
            self._count = max(self._count // _GROWTH, 1)
        size = _bytes_in(given(reply, self._endpoint, self._database, self._name))
        fitting = self._count * PIECE_BYTES // max(size, 1)
        self._count = max(min(fitting, _GROWTH * self._count, PIECE_ELEMENTS), 1)
        return reply

    async def by_rank(self, verb: bytes, *options: bytes) -> list[bytes]:
        """Read a whole list or sorted set by index. *options* is empty or WITHSCORES."""
        parts: list[bytes] = []

        def arguments(count: int) -> list[bytes]:
            start = len(parts) // (2 if options else 1)
            return [b"%d" % start, b"%d" % (start + count - 1), *options]

        while piece := await self.next(verb, arguments):
            parts += piece
        return parts

    async def by_cursor(self, verb: bytes) -> list[bytes]:
        """Read a whole set or hash by scanning. The result may contain duplicates."""
        parts: list[bytes] = []
        cursor = b"0"

        def arguments(count: int) -> list[bytes]:
            return [cursor, b"COUNT", b"%d" % count]

        while True:
            cursor, piece = await self.next(verb, arguments)
            parts += piece
            if cursor == b"0":
                return parts


def _bytes_in(reply: Any) -> int:
    return sum(map(_bytes_in, reply)) if isinstance(reply, list) else len(reply) if isinstance(reply, bytes) else 0


def in_groups(elements: Iterable[tuple[bytes, ...]]) -> Iterator[list[bytes]]:
    """Spread the words of *elements* over lists that each fit into one command."""
    words, size = list[bytes](), 0
    for element in elements:
        if size >= _PART_BYTES or len(words) >= _PARTS:
            yield words
            words, size = [], 0
        words += element
        size += sum(map(len, element))
    yield words


def pairs(parts: list[Any]) -> Iterator[tuple[Any, Any]]:
    """Group a flat list of alternating names and values into pairs."""
    return zip(parts[::2], parts[1::2], strict=True)


async def _list(key: _Pieces) -> rdb.List | None:
    elements = await key.by_rank(b"LRANGE")
    return rdb.List(elements) if elements else None


async def _set(key: _Pieces) -> rdb.Set | None:
    members = list(dict.fromkeys(await key.by_cursor(b"SSCAN")))
    return rdb.Set(members) if members else None


async def _sorted_set(key: _Pieces) -> rdb.SortedSet | None:
    scores = {member: float(score) for member, score in pairs(await key.by_rank(b"ZRANGE", b"WITHSCORES"))}
    return rdb.SortedSet(scores) if scores else None


async def _hash(key: _Pieces) -> rdb.Hash | None:
    """Read a hash in chunks. With few fields, use HMGET: HSCAN would return them all at once, in any order."""
    if await key.ask(b"HLEN") > PIECE_ELEMENTS:
        fields = dict(pairs(await key.by_cursor(b"HSCAN")))
    else:
        names, values = await key.ask(b"HKEYS"), list[bytes | None]()
        while len(values) < len(names):
            values.extend(await key.next(b"HMGET", lambda count: names[len(values) : len(values) + count]))
        fields = {name: value for name, value in zip(names, values, strict=True) if value is not None}
    return rdb.Hash(fields) if fields else None


def _identity(text: bytes) -> Identity:
    milliseconds, _, number = text.partition(b"-")
    return int(milliseconds), int(number)


def _unsigned(counter: int) -> int:
    """Convert a 64-bit counter that Redis reports as signed."""
    return counter % (1 << 64)


async def _stream(key: _Pieces) -> rdb.Stream:
    """Read a stream in chunks from a Quorate cluster. On a Redis server, these commands could miss newer features."""
    facts = dict(pairs(await key.ask(b"XINFO STREAM")))
    last, deleted = _identity(facts[b"last-generated-id"]), _identity(facts[b"max-deleted-entry-id"])
    entries: list[tuple[Identity, list[bytes]]] = []

    def arguments(count: int) -> list[bytes]:
        return [b"(" + text_of(entries[-1][0]) if entries else b"-", text_of(last), b"COUNT", b"%d" % count]

    while not (entries and entries[-1][0] == LAST) and (piece := await key.next(b"XRANGE", arguments)):
        entries += [(_identity(text), fields) for text, fields in piece]
    groups = [await _group(key, dict(pairs(each))) for each in await key.ask(b"XINFO GROUPS")]
    return rdb.Stream(entries, last, deleted, _unsigned(facts[b"entries-added"]), groups)


async def _group(key: _Pieces, facts: dict[bytes, Any]) -> rdb.Group:
    name, read = facts[b"name"], facts[b"entries-read"]
    consumers: dict[bytes, int] = {}
    if facts[b"consumers"]:
        rows, now = await key.ask_with_time(b"XINFO CONSUMERS", name)
        consumers = {row[b"name"]: now - row[b"idle"] for row in map(dict, map(pairs, rows))}
    pending: list[rdb.Pending] = []
    start = ZERO if facts[b"pending"] else None
    while start is not None:
        span = (text_of(start), b"+", b"%d" % PIECE_ELEMENTS)
        rows, now = await key.ask_with_time(b"XPENDING", name, b"IDLE", _ANY_IDLE, *span)
        for text, consumer, idle, deliveries in rows:
            consumers.setdefault(consumer, now)  # it may be new, and an RDB file without it would be invalid
            pending.append(rdb.Pending(_identity(text), consumer, now - idle, _unsigned(deliveries)))
        start = following(pending[-1].identity) if len(rows) == PIECE_ELEMENTS else None
    last = _identity(facts[b"last-delivered-id"])
    return rdb.Group(name, last, None if read is None else _unsigned(read), consumers, pending)


_READERS: Final[dict[bytes, Callable[[_Pieces], Awaitable[rdb.Value | None]]]] = {
    b"list": _list,
    b"set": _set,
    b"hash": _hash,
    b"zset": _sorted_set,
    b"stream": _stream,
}


async def read_in_pieces(endpoint: Endpoint, database: int, name: bytes, kind: bytes) -> rdb.Value | None:
    """Read a non-string value in pieces. Return None if the key has gone, for example by expiring meanwhile."""
    key = _Pieces(endpoint, database, name)
    try:
        value = await _READERS[kind](key)
    except MovingFailed:
        if await key.ask(b"EXISTS"):
            raise
        return None
    return value if await key.ask(b"EXISTS") else None


async def has_large_groups(endpoint: Endpoint, database: int, names: list[bytes]) -> list[bool]:
    """Return, for each stream, whether its consumer groups are too large to read in one command.

    This needs its own query, because a cluster's MEMORY USAGE does not count groups.
    """
    replies = await endpoint.run(database, [[b"XINFO", b"GROUPS", name] for name in names], only_reads=True)
    return [isinstance(reply, hiredis.ReplyError) or sum(map(_parts_of, reply)) > PIECE_ELEMENTS for reply in replies]


def _parts_of(group: list[Any]) -> int:
    facts = dict(pairs(group))
    return int(1 + facts[b"consumers"] + facts[b"pending"])
