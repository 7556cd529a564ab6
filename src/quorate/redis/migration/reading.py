"""Reads all keys and functions, from an RDB file or from a place that executes commands. They come in batches, so that
only a little is in memory."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

import hiredis

from quorate.errors import ConfigurationError
from quorate.redis import rdb
from quorate.redis.migration.place import MovingFailed, Place, ask, sizes

BATCH_BYTES: Final = 64 << 10
BATCH_KEYS: Final = 500
"""A batch ends with the key with which it has so many bytes, or so many keys."""
_PORTION_BYTES: Final = 1 << 18
_FETCHED_BYTES: Final = 4 << 20
"""About so much is asked for at once, and about so much is on its way."""
_UNKNOWN_BYTES: Final = 1 << 10
_MILLISECONDS: Final = 1000


class Batch(NamedTuple):
    """Some keys of one database, or libraries of functions."""

    items: Sequence[rdb.Key | rdb.Library]
    size: int
    """About how many bytes they have."""
    done: float
    """Which part of everything was read now, from 0 to 1."""


class Reading(NamedTuple):
    """Where to read. `batches` begins anew each time."""

    name: str
    origin: Place | Path

    def batches(self) -> AsyncIterator[Batch]:
        """All that is there."""
        return _read_file(self.origin) if isinstance(self.origin, Path) else _read_place(self.origin)


def size_of(value: rdb.Value) -> int:
    """About how many bytes a value has."""
    match value:
        case rdb.List(parts) | rdb.Set(parts) | rdb.SortedSet(parts):
            return sum(map(len, parts)) + 8 * len(parts)
        case rdb.Hash(fields):
            return sum(map(len, fields)) + sum(map(len, fields.values()))
        case rdb.Stream(entries):
            return sum(16 + sum(map(len, fields)) for _, fields in entries)
        case _:
            return len(value)


async def _read_file(path: Path) -> AsyncIterator[Batch]:
    try:
        with path.open("rb") as file:
            whole = max(path.stat().st_size, 1)
            source = rdb.Source(more=file.read)
            items: list[rdb.Key | rdb.Library] = []
            size = 0
            for item in rdb.read_snapshot(source):
                if items and (size >= BATCH_BYTES or len(items) >= BATCH_KEYS or _belongs_elsewhere(item, items[-1])):
                    yield Batch(items, size, source.position / whole)
                    items, size = [], 0
                    await asyncio.sleep(0)
                items.append(item)
                size += len(item.code) if isinstance(item, rdb.Library) else len(item.name) + size_of(item.value)
            yield Batch(items, size, 1.0)
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror or error}") from None
    except rdb.MalformedData as error:
        where = f" at byte {source.position:,} of {whole:,}" if source.position else ""
        raise MovingFailed(f"{path} is damaged or no RDB file{where}: {error}") from None


def _belongs_elsewhere(item: rdb.Key | rdb.Library, other: rdb.Key | rdb.Library) -> bool:
    database = item.database if isinstance(item, rdb.Key) else None
    return database != (other.database if isinstance(other, rdb.Key) else None)


async def _read_place(place: Place) -> AsyncIterator[Batch]:
    libraries = [rdb.Library(code) for code in await libraries_of(place)]
    if libraries:
        yield Batch(libraries, sum(len(library.code) for library in libraries), 0.0)
    counts = await sizes(place)
    total, done = max(sum(counts.values()), 1), 0
    fetching: deque[tuple[int, asyncio.Task[list[rdb.Key]]]] = deque()
    """The portions that are on their way, and their sizes. They are returned in their order."""
    try:
        async for database, portion in _portions(place, counts):
            while fetching and sum(size for size, _ in fetching) + portion.size > _FETCHED_BYTES:
                yield _batch(await fetching.popleft()[1], done / total)
            done += len(portion.names)
            fetching.append((portion.size, asyncio.ensure_future(fetch(place, database, portion.names))))
        while fetching:
            yield _batch(await fetching.popleft()[1], done / total)
    finally:
        for _, task in fetching:
            task.cancel()


def _batch(keys: list[rdb.Key], done: float) -> Batch:
    return Batch(keys, sum(size_of(key.value) for key in keys), min(done, 1.0))


class _Portion(NamedTuple):
    """Keys that are fetched together, and about how many bytes they have."""

    names: list[bytes]
    size: int


async def _portions(place: Place, databases: Iterable[int]) -> AsyncIterator[tuple[int, _Portion]]:
    """All keys. Of one whose size the server does not tell, a few kilobytes are assumed."""
    knows_sizes = True
    for database in databases:
        cursor = b"0"
        while True:
            cursor, names = await ask(place, b"SCAN", cursor, b"COUNT", b"%d" % BATCH_KEYS, database=database)
            names = list(dict.fromkeys(names))
            usages: Sequence[Any] = [None] * len(names)
            if names and knows_sizes:
                usages = await place.run(database, [[b"MEMORY", b"USAGE", name] for name in names], only_reads=True)
                knows_sizes = not isinstance(usages[0], hiredis.ReplyError)
            some, room = list[bytes](), _PORTION_BYTES
            for name, usage in zip(names, usages, strict=True):
                size = usage if isinstance(usage, int) else _UNKNOWN_BYTES
                if some and size > room:
                    yield database, _Portion(some, _PORTION_BYTES - room)
                    some, room = [], _PORTION_BYTES
                some.append(name)
                room -= size
            if some:
                yield database, _Portion(some, _PORTION_BYTES - room)
            if cursor == b"0":
                break


async def libraries_of(place: Place) -> list[bytes]:
    """The code of all libraries of functions. Servers before Redis 7 have none."""
    payload = (await place.run(0, [[b"FUNCTION", b"DUMP"]], only_reads=True))[0]
    return [] if isinstance(payload, hiredis.ReplyError) else rdb.restore_libraries(payload)


async def fetch(place: Place, database: int, names: Sequence[bytes]) -> list[rdb.Key]:
    """Those of the keys that are there."""
    types = await place.run(database, [[b"TYPE", name] for name in names], only_reads=True)
    present = [(name, _kind(kind)) for name, kind in zip(names, types, strict=True) if kind != b"none"]
    if not present:
        return []
    replies, deadlines = await asyncio.gather(
        place.run(database, [[verb, name, *rest] for name, (verb, *rest) in present], only_reads=True),
        _deadlines(place, database, [name for name, _ in present]),
    )
    if len(names) > 1 and any(isinstance(reply, hiredis.ReplyError) for reply in replies):
        # They may be too large together, or one of them has just become another type.
        return [key for name in names for key in await fetch(place, database, [name])]
    keys = []
    for (name, (verb, *_)), reply, deadline in zip(present, replies, deadlines, strict=True):
        if isinstance(reply, hiredis.ReplyError):
            raise MovingFailed(f"{place.name} does not give the key {name!r} of database {database}: {reply}")
        if reply is not None and reply != []:
            keys.append(rdb.Key(database, name, _VALUES[verb](reply), deadline))
    return keys


_READING: Final[dict[bytes, tuple[bytes, ...]]] = {
    b"string": (b"GET",),
    b"list": (b"LRANGE", b"0", b"-1"),
    b"set": (b"SMEMBERS",),
    b"hash": (b"HGETALL",),
    b"zset": (b"ZRANGE", b"0", b"-1", b"WITHSCORES"),
    b"stream": (b"DUMP",),
}
"""How a value of each type is read. The key stands behind the first word."""


def _kind(reply: Any) -> tuple[bytes, ...]:
    if reply not in _READING:
        raise MovingFailed(f"there is a key of the type {reply!r}, which only some Redis module knows")
    return _READING[reply]


def _pairs(parts: list[bytes]) -> Iterator[tuple[bytes, bytes]]:
    return zip(parts[::2], parts[1::2], strict=True)


def _stream(payload: bytes) -> rdb.Value:
    try:
        return rdb.restore(payload)
    except rdb.MalformedData as error:
        raise MovingFailed(f"a stream cannot be moved: {error}") from None


_VALUES: Final[dict[bytes, Callable[[Any], rdb.Value]]] = {
    b"GET": lambda reply: cast(bytes, reply),
    b"LRANGE": rdb.List,
    b"SMEMBERS": rdb.Set,
    b"HGETALL": lambda reply: rdb.Hash(dict(_pairs(reply))),
    b"ZRANGE": lambda reply: rdb.SortedSet({member: float(score) for member, score in _pairs(reply)}),
    b"DUMP": _stream,
}
"""How the reply becomes a value."""


async def _deadlines(place: Place, database: int, names: Sequence[bytes]) -> list[int | None]:
    """When each key expires, in milliseconds since 1970. Servers before Redis 7 only tell how long it still lives."""
    replies = await place.run(database, [[b"PEXPIRETIME", name] for name in names], only_reads=True)
    if not isinstance(replies[0], hiredis.ReplyError):
        return [None if reply < 0 else reply for reply in replies]
    time, *replies = await place.run(database, [[b"TIME"], *([b"PTTL", name] for name in names)], only_reads=True)
    if isinstance(time, hiredis.ReplyError):
        raise MovingFailed(f"{place.name} refuses TIME: {time}")
    now = int(time[0]) * _MILLISECONDS + int(time[1]) // _MILLISECONDS
    return [None if reply < 0 else now + reply for reply in replies]
