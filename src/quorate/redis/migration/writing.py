"""Writes keys and functions with ordinary commands, which every version of Redis knows.

A large collection takes several of them, so that no command is too large."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from typing import Any, Final

import hiredis

from quorate.redis import rdb
from quorate.redis.migration.place import Command, MovingFailed, Place
from quorate.redis.migration.reading import BATCH_BYTES, Batch, Reading

_PARTS: Final = 1000
_PART_BYTES: Final = 32 << 10
"""How many elements one command adds at most, and about how many bytes."""
_BYTES_IN_PROGRESS: Final = 4 << 20
_BATCHES_IN_PROGRESS: Final = 16


def commands_for(key: rdb.Key) -> Iterator[list[bytes]]:
    """The commands that give a key its value and its deadline, whatever it was before."""
    name = key.name
    match key.value:
        case rdb.List(elements):
            yield from _added(b"RPUSH", name, [(element,) for element in elements])
        case rdb.Set(members):
            yield from _added(b"SADD", name, [(member,) for member in members])
        case rdb.Hash(fields):
            yield from _added(b"HSET", name, fields.items())
        case rdb.SortedSet(scores):
            yield from _added(b"ZADD", name, [(repr(score).encode(), member) for member, score in scores.items()])
        case rdb.Stream() as stream:
            yield [b"RESTORE", name, b"0", rdb.dump(stream), b"REPLACE"]
        case text:
            yield [b"SET", name, text]
    if key.deadline is not None:
        yield [b"PEXPIREAT", name, b"%d" % key.deadline]


def _added(verb: bytes, name: bytes, parts: Iterable[tuple[bytes, ...]]) -> Iterator[list[bytes]]:
    yield [b"DEL", name]
    command, size = [verb, name], 0
    for part in parts:
        if size >= _PART_BYTES or len(command) >= _PARTS:
            yield command
            command, size = [verb, name], 0
        command += part
        size += sum(map(len, part))
    yield command


async def write_batch(place: Place, batch: Batch) -> None:
    """Write all of a batch, one operation after the other. Raises MovingFailed if something is refused."""
    database, commands, size = 0, list[Command](), 0
    for item in batch.items:
        if isinstance(item, rdb.Library):
            commands.append([b"FUNCTION", b"LOAD", b"REPLACE", item.code])
            continue
        database = item.database
        for command in commands_for(item):
            command_size = sum(map(len, command))
            if commands and size + command_size > 2 * BATCH_BYTES:
                await _run(place, database, commands)
                commands, size = [], 0
            commands.append(command)
            size += command_size
    if commands:
        await _run(place, database, commands)


async def _run(place: Place, database: int, commands: Sequence[Command]) -> None:
    for command, reply in zip(commands, await place.run(database, commands), strict=True):
        if isinstance(reply, hiredis.ReplyError):
            what = f"the key {command[1]!r} of database {database}" if command[0] != b"FUNCTION" else "a library"
            raise MovingFailed(f"{place.name} refuses {what}: {reply}")


class Crowd:
    """Several batches in progress at once, as many as the memory allows. The first failure ends all."""

    def __init__(self) -> None:
        self._sizes: dict[asyncio.Task[None], int] = {}

    async def add(self, size: int, work: Coroutine[Any, Any, None]) -> None:
        """Begin when there is room."""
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
        """Wait for all."""
        while self._sizes:
            await self._wait(asyncio.FIRST_EXCEPTION)

    async def _wait(self, when: str) -> None:
        done, _ = await asyncio.wait(self._sizes, return_when=when)
        for task in done:
            del self._sizes[task]
        for task in done:
            task.result()

    async def stop(self) -> None:
        """Give up what is in progress."""
        for task in self._sizes:
            task.cancel()
        await asyncio.gather(*self._sizes, return_exceptions=True)


async def write_all(reading: Reading, place: Place, tell: Callable[[int, float], None]) -> None:
    """Write everything that there is to read. *tell* gets the number of keys that were written since the last call, and
    which part of everything was read."""
    crowd = Crowd()

    async def write(batch: Batch) -> None:
        await write_batch(place, batch)
        tell(sum(isinstance(item, rdb.Key) for item in batch.items), batch.done)

    try:
        async for batch in reading.batches():
            await crowd.add(batch.size, write(batch))
        await crowd.finish()
    except MovingFailed:
        await crowd.finish()  # what could be read is written
        raise
    finally:
        await crowd.stop()
