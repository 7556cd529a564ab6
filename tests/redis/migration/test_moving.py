"""All data move from a real redis-server into the service and back, and what went wrong is noticed."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from io import BytesIO
from pathlib import Path
from typing import Any

import hiredis
import pytest

from quorate.errors import ConfigurationError
from quorate.redis import rdb
from quorate.redis.engine import RedisService
from quorate.redis.engine.limits import Limits
from quorate.redis.migration.comparing import Comparison, are_equal, compare_all
from quorate.redis.migration.endpoint import CheckpointEndpoint, ClusterEndpoint, MovingFailed, sizes
from quorate.redis.migration.fetching import fetch
from quorate.redis.migration.file import write_file
from quorate.redis.migration.reading import Reading
from quorate.redis.migration.server import PASSWORD_VARIABLE, ServerEndpoint, TlsFiles, parse_url
from quorate.redis.migration.writing import write_all
from quorate.redis.rdb.checksum import checksum
from support.redis.contents import EXPIRING, NEWER_COMMANDS, UNSUPPORTED, VALUES, commands_for
from support.redis.migration import IN_2050, Service, move, nothing, server

CODE = "#!lua name=mine\nredis.register_function('seven', function() return 7 end)"


@pytest.fixture
def filled(oracle: Any) -> Iterator[Any]:
    """A server with values of every kind in several databases, some of which expire."""
    for database in (0, 5, 15):
        oracle.ask("SELECT", database)
        for key, value in VALUES.items():
            for command in commands_for(key, value):
                oracle.ask(*command)
        oracle.ask("PEXPIREAT", b"hash", IN_2050 + database)
    oracle.ask("SELECT", 0)
    oracle.ask("SET", "huge", "x" * (3 << 20))
    oracle.ask("FUNCTION", "LOAD", "REPLACE", CODE)
    yield oracle
    oracle.ask("FUNCTION", "FLUSH")


def test_everything_moves_there_and_back(filled: Any, redis_port: int, subject: Any, tmp_path: Path) -> None:
    async def move() -> list[Comparison]:
        cluster, file = ClusterEndpoint(Service(subject)), tmp_path / "dump.rdb"
        async with server(redis_port) as place:
            reading = Reading(place.name, place)
            await write_all(reading, cluster, nothing)
            there = await compare_all(reading, cluster, nothing)
            filled.ask("FLUSHALL")
            filled.ask("FUNCTION", "FLUSH")
            await write_all(Reading("cluster", cluster), place, nothing)
            back = await compare_all(reading, cluster, nothing)
            with file.open("wb") as out:
                await write_file(reading, out, nothing)
            await write_all(Reading("file", file), cluster, nothing)
            return [there, back, await compare_all(Reading("file", file), cluster, nothing)]

    for comparison in asyncio.run(move()):
        assert comparison.is_equal, comparison.examples
        assert (comparison.keys, comparison.libraries) == (3 * len(VALUES) + 1, 1)
    assert subject.ask("PEXPIRETIME", "hash", database=15) == b":%d\r\n" % (IN_2050 + 15)
    assert subject.ask("FCALL", "seven", 0) == b":7\r\n"


def test_differences_are_found(filled: Any, redis_port: int, subject: Any) -> None:
    async def compare() -> Comparison:
        cluster = ClusterEndpoint(Service(subject))
        async with server(redis_port) as place:
            reading = Reading(place.name, place)
            await write_all(reading, cluster, nothing)
            subject.ask("DEL", "set", database=5)
            subject.ask("HSET", "hash", "name", "other")
            subject.ask("PERSIST", "hash", database=15)
            subject.ask("FUNCTION", "FLUSH")
            return await compare_all(reading, cluster, nothing)

    comparison = asyncio.run(compare())
    assert not comparison.is_equal
    assert sorted(comparison.examples) == [(0, b"hash"), (5, b"set"), (15, b"hash")]
    assert (comparison.different, comparison.missing_libraries) == (3, 1)


def file_of(path: Path, *keys: rdb.Key) -> Reading:
    with path.open("wb") as file:
        writer = rdb.SnapshotWriter(file.write)
        for key in keys:
            writer.add(key)
        writer.end()
    return Reading("file", path)


@pytest.mark.parametrize("others", [0, 3])
@pytest.mark.parametrize(
    ("value", "commands"),
    [
        (b"a", "PEXPIRE key 100000"),
        (b"a", "DEL key; RPUSH key a"),
        (rdb.List([b"a"]), "DEL key; SADD key a"),
        (rdb.Set([b"a"]), "SET key a"),
        (rdb.Hash({b"f": b"a"}), "HPEXPIRE key 100000 FIELDS 1 f"),
    ],
)
def test_a_copy_with_another_type_or_the_only_deadline_differs(subject, tmp_path, value, commands, others):
    keys = [rdb.Key(0, b"key", value), *(rdb.Key(0, b"%d" % number, value) for number in range(others))]
    reading, cluster = file_of(tmp_path / "dump.rdb", *keys), ClusterEndpoint(Service(subject))
    asyncio.run(write_all(reading, cluster, nothing))
    for command in commands.split(";"):
        subject.ask(*command.split())

    assert asyncio.run(compare_all(reading, cluster, nothing)).examples == [(0, b"key")]


@pytest.mark.parametrize("deadline", [-5, 0, 1, IN_2050])
def test_a_string_keeps_its_deadline(subject, tmp_path, deadline):
    reading = file_of(tmp_path / "dump.rdb", rdb.Key(0, b"key", b"a", deadline))
    asyncio.run(write_all(reading, ClusterEndpoint(Service(subject)), nothing))

    assert subject.ask("PEXPIRETIME", "key") == b":%d\r\n" % (deadline if deadline == IN_2050 else -2)


def test_a_key_that_expires_while_it_is_read_does_not_become_permanent(subject):
    class Slow(ClusterEndpoint):
        async def run(self, database, commands, *, only_reads=False):
            replies = await super().run(database, commands)
            subject.time += 2_000_000 * (commands[0][0] == b"GET")
            return replies

    subject.ask("SET", "session", "a", "PX", 1000)

    assert asyncio.run(fetch(Slow(Service(subject)), 0, [b"session"])) == []


def test_a_checkpoint_gives_the_keys_that_commands_give(subject: Any) -> None:
    async def keys_of(endpoint: ClusterEndpoint) -> dict[tuple[int, bytes], Any]:
        return {key[:2]: key async for batch in Reading("cluster", endpoint).batches() for key in batch.items}

    many = range(3000)
    for key, value in VALUES.items():
        for command in commands_for(key, value):
            subject.ask(*command)
    for verb, width in (("RPUSH", 1), ("SADD", 1), ("HSET", 2), ("ZADD", 2)):
        for _ in range(2):  # a large value is split into pages at its next change
            subject.ask(verb, verb, *(number for number in many for _ in range(width)), database=3)
    subject.ask("SETRANGE", "paged", 1 << 20, "x", database=3)
    subject.ask("PEXPIREAT", "RPUSH", IN_2050, database=3)
    subject.ask("HPEXPIREAT", "HSET", IN_2050, "FIELDS", 1, 7, database=3)
    subject.ask("HPEXPIRE", "HSET", 5000, "FIELDS", 1, 8, database=3)
    subject.ask("SET", "gone", 1, "PX", 5000, database=3)
    subject.ask("SWAPDB", 3, 4)
    subject.service.time_set_back(60_000_000)  # the agreed time stays, so a minute has passed for the keys
    context = subject.context()
    subject.context = lambda: context

    direct = asyncio.run(keys_of(CheckpointEndpoint(Service(subject), 1 << 20, subject.service, context)))
    by_commands = asyncio.run(keys_of(ClusterEndpoint(Service(subject))))

    assert direct.keys() == by_commands.keys()
    assert ((4, b"gone") in direct, len(direct[4, b"HSET"].value.fields)) == (False, len(many) - 1)
    assert [name for name, key in direct.items() if not are_equal(key, by_commands[name])] == []
    assert (direct[4, b"RPUSH"].deadline, direct[4, b"HSET"].value.deadlines[b"7"]) == (IN_2050 - 60_000,) * 2


def test_what_can_be_read_of_a_damaged_file_is_written(subject: Any, tmp_path: Path) -> None:
    async def read(size: int | None) -> None:
        path = tmp_path / "damaged.rdb"
        path.write_bytes(whole[:size])
        await write_all(Reading("file", path), ClusterEndpoint(Service(subject)), nothing)

    async def fill() -> bytes:
        subject.ask("MSET", *(part for number in range(2000) for part in (number, b"x" * 100)))
        out = BytesIO()
        await write_file(Reading("cluster", ClusterEndpoint(Service(subject))), out, nothing)
        subject.ask("FLUSHALL")
        return out.getvalue()

    whole = asyncio.run(fill())
    with pytest.raises(MovingFailed, match=r"at byte .* too early"):
        asyncio.run(read(len(whole) // 2))
    assert 0 < int(subject.ask("DBSIZE")[1:]) < 1000
    asyncio.run(read(None))
    assert subject.ask("DBSIZE") == b":2000\r\n"
    with pytest.raises(MovingFailed, match="no RDB file"):
        asyncio.run(read(0))


def test_a_server_that_refuses_is_named(oracle: Any, redis_port: int, monkeypatch: pytest.MonkeyPatch) -> None:
    async def count(url: str) -> int:
        async with ServerEndpoint(parse_url(url), TlsFiles()) as place:
            return sum((await sizes(place)).values())

    oracle.ask("SET", "key", "value")
    oracle.ask("CONFIG", "SET", "requirepass", "a/b")
    try:
        for url in ("redis://127.0.0.1", "redis://:wrong@127.0.0.1", "redis://nobody:a%2Fb@127.0.0.1"):
            with pytest.raises(ConfigurationError, match=PASSWORD_VARIABLE):
                asyncio.run(count(f"{url}:{redis_port}"))
        assert asyncio.run(count(f"redis://:a%2Fb@127.0.0.1:{redis_port}")) == 1
        monkeypatch.setenv(PASSWORD_VARIABLE, "a/b")
        assert asyncio.run(count(f"redis://127.0.0.1:{redis_port}")) == 1
    finally:
        oracle.ask("CONFIG", "SET", "requirepass", "")
    for url in ("redis://127.0.0.1:x", "redis://127.0.0.1/5", "unix://"):
        with pytest.raises(ConfigurationError):
            parse_url(url)


def test_counters_count_alike_there_and_back(oracle: Any, redis_port: int, new_subject: Any) -> None:
    """Redis keeps small ones sparse, and remembers what it has counted."""
    subject, counts = new_subject(), (0, 3, 70, 900, 5000)

    async def scenario() -> None:
        cluster = ClusterEndpoint(Service(subject))
        async with server(redis_port) as place:
            assert (await move(place, cluster)).is_equal
            assert [subject.ask("PFCOUNT", key) for key in counts] == before
            assert subject.ask("GET", 3) == oracle.ask("GET", 3)
            for key in counts:
                assert subject.ask("PFADD", key, *range(-99, 0)) == oracle.ask("PFADD", key, *range(-99, 0))
            after = [oracle.ask("PFCOUNT", key) for key in counts]
            oracle.ask("FLUSHALL")
            assert (await move(cluster, place)).is_equal
            assert [oracle.ask("PFCOUNT", key) for key in counts] == after

    for count in counts:
        oracle.ask("PFADD", count, *range(count))
    before = [oracle.ask("PFCOUNT", key) for key in counts]
    asyncio.run(scenario())


def test_a_counter_that_cannot_be_is_an_error(oracle: Any, subject: Any) -> None:
    sparse, dense = (b"HYLL%c" % form + bytes(10) + b"\x80" for form in (1, 0))
    for runs in (b"", b"\x7f\xfe", b"\x7f\xff\x80", b"\x7f\xff\x7f\xff", b"\x7f\xfe\x80"):
        for each in (oracle, subject):
            each.ask("SET", "key", sparse + runs)
        assert subject.ask("PFCOUNT", "key") == oracle.ask("PFCOUNT", "key"), runs
    for register in (49, 50, 51, 63):
        subject.ask("SET", "key", dense + (register * 0x41041).to_bytes(3, "little") * 4096)
        assert subject.ask("PFCOUNT", "key").startswith(b":" if register == 49 else b"-INVALIDOBJ")


class Altered:
    """A real server, some of whose replies are replaced."""

    def __init__(self, place: Any, replies: dict[bytes, Any]) -> None:
        self._place, self._replies, self.name = place, replies, place.name

    async def run(self, database: int, commands: Any, *, only_reads: bool = False) -> list[Any]:
        real = await self._place.run(database, commands)
        return [self._replies.get(command[0], reply) for command, reply in zip(commands, real, strict=True)]


def of_version_99(body: bytes) -> bytes:
    return body + b"c\0" + checksum(body + b"c\0").to_bytes(8, "little")


@pytest.mark.parametrize(
    ("replies", "named"),
    [
        ({b"TYPE": b"ReJSON-RL"}, "the key 'key' of database 0: a value of the type ReJSON-RL"),
        ({b"FUNCTION": of_version_99(b""), b"DUMP": of_version_99(b"c")}, "the key 'key' of database 0: a value of"),
        ({b"FUNCTION": hiredis.ReplyError("NOPERM")}, "the functions, which"),
        ({b"FUNCTION": rdb.dump_libraries([b"#!js name=x\n"])}, "the function library '#!js name=x', which"),
    ],
)
def test_what_a_server_has_besides_is_named(
    oracle: Any, redis_port: int, subject: Any, replies: dict[bytes, Any], named: str
) -> None:
    async def scenario(skipped: list[rdb.Skipped] | None) -> None:
        async with server(redis_port) as place:
            await move(Altered(place, replies), ClusterEndpoint(Service(subject)), skipped)

    oracle.ask("HSET", "key", "field", 1)
    with pytest.raises(MovingFailed, match="cannot keep " + named):
        asyncio.run(scenario(None))
    asyncio.run(scenario(skipped := []))
    assert [str(each)[: len(named)] for each in skipped] == [named]
    assert subject.ask("EXISTS", "key") == b":%d\r\n" % (skipped[0].name is None)


@pytest.mark.parametrize("name", ["redis", "valkey"])
@pytest.mark.parametrize("is_from_file", [False, True])
def test_data_move_between_newer_servers_and_the_cluster(name, is_from_file, subject, newer_server, tmp_path):
    async def scenario() -> None:
        cluster, skipped = ClusterEndpoint(Service(subject)), []
        async with server(oracle.port) as place:
            await place.run(0, [command for key, value in VALUES.items() for command in commands_for(key, value)])
            await place.run(0, [command.encode().split() for command in NEWER_COMMANDS])
            await place.run(0, [[b"FUNCTION", b"LOAD", CODE.encode()], [b"SAVE"]])
            assert (await move(file if is_from_file else place, cluster, skipped)).is_equal
            assert {each.name for each in skipped} == set(UNSUPPORTED[name])
            assert [subject.ask(*words) for words in questions] == expected
            await place.run(0, [[b"FLUSHALL"]])
            assert (await move(cluster, place)).is_equal
            assert [oracle.ask(*words) for words in questions] == expected
            if name == "valkey":  # it cannot load Redis' encoding of deadlines
                subject.ask("DEL", "many", *EXPIRING)
            with file.open("wb") as written:
                await write_file(Reading("cluster", cluster), written, nothing)
            assert file.read_bytes().startswith(b"REDIS0012" if name == "redis" else b"REDIS0010")
            assert await place.run(0, [[b"DEBUG", b"RELOAD", b"NOSAVE"], [b"PFCOUNT", b"visitors"]]) == [b"OK", 3]
            assert (await compare_all(Reading("cluster", cluster), place, nothing)).is_equal

    oracle, file = newer_server(name), tmp_path / "dump.rdb"
    oracle.ask("HSET", "many", *(part for number in range(3000) for part in (number, "x" * 100)))
    oracle.ask("HPEXPIREAT", "many", IN_2050, "FIELDS", 2500, *range(2500))
    for number in range(0, 3000, 100):
        oracle.ask("HPEXPIREAT", "many", IN_2050 + number, "FIELDS", 1, number)
    questions = [("HPEXPIRETIME", "many", "FIELDS", 3000, *range(3000)), ("HLEN", "many")]
    expected = [oracle.ask(*words) for words in questions]
    asyncio.run(scenario())


def test_fields_that_expire_are_named_if_the_target_is_too_old(oracle, redis_port, subject):
    async def scenario() -> None:
        cluster = ClusterEndpoint(Service(subject))
        async with server(redis_port) as place:
            with pytest.raises(MovingFailed, match=r"cannot keep the key 'h' .* fields that expire, .*Redis 7\.4"):
                await move(cluster, place)
            assert (await move(cluster, place, skipped := [])).keys == len(skipped) == 1

    subject.ask("HSET", "plain", "f", 1)
    subject.ask("HSETEX", "h", "PXAT", IN_2050, "FIELDS", 1, "f", 1)
    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("copy", "is_equal"),
    [({b"a": IN_2050}, True), ({b"a": IN_2050 + 1}, False), ({}, False), ({b"a": IN_2050, b"b": IN_2050}, False)],
)
def test_a_comparison_looks_at_the_deadlines_of_fields(copy, is_equal):
    source = rdb.Hash({b"a": b"", b"b": b"", b"expired": b""}, {b"a": IN_2050, b"expired": 5})
    comparison = Comparison()
    comparison.add(rdb.Key(0, b"h", source), rdb.Key(0, b"h", rdb.Hash({b"a": b"", b"b": b""}, copy)))
    comparison.add(rdb.Key(0, b"gone", rdb.Hash({b"a": b""}, {b"a": 5})), None)
    assert (comparison.is_equal, comparison.expired) == (is_equal, 1)
    assert comparison.expired_fields == int(is_equal)


def test_a_batch_may_need_more_than_one_budget_of_work(oracle: Any, redis_port: int, subject: Any) -> None:
    async def scenario() -> Comparison:
        async with server(redis_port) as place:
            return await move(place, ClusterEndpoint(Service(subject)))

    subject.service = RedisService(Limits(work=1_000_000))
    for number in range(300):
        oracle.ask("RPUSH", number, *range(20))
    comparison = asyncio.run(scenario())
    assert (comparison.is_equal, comparison.keys) == (True, 300)


def test_reading_a_sparse_counter_is_paid_for(subject: Any) -> None:
    subject.service = RedisService(Limits(work=1_000_000))
    subject.ask("SET", "key", b"HYLL\1" + bytes(11) + b"\x80" * 16384)
    assert b"operation_work_ms" in subject.ask("PFADD", "key")
