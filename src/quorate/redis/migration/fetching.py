"""Fetches keys and function libraries from a cluster or server with ordinary commands."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from itertools import compress
from types import MappingProxyType
from typing import Any, Final

import hiredis

from quorate.redis import rdb
from quorate.redis.engine.commands.hyperloglog import without_wrong_estimate
from quorate.redis.migration.endpoint import (
    CheckpointEndpoint,
    ClusterEndpoint,
    Endpoint,
    MovingFailed,
    counts_in,
    given,
    is_too_much,
    is_unknown_command,
)
from quorate.redis.migration.pieces import PIECE_BYTES, has_large_groups, in_groups, pairs, read_in_pieces
from quorate.redis.rdb.payload import ALL
from quorate.redis.rdb.values import LATEST_FIELD_DEADLINE

Skip = Callable[[rdb.Skipped], None]
"""A callback that is called for each item that cannot be migrated."""
_NO_DEADLINE, _GONE = -1, -2
_A_TIME: Final = 16
"""Bytes of an expiry time in a reply."""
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


async def dump_of_libraries(endpoint: Endpoint, skip: Skip = ignore) -> bytes:
    """Return the FUNCTION DUMP payload. It has no libraries for a server before Redis 7."""
    reply = (await endpoint.run(0, [[b"FUNCTION", b"DUMP"]], only_reads=True))[0]
    if isinstance(reply, bytes):
        return reply
    if not is_unknown_command(reply):
        skip(rdb.Skipped(0, None, f"the functions, which {endpoint.name} does not show: {reply}"))
    return rdb.dump_libraries([])


def libraries_in(payload: bytes) -> list[bytes]:
    """Return the source of each library in a FUNCTION DUMP payload. Raises MovingFailed."""
    try:
        return rdb.restore_libraries(payload, versions=ALL)
    except rdb.MalformedData as error:
        raise MovingFailed(f"the functions cannot be read: {error}") from None


async def libraries_of(endpoint: Endpoint) -> list[bytes]:
    """Return the source of each function library at *endpoint*."""
    return libraries_in(await dump_of_libraries(endpoint))


async def fetch(
    endpoint: Endpoint,
    database: int,
    names: Sequence[bytes],
    skip: Skip = refuse,
    *,
    is_newer: bool = False,
    large: Container[bytes] = (),
    expected: Mapping[bytes, bytes] = MappingProxyType({}),
) -> list[rdb.Key]:
    """Fetch the values and expiry times of those *names* that exist.

    *is_newer* marks an unknown server version, whose values are read with DUMP because ordinary commands may not show
    everything. Keys listed in *large*, or found to be large, are read in pieces. *expected* has the likely types
    of keys that one command reads, which saves asking for them.
    """
    if isinstance(endpoint, CheckpointEndpoint):
        return list(map(as_redis_reads_it, endpoint.export(database, names)))
    kinds, unknown = dict(expected), [name for name in names if name not in expected]
    for name, kind in zip(unknown, await _types(endpoint, database, unknown), strict=True):
        if kind in _READING:
            kinds[name] = kind
        elif kind != b"none":
            skip(rdb.Skipped(database, name, f"a value of the type {repr(kind)[2:-1]}"))
    if not kinds:
        return []
    # Ask first: the last deadline may pass during the reading.
    [info] = await endpoint.run(database, [[b"INFO", b"keyspace"]], only_reads=True)
    counts = counts_in(info).get(database, {}) if isinstance(info, bytes) else {}
    values = await _values(endpoint, database, kinds, skip, is_newer, large, expected)
    found = {name: value for name in kinds if (value := values.get(name)) is not None}
    has_deadlines = found and counts.get(b"expires") != b"0"
    deadlines = await _deadlines(endpoint, database, list(found)) if has_deadlines else dict.fromkeys(found)
    keys = [rdb.Key(database, name, found[name], deadline) for name, deadline in deadlines.items()]
    if counts.get(b"subexpiry") != b"0":
        keys = await _with_field_deadlines(endpoint, database, keys)
    return list(map(as_redis_reads_it, keys)) if isinstance(endpoint, ClusterEndpoint) else keys


async def _values(
    endpoint: Endpoint,
    database: int,
    kinds: dict[bytes, bytes],
    skip: Skip,
    is_newer: bool,
    large: Container[bytes],
    expected: Container[bytes],
) -> dict[bytes, rdb.Value | None]:
    """Read the values of the keys in *kinds*, which maps names to Redis types. A vanished key has no value."""
    is_cluster = isinstance(endpoint, ClusterEndpoint)
    # Read a server's streams whole: only DUMP reveals unsupported features, and a server runs it quickly.
    indivisible = (b"string",) if is_cluster else (b"string", b"stream")
    divisible = {name for name, kind in kinds.items() if not is_newer and kind not in indivisible}
    divided = {name for name in divisible if name in large}
    if streams := [name for name in divisible - divided if kinds[name] == b"stream"]:
        divided.update(compress(streams, await has_large_groups(endpoint, database, streams)))
    ways = {name: _DUMP if is_newer else _READING[kind] for name, kind in kinds.items() if name not in divided}
    # A cluster answers a pipeline natively if it has only GETs.
    gets = [(b"GET", name) for name, way in ways.items() if way[0] == b"GET"]
    others = [(way[0], name, *way[1:]) for name, way in ways.items() if way[0] != b"GET"]
    replies = [one for some in (gets, others) if some for one in await endpoint.run(database, some, only_reads=True)]
    values: dict[bytes, rdb.Value | None] = {}
    for (verb, name, *_), reply in zip(gets + others, replies, strict=True):
        if verb == b"GET" and type(reply) is bytes:
            values[name] = reply
        elif isinstance(reply, hiredis.ReplyError) and (len(ways) > 1 or name in expected):
            # They may be too large together, or this one has another type.
            values |= {key.name: key.value for key in await fetch(endpoint, database, [name], skip, is_newer=is_newer)}
        elif name in divisible and is_too_much(reply):
            divided.add(name)
        else:
            values[name] = _value_in(reply, verb, endpoint, database, name, skip)
    for name in sorted(divided):
        values[name] = await read_in_pieces(endpoint, database, name, kinds[name])
    return values


def _value_in(reply: Any, verb: bytes, endpoint: Endpoint, database: int, name: bytes, skip: Skip) -> rdb.Value | None:
    """Convert the reply to the read command *verb* to a value. Return None if the key is gone or was skipped."""
    try:
        return None if given(reply, endpoint, database, name) in (None, []) else _VALUES[verb](reply)
    except (rdb.Unsupported, rdb.UnknownForm) as what:
        skip(rdb.Skipped(database, name, str(what)))
        return None
    except rdb.MalformedData as error:
        skip(rdb.Skipped(database, name, f"damaged data ({error})"))
        return None


def as_redis_reads_it(key: rdb.Key) -> rdb.Key:
    """Return a cluster's key without the cached count of a HyperLogLog, if that is wrong."""
    value = without_wrong_estimate(key.value) if isinstance(key.value, bytes) else key.value
    return key if value is key.value else key._replace(value=value)


async def _types(endpoint: Endpoint, database: int, names: Sequence[bytes]) -> list[bytes]:
    replies = await endpoint.run(database, [[b"TYPE", name] for name in names], only_reads=True) if names else []
    return [given(reply, endpoint, database, name) for name, reply in zip(names, replies, strict=True)]


async def has_field_deadlines(endpoint: Endpoint) -> bool:
    """Whether *endpoint* knows the commands for fields that expire."""
    question = [b"HPEXPIRETIME", b"", b"FIELDS", b"0", b""]  # any other error means yes
    return not is_unknown_command((await endpoint.run(0, [question], only_reads=True))[0])


async def _with_field_deadlines(endpoint: Endpoint, database: int, keys: list[rdb.Key]) -> list[rdb.Key]:
    """Add the expiry times of fields, which HGETALL does not reveal. Leave out what has expired meanwhile."""
    hashes = {key.name: key.value for key in keys if isinstance(key.value, rdb.Hash)}
    if not hashes or not await has_field_deadlines(endpoint):
        return keys
    deadlines: dict[bytes, dict[bytes, int]] = {name: {} for name in hashes}
    for questions in _questions_about(hashes):
        replies = await endpoint.run(database, questions, only_reads=True)
        for (_, name, _, _, *fields), times in zip(questions, replies, strict=True):
            for field, time in zip(fields, given(times, endpoint, database, name), strict=True):
                if time != _NO_DEADLINE:  # -2 if it is gone
                    deadlines[name][field] = min(time, LATEST_FIELD_DEADLINE)
    hashes = {name: value._replace(deadlines=deadlines[name]).after(0) for name, value in hashes.items()}
    left = (key for key in keys if key.name not in hashes or hashes[key.name].fields)
    return [key._replace(value=hashes.get(key.name, key.value)) for key in left]


def _questions_about(hashes: dict[bytes, rdb.Hash]) -> Iterator[list[list[bytes]]]:
    """Yield pipelines of HPEXPIRETIME for all fields, each of about one piece."""
    questions, size = [], 0
    for name, value in hashes.items():
        for fields in in_groups(zip(value.fields)):
            questions.append([b"HPEXPIRETIME", name, b"FIELDS", b"%d" % len(fields), *fields])
            size += sum(len(word) + _A_TIME for word in questions[-1])
            if size >= PIECE_BYTES:
                yield questions
                questions, size = [], 0
    if questions:
        yield questions


_VALUES: Final[dict[bytes, Callable[[Any], rdb.Value]]] = {
    b"GET": bytes,
    b"LRANGE": rdb.List,
    b"SMEMBERS": rdb.Set,
    b"HGETALL": lambda reply: rdb.Hash(dict(pairs(reply))),
    b"ZRANGE": lambda reply: rdb.SortedSet({member: float(score) for member, score in pairs(reply)}),
    b"DUMP": lambda reply: rdb.restore(reply, versions=ALL),
}
"""Converts the reply of each read command to a value."""


async def _deadlines(endpoint: Endpoint, database: int, names: Sequence[bytes]) -> dict[bytes, int | None]:
    """Return the expiry time in Unix milliseconds, or None, of each key that still exists. Falls back to PTTL before
    Redis 7."""
    now, replies = 0, await endpoint.run(database, [[b"PEXPIRETIME", name] for name in names], only_reads=True)
    if isinstance(replies[0], hiredis.ReplyError):
        commands = [[b"TIME"], *([b"PTTL", name] for name in names)]
        time, *replies = await endpoint.run(database, commands, only_reads=True)
        if isinstance(time, hiredis.ReplyError):
            raise MovingFailed(f"{endpoint.name} refuses TIME: {time}")
        now = int(time[0]) * _MILLISECONDS + int(time[1]) // _MILLISECONDS
    times = zip(names, replies, strict=True)
    return {name: None if time == _NO_DEADLINE else now + time for name, time in times if time != _GONE}
