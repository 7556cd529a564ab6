"""Reads all keys and functions from an RDB file, a server or a cluster, in batches to bound memory use."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import aclosing
from itertools import chain
from pathlib import Path
from typing import Any, Final, NamedTuple

import hiredis

from quorate.errors import ConfigurationError
from quorate.redis import rdb
from quorate.redis.engine.operation import DATABASES
from quorate.redis.migration.endpoint import CheckpointEndpoint, Endpoint, MovingFailed, ask, sizes
from quorate.redis.migration.fetching import (
    Skip,
    as_redis_reads_it,
    dump_of_libraries,
    fetch,
    has_field_deadlines,
    libraries_in,
    refuse,
)
from quorate.redis.rdb.objects import EXPIRING_FIELDS
from quorate.redis.rdb.payload import KNOWN, version_of
from quorate.redis.rdb.snapshot import OTHER_NODES

BATCH_BYTES: Final = 64 << 10
BATCH_KEYS: Final = 500
"""A batch is complete once it reaches either of these limits."""
_PORTION_BYTES: Final = 1 << 18
_FETCHED_BYTES: Final = 4 << 20
"""Approximate limits on the bytes per fetch, and on the total bytes in flight."""
_UNKNOWN_BYTES: Final = 1 << 10
_NO_DATABASE: Final = f"a cluster has only the databases 0 to {DATABASES - 1}"


class OneNodeOnly(MovingFailed):
    """The source is the file of one node of a Redis Cluster."""


class Batch(NamedTuple):
    """A batch of keys from one database, or of function libraries."""

    items: Sequence[rdb.Key | rdb.Library]
    size: int
    """Approximate size in bytes."""
    done: float
    """The fraction of the source read so far."""


class Reading(NamedTuple):
    """A migration source, which can be read repeatedly."""

    name: str
    origin: Endpoint | Path
    skip: Skip = refuse
    """Called for each item that cannot be migrated. Such items are in no batch."""
    why_no_field_deadlines: str = ""
    """Why the target cannot keep fields that expire, or empty if it can."""
    may_be_partial: bool = False
    """Whether the user has asked for a file even if it is that of one node."""

    async def for_target(self, target: Endpoint) -> Reading:
        """Return a reading that also skips what *target* is too old for."""
        if await has_field_deadlines(target):
            return self
        why = f"{EXPIRING_FIELDS}, which {target.name} cannot keep before Redis 7.4 or Valkey 9"
        return self._replace(why_no_field_deadlines=why)

    async def batches(self) -> AsyncIterator[Batch]:
        """Iterate over the whole source from the beginning."""
        origin, skip = self.origin, self._skip
        async with aclosing(
            _read_file(origin, skip) if isinstance(origin, Path) else _read_place(origin, skip)
        ) as read:
            async for batch in read:
                yield batch._replace(items=[*filter(self._fits, batch.items)]) if self.why_no_field_deadlines else batch

    def _skip(self, skipped: rdb.Skipped) -> None:
        if skipped is not OTHER_NODES:
            self.skip(skipped)
        elif not self.may_be_partial:
            raise OneNodeOnly(f"{self.name} lacks {skipped}. Import each master's file with --this-server-only")

    def _fits(self, item: rdb.Key | rdb.Library) -> bool:
        if not (isinstance(item, rdb.Key) and isinstance(item.value, rdb.Hash) and item.value.deadlines):
            return True
        self.skip(rdb.Skipped(item.database, item.name, self.why_no_field_deadlines, item.deadline))
        return False


async def read_all(reading: Reading, tell: Callable[[int, float], None]) -> None:
    """Read and discard the whole source, to report unsupported items to its `skip` callback."""
    async for batch in reading.batches():
        tell(len(batch.items), batch.done)


def size_of(value: rdb.Value) -> int:
    """Estimate a value's size in bytes."""
    match value:
        case bytes():
            return len(value)
        case rdb.List(parts) | rdb.Set(parts) | rdb.SortedSet(parts):
            return sum(map(len, parts)) + 8 * len(parts)
        case rdb.Hash(fields):
            return sum(map(len, fields)) + sum(map(len, fields.values())) + 8 * len(fields)
        case rdb.Stream(entries, groups=groups):
            size = sum(16 + sum(map(len, fields)) + 4 * len(fields) for _, fields in entries)
            return size + sum(64 * (1 + len(group.consumers) + len(group.pending)) for group in groups)


def _items_in(source: rdb.Source, skip: Skip) -> Iterator[rdb.Key | rdb.Library]:
    def skip_unless_expired(skipped: rdb.Skipped) -> None:
        if skipped.deadline is None or skipped.deadline > time.time_ns() // 1_000_000:
            skip(skipped)

    for item in rdb.read_snapshot(source, skip_unless_expired):
        if isinstance(item, rdb.Key) and item.database >= DATABASES:
            skip_unless_expired(rdb.Skipped(item.database, item.name, _NO_DATABASE, item.deadline))
        else:
            yield item


async def _read_file(path: Path, skip: Skip) -> AsyncGenerator[Batch, None]:
    try:
        with path.open("rb") as file:
            whole = max(path.stat().st_size, 1)
            source = rdb.Source(more=file.read)
            for items, size in _in_batches(_items_in(source, skip)):
                yield Batch(items, size, source.position / whole)
                await asyncio.sleep(0)
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror or error}") from None
    except rdb.UnknownForm as what:
        raise MovingFailed(
            f"{path} cannot be read beyond {what}. If the file is sound, a newer server has written it: import from "
            "the running server, where single keys can be skipped"
        ) from None
    except rdb.MalformedData as error:
        where = f" at byte {source.position:,} of {whole:,}" if source.position else ""
        raise MovingFailed(f"{path} is damaged or no RDB file{where}: {error}") from None


def _in_batches(items: Iterable[rdb.Key | rdb.Library]) -> Iterator[tuple[list[rdb.Key | rdb.Library], int]]:
    """Group *items* into batches of one database, or of libraries, and yield each with its size."""
    batch: list[rdb.Key | rdb.Library] = []
    size, previous = 0, None
    for item in items:
        database = item.database if isinstance(item, rdb.Key) else None
        if batch and (size >= BATCH_BYTES or len(batch) >= BATCH_KEYS or database != previous):
            yield batch, size
            batch, size = [], 0
        batch.append(item)
        size += len(item.code) if isinstance(item, rdb.Library) else len(item.name) + size_of(item.value)
        previous = database
    yield batch, size


async def _read_place(endpoint: Endpoint, skip: Skip) -> AsyncGenerator[Batch, None]:
    payload = await dump_of_libraries(endpoint, skip)
    is_newer = version_of(payload) not in KNOWN
    libraries = [rdb.Library(code) for code in libraries_in(payload)]
    if libraries:
        yield Batch(libraries, sum(len(library.code) for library in libraries), 0.0)
    counts = await sizes(endpoint)
    total, done = max(sum(counts.values()), 1), 0
    if isinstance(endpoint, CheckpointEndpoint):
        for items, size in _in_batches(map(as_redis_reads_it, chain.from_iterable(map(endpoint.export, counts)))):
            done += len(items)
            yield Batch(items, size, done / total)
            await asyncio.sleep(0)
        return
    fetching: deque[tuple[int, asyncio.Task[list[rdb.Key]]]] = deque()
    """The fetches in flight, with their sizes, in the order in which they are yielded."""
    try:
        async for database, portion in _portions(endpoint, counts):
            while fetching and sum(size for size, _ in fetching) + portion.size > _FETCHED_BYTES:
                yield _batch(await fetching.popleft()[1], done / total)
            done += len(portion.names)
            if database >= DATABASES:
                for name in portion.names:
                    skip(rdb.Skipped(database, name, _NO_DATABASE))
                continue
            large = portion.names if portion.size > _PORTION_BYTES else ()  # such a key is alone in its portion
            keys = fetch(endpoint, database, portion.names, skip, is_newer=is_newer, large=large)
            fetching.append((portion.size, asyncio.ensure_future(keys)))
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


async def _portions(endpoint: Endpoint, databases: Iterable[int]) -> AsyncIterator[tuple[int, _Portion]]:
    """Scan all keys and group them by size for fetching. A key of unknown size counts as `_UNKNOWN_BYTES`."""
    knows_sizes = True
    for database in databases:
        cursor = b"0"
        while True:
            cursor, names = await ask(endpoint, b"SCAN", cursor, b"COUNT", b"%d" % BATCH_KEYS, database=database)
            names = list(dict.fromkeys(names))
            usages: Sequence[Any] = [None] * len(names)
            if names and knows_sizes:
                usages = await endpoint.run(database, [[b"MEMORY", b"USAGE", name] for name in names], only_reads=True)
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
