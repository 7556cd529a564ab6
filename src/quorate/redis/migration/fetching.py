"""Fetches keys and function libraries from a cluster or server with ordinary commands."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Container, Sequence
from itertools import compress
from typing import Any, Final

import hiredis

from quorate.redis import rdb
from quorate.redis.engine.commands.hyperloglog import without_wrong_estimate
from quorate.redis.migration.pieces import has_large_groups, pairs, read_in_pieces
from quorate.redis.migration.place import ClusterPlace, MovingFailed, Place, given, is_too_much, is_unknown_command
from quorate.redis.rdb.objects import EXPIRING_FIELDS
from quorate.redis.rdb.payload import ALL

Skip = Callable[[rdb.Skipped], None]
"""A callback that is called for each item that cannot be migrated."""
_FIELDS: Final = 1000
"""Maximum number of hash fields per HPEXPIRETIME."""
_MILLISECONDS: Final = 1000
_DUMP: Final = (b"DUMP",)
_READING: Final[dict[bytes, tuple[bytes, ...]]] = {
    b"string": (b"GET",),
    b"list": (b"LRANGE", b"0", b"-1"),
    b"set": (b"SMEMBERS",),
    b"hash": (b"HGETALL",),
    b"zset": (b"ZRANGE", b"0", b"-1", b"WITHSCORES"),
    b"stream": _DUMP,
}
"""The command that reads each type. The key is inserted after the command name."""


class CannotKeep(MovingFailed):
    """The source has valid data that the target cannot represent faithfully."""


def refuse(skipped: rdb.Skipped) -> None:
    """A `Skip` that raises CannotKeep."""
    raise CannotKeep(f"cannot keep {skipped}")


def ignore(skipped: rdb.Skipped) -> None:
    """A `Skip` that does nothing, for use when the omissions are already known."""


async def dump_of_libraries(place: Place, skip: Skip = ignore) -> bytes:
    """Return the FUNCTION DUMP payload. It has no libraries for a server before Redis 7."""
    reply = (await place.run(0, [[b"FUNCTION", b"DUMP"]], only_reads=True))[0]
    if isinstance(reply, bytes):
        return reply
    if not is_unknown_command(reply):
        skip(rdb.Skipped(0, None, f"the functions, which {place.name} does not show: {reply}"))
    return rdb.dump_libraries([])


def libraries_in(payload: bytes) -> list[bytes]:
    """Return the source of each library in a FUNCTION DUMP payload. Raises MovingFailed."""
    try:
        return rdb.restore_libraries(payload, versions=ALL)
    except rdb.MalformedData as error:
        raise MovingFailed(f"the functions cannot be read: {error}") from None


async def libraries_of(place: Place) -> list[bytes]:
    """Return the source of each function library at *place*."""
    return libraries_in(await dump_of_libraries(place))


async def fetch(
    place: Place,
    database: int,
    names: Sequence[bytes],
    skip: Skip = refuse,
    *,
    is_newer: bool = False,
    large: Container[bytes] = (),
) -> list[rdb.Key]:
    """Fetch the values and expiry times of those *names* that exist.

    *is_newer* marks an unknown server version, whose values are read with DUMP because ordinary commands may not show
    everything. Keys listed in *large*, or found to be large, are read in pieces.
    """
    kinds = {}
    for name, kind in zip(names, await _types(place, database, names), strict=True):
        if kind in _READING:
            kinds[name] = kind
        elif kind != b"none":
            skip(rdb.Skipped(database, name, f"a value of the type {repr(kind)[2:-1]}"))
    if not kinds:
        return []
    values, deadlines = await asyncio.gather(
        _values(place, database, kinds, skip, is_newer, large), _deadlines(place, database, list(kinds))
    )
    keys = [
        rdb.Key(database, name, value, deadline)
        for name, deadline in zip(kinds, deadlines, strict=True)
        if (value := values.get(name)) is not None
    ]
    if isinstance(place, ClusterPlace):
        return list(map(_as_redis_reads_it, keys))
    expiring = await _with_expiring_fields(place, database, keys)
    for name in expiring:
        skip(rdb.Skipped(database, name, EXPIRING_FIELDS))
    return [key for key in keys if key.name not in expiring]


async def _values(
    place: Place, database: int, kinds: dict[bytes, bytes], skip: Skip, is_newer: bool, large: Container[bytes]
) -> dict[bytes, rdb.Value | None]:
    """Read the values of the keys in *kinds*, which maps names to Redis types. A vanished key has no value."""
    is_cluster = isinstance(place, ClusterPlace)
    # Read a server's streams whole: only DUMP reveals unsupported features, and a server runs it quickly.
    indivisible = (b"string",) if is_cluster else (b"string", b"stream")
    divisible = {name for name, kind in kinds.items() if not is_newer and kind not in indivisible}
    divided = {name for name in divisible if name in large}
    if streams := [name for name in divisible - divided if kinds[name] == b"stream"]:
        divided.update(compress(streams, await has_large_groups(place, database, streams)))
    ways = {name: _DUMP if is_newer else _READING[kind] for name, kind in kinds.items() if name not in divided}
    commands = [[verb, name, *rest] for name, (verb, *rest) in ways.items()]
    replies = await place.run(database, commands, only_reads=True) if commands else []
    values: dict[bytes, rdb.Value | None] = {}
    for (verb, name, *_), reply in zip(commands, replies, strict=True):
        if len(commands) > 1 and isinstance(reply, hiredis.ReplyError):
            # They may be too large together, or this one has just become another type.
            values |= {key.name: key.value for key in await fetch(place, database, [name], skip, is_newer=is_newer)}
        elif name in divisible and is_too_much(reply):
            divided.add(name)
        else:
            values[name] = _value_in(reply, verb, place, database, name, skip)
    for name in sorted(divided):
        values[name] = await read_in_pieces(place, database, name, kinds[name])
    return values


def _value_in(reply: Any, verb: bytes, place: Place, database: int, name: bytes, skip: Skip) -> rdb.Value | None:
    """Convert the reply to the read command *verb* to a value. Return None if the key is gone or was skipped."""
    try:
        return None if given(reply, place, database, name) in (None, []) else _VALUES[verb](reply)
    except (rdb.Unsupported, rdb.UnknownForm) as what:
        skip(rdb.Skipped(database, name, str(what)))
        return None
    except rdb.MalformedData as error:
        raise MovingFailed(f"{place.name} has damaged {rdb.Skipped(database, name, str(error))}") from None


def _as_redis_reads_it(key: rdb.Key) -> rdb.Key:
    return key._replace(value=without_wrong_estimate(key.value)) if isinstance(key.value, bytes) else key


async def _types(place: Place, database: int, names: Sequence[bytes]) -> list[bytes]:
    replies = await place.run(database, [[b"TYPE", name] for name in names], only_reads=True)
    return [given(reply, place, database, name) for name, reply in zip(names, replies, strict=True)]


async def _with_expiring_fields(place: Place, database: int, keys: list[rdb.Key]) -> dict[bytes, None]:
    """Return the names of the hashes among *keys* that have a field with a TTL, which HGETALL does not reveal."""
    questions = []
    for key in keys:
        fields = list(key.value.fields) if isinstance(key.value, rdb.Hash) else []
        for start in range(0, len(fields), _FIELDS):
            some = fields[start : start + _FIELDS]
            questions.append([b"HPEXPIRETIME", key.name, b"FIELDS", b"%d" % len(some), *some])
    if not questions or is_unknown_command((await place.run(database, questions[:1], only_reads=True))[0]):
        return {}
    replies = await place.run(database, questions, only_reads=True)
    return {
        name: None
        for (_, name, *_), times in zip(questions, replies, strict=True)
        if any(time != -1 for time in given(times, place, database, name))  # -2: it has just expired
    }


_VALUES: Final[dict[bytes, Callable[[Any], rdb.Value]]] = {
    b"GET": bytes,
    b"LRANGE": rdb.List,
    b"SMEMBERS": rdb.Set,
    b"HGETALL": lambda reply: rdb.Hash(dict(pairs(reply))),
    b"ZRANGE": lambda reply: rdb.SortedSet({member: float(score) for member, score in pairs(reply)}),
    b"DUMP": lambda reply: rdb.restore(reply, versions=ALL),
}
"""Converts the reply of each read command to a value."""


async def _deadlines(place: Place, database: int, names: Sequence[bytes]) -> list[int | None]:
    """Return each key's expiry time in Unix milliseconds, or None. Falls back to PTTL before Redis 7."""
    replies = await place.run(database, [[b"PEXPIRETIME", name] for name in names], only_reads=True)
    if not isinstance(replies[0], hiredis.ReplyError):
        return [None if reply < 0 else reply for reply in replies]
    time, *replies = await place.run(database, [[b"TIME"], *([b"PTTL", name] for name in names)], only_reads=True)
    if isinstance(time, hiredis.ReplyError):
        raise MovingFailed(f"{place.name} refuses TIME: {time}")
    now = int(time[0]) * _MILLISECONDS + int(time[1]) // _MILLISECONDS
    return [None if reply < 0 else now + reply for reply in replies]
