"""Writes keys and functions with ordinary commands. Only fields that expire need a recent version of Redis.

A large collection takes several of them, so that no command is too large."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import Any, Final

import hiredis

from quorate.redis import rdb
from quorate.redis.migration.endpoint import ClusterEndpoint, Command, Endpoint, MovingFailed
from quorate.redis.migration.fetching import Skip, refuse
from quorate.redis.migration.omissions import RefusedLibrary
from quorate.redis.migration.pieces import in_groups
from quorate.redis.migration.reading import BATCH_BYTES, Batch, Reading, size_of
from quorate.redis.migration.stream_commands import commands_for_stream

_AROUND_A_WORD: Final = 6
"""Overhead counted per argument, so that the number of empty elements in an operation is bounded too."""
_BYTES_IN_PROGRESS: Final = 4 << 20
_BATCHES_IN_PROGRESS: Final = 16


def commands_for(key: rdb.Key, knows_pxat: bool = False) -> Iterator[list[bytes]]:
    """Yield the commands that overwrite a key with this value and expiry time."""
    name = key.name
    match key.value:
        case bytes(text) if knows_pxat and key.deadline is not None and key.deadline > 0:
            yield [b"SET", name, text, b"PXAT", b"%d" % key.deadline]
            return
        case bytes(text):
            yield [b"SET", name, text]
        case rdb.List(elements):
            yield from _added(b"RPUSH", name, [(element,) for element in elements])
        case rdb.Set(members):
            yield from _added(b"SADD", name, [(member,) for member in members])
        case rdb.Hash(fields, deadlines):
            yield from _added(b"HSET", name, fields.items())
            yield from _expiring(name, deadlines)
        case rdb.SortedSet(scores):
            yield from _added(b"ZADD", name, [(repr(score).encode(), member) for member, score in scores.items()])
        case rdb.Stream() as stream if size_of(stream) > BATCH_BYTES:
            yield from commands_for_stream(name, stream)
        case rdb.Stream() as stream:
            yield [b"RESTORE", name, b"0", rdb.dump(stream), b"REPLACE"]
    if key.deadline is not None:
        yield [b"PEXPIREAT", name, b"%d" % key.deadline]


def _added(verb: bytes, name: bytes, parts: Iterable[tuple[bytes, ...]]) -> Iterator[list[bytes]]:
    yield [b"DEL", name]
    yield from ([verb, name, *words] for words in in_groups(parts))


def _expiring(name: bytes, deadlines: Mapping[bytes, int]) -> Iterator[list[bytes]]:
    for deadline, fields in groupby(sorted(deadlines, key=deadlines.__getitem__), deadlines.__getitem__):
        for some in in_groups(zip(fields)):
            yield [b"HPEXPIREAT", name, b"%d" % deadline, b"FIELDS", b"%d" % len(some), *some]


async def write_batch(endpoint: Endpoint, batch: Batch, skip: Skip = refuse) -> None:
    """Write all of a batch, one operation after the other. Raises MovingFailed if something is refused."""
    keys: dict[bool, list[rdb.Key]] = {True: [], False: []}
    for item in batch.items:
        if isinstance(item, rdb.Library):
            await _load(endpoint, item, skip)
        else:
            keys[_is_common(item)].append(item)
    for some in filter(None, keys.values()):
        await _write_keys(endpoint, some)


def _is_common(key: rdb.Key) -> bool:
    """Whether a cluster writes *key* natively. After any other, it would run the rest of the operation in Python."""
    return type(key.value) is bytes or (key.deadline is None and type(key.value) in (rdb.Hash, rdb.List, rdb.Set))


async def _write_keys(endpoint: Endpoint, keys: Sequence[rdb.Key]) -> None:
    commands, size, knows_pxat = list[Command](), 0, isinstance(endpoint, ClusterEndpoint)
    for key in keys:
        for command in commands_for(key, knows_pxat):
            command_size = sum(map(len, command)) + _AROUND_A_WORD * len(command)
            if commands and size + command_size > 2 * BATCH_BYTES:
                await _run(endpoint, key.database, commands)
                commands, size = [], 0
            commands.append(command)
            size += command_size
    await _run(endpoint, keys[0].database, commands)


async def _load(endpoint: Endpoint, library: rdb.Library, skip: Skip) -> None:
    reply = (await endpoint.run(0, [[b"FUNCTION", b"LOAD", b"REPLACE", library.code]]))[0]
    if isinstance(reply, hiredis.ReplyError):
        first_line = repr(library.code.partition(b"\n")[0])[1:]
        skip(
            RefusedLibrary(0, None, f"the function library {first_line}, which {endpoint.name} refuses: {str(reply)!r}")
        )


async def _run(endpoint: Endpoint, database: int, commands: Sequence[Command]) -> None:
    for command, reply in zip(commands, await endpoint.run(database, commands), strict=True):
        if isinstance(reply, hiredis.ReplyError):
            raise MovingFailed(f"{endpoint.name} refuses the key {command[1]!r} of database {database}: {reply}")


class BatchPool:
    """Runs batches concurrently, with limits on their number and total size. The first failure is raised."""

    def __init__(self) -> None:
        self._sizes: dict[asyncio.Task[None], int] = {}

    async def add(self, size: int, work: Coroutine[Any, Any, None]) -> None:
        """Wait for capacity for *size* bytes, then start *work*."""
        while self._sizes and (
            sum(self._sizes.values()) + size > _BYTES_IN_PROGRESS or len(self._sizes) >= _BATCHES_IN_PROGRESS
        ):
            try:
                await self._wait(asyncio.FIRST_COMPLETED)
            except BaseException:
                work.close()
                raise
        self._sizes[asyncio.ensure_future(work)] = size

    async def finish(self) -> None:
        """Wait for all running batches."""
        while self._sizes:
            await self._wait(asyncio.FIRST_EXCEPTION)

    async def _wait(self, when: str) -> None:
        done, _ = await asyncio.wait(self._sizes, return_when=when)
        for task in done:
            del self._sizes[task]
            task.result()  # `stop` collects the errors of the others

    async def stop(self) -> None:
        """Cancel all running batches."""
        for task in self._sizes:
            task.cancel()
        await asyncio.gather(*self._sizes, return_exceptions=True)


async def write_all(reading: Reading, endpoint: Endpoint, tell: Callable[[int, float], None]) -> None:
    """Copy the whole source to *endpoint*. After each batch, *tell* gets its key count and the fraction done."""
    pool = BatchPool()

    async def write(batch: Batch) -> None:
        await write_batch(endpoint, batch, reading.skip)
        tell(sum(isinstance(item, rdb.Key) for item in batch.items), batch.done)

    try:
        async for batch in reading.batches():
            await pool.add(batch.size, write(batch))
        await pool.finish()
    except MovingFailed:
        await pool.finish()  # finish writing what was read
        raise
    finally:
        await pool.stop()
