"""Large keys move in pieces, with all their details. The cluster here has small limits."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from quorate.redis import rdb
from quorate.redis.engine import RedisService
from quorate.redis.engine.limits import Limits
from quorate.redis.migration import pieces, stream_commands
from quorate.redis.migration.comparing import compare_all
from quorate.redis.migration.endpoint import ClusterEndpoint, Command, MovingFailed
from quorate.redis.migration.fetching import fetch
from quorate.redis.migration.file import write_file
from quorate.redis.migration.reading import Reading
from quorate.redis.migration.writing import write_all
from support.redis.migration import IN_2050, Service, move, nothing, server

COUNT = 1500
FILL = """
    local text = string.rep('x', 300)
    for i = 1, ARGV[1] do
        redis.call('rpush', 'list', i .. text)
        redis.call('sadd', 'set', i .. text)
        redis.call('hset', 'hash', i, text)
        redis.call('zadd', 'zset', i % 7 / 3, i .. text)
        redis.call('xadd', 'stream', i, 'f', text, 'f' .. i % 2, i)
        redis.call('xadd', 'drained', i, 'f', i)
        redis.call('rpush', 'uneven', i > 1400 and string.rep(text, 15) or '')
        if i <= 100 then redis.call('hset', 'wide', i, string.rep(text, 15)) end
    end
    for _, key in ipairs({'stream', 'drained'}) do
        redis.call('xgroup', 'create', key, 'unused', '$')
        redis.call('xgroup', 'create', key, 'g', 0)
        redis.call('xgroup', 'create', key, 'h', 0, 'entriesread', 0)
        redis.call('xgroup', 'createconsumer', key, 'g', 'idle')
        for i = 1, 28 do redis.call('xreadgroup', 'group', 'g', 'c' .. i % 5, 'count', 50, 'streams', key, '>') end
        redis.call('xreadgroup', 'group', 'h', 'c', 'count', 900, 'streams', key, '>')
        for i = 1, 1400, 9 do redis.call('xclaim', key, 'g', 'thief', 0, i, 'time', 1000 + i, 'retrycount', i % 4) end
        redis.call('xack', key, 'g', 5, 700)
        redis.call('xtrim', key, 'minid', key == 'stream' and 600 or 9999)
    end
    redis.call('xdel', 'stream', 800, 801, 1300, 1500)
    redis.call('xsetid', 'stream', '7777-7')
"""
KEYS = [b"list", b"set", b"hash", b"zset", b"stream", b"drained", b"uneven", b"wide"]
ROOM = 300_000


class Narrow(ClusterEndpoint):
    """A cluster that takes and gives nothing large."""

    def __init__(self, subject: Any) -> None:
        subject.service = RedisService(Limits(largest_reply=ROOM))
        subject.time = time.time_ns() // 1000 + 1_000_000
        super().__init__(Service(subject))
        self._large = self._invoker  # type: ignore[assignment]
        self.operations_left = 1 << 30

    async def run(self, database: int, commands: Sequence[Command], *, only_reads: bool = False) -> list[Any]:
        assert sum(len(word) for command in commands for word in command) < ROOM
        self.operations_left -= 1
        if self.operations_left < 0:
            raise MovingFailed("the cluster is gone")
        replies = await super().run(database, commands, only_reads=only_reads)
        dumps = [reply for command, reply in zip(commands, replies, strict=True) if command[0] == b"DUMP"]
        assert all(len(reply) < 10_000 for reply in dumps if isinstance(reply, bytes))
        return replies


@pytest.fixture
def filled(oracle: Any) -> Any:
    assert oracle.ask("EVAL", FILL, 0, COUNT) == b"$-1\r\n"
    for key in KEYS[::2]:
        oracle.ask("PEXPIREAT", key, IN_2050)
    return oracle


def content(each: Any, key: bytes, with_seen: bool = True) -> object:
    value = rdb.restore(each.ask("DUMP", key).partition(b"\r\n")[2][:-2])
    if isinstance(value, rdb.Stream) and not with_seen:
        value = value._replace(groups=[group._replace(consumers=list(group.consumers)) for group in value.groups])
    return set(value.members) if isinstance(value, rdb.Set) else value, each.ask("PEXPIRETIME", key)


@pytest.mark.parametrize(("state_format", "restored"), [(2, None), (3, None), (3, 100), (3, 0)])
def test_large_keys_of_all_types_move_there_and_back(
    filled: Any, redis_port: int, new_subject: Any, tmp_path: Path, monkeypatch: Any, state_format: int, restored: Any
) -> None:
    """Only a consumer whose pending entries had to be claimed may differ, in when it was seen last."""

    async def scenario() -> None:
        cluster, file = Narrow(subject), tmp_path / "dump.rdb"
        async with server(redis_port) as place:
            there = await move(place, cluster)
            assert (there.keys, there.examples) == (len(KEYS), [])
            assert [key for key in KEYS if content(filled, key, is_exact) != before[key]] == []
            with file.open("wb") as out:
                await write_file(Reading("cluster", cluster), out, nothing)
            assert (await compare_all(Reading("file", file), place, nothing)).keys == len(KEYS)
            assert (await compare_all(Reading("file", file), place, nothing)).is_equal
            filled.ask("FLUSHALL")
            assert (await move(cluster, place)).is_equal

    subject, is_exact = new_subject(state_format=state_format), restored is None
    if not is_exact:
        monkeypatch.setattr(stream_commands, "RESTORED_PENDING", restored)
    before = {key: content(filled, key, is_exact) for key in KEYS}
    asyncio.run(scenario())
    assert [key for key in KEYS if content(filled, key, is_exact) != before[key]] == []


def test_a_key_that_was_written_in_part_is_no_success(filled: Any, redis_port: int, subject: Any) -> None:
    async def scenario() -> None:
        cluster = Narrow(subject)
        async with server(redis_port) as place:
            reading = Reading("server", place)
            cluster.operations_left = 2
            with pytest.raises(MovingFailed, match="gone"):
                await write_all(reading, cluster, nothing)
            cluster.operations_left = 1 << 30
            assert subject.ask("XLEN", "stream") != b":0\r\n"
            assert (await compare_all(reading, cluster, nothing)).examples == [(0, b"stream")]
            assert (await move(place, cluster)).is_equal
            subject.ask("XCLAIM", "stream", "g", "thief", 0, 1396, "TIME", 1000 + 1396, "RETRYCOUNT", 9)
            assert not (await compare_all(reading, cluster, nothing)).is_equal

    filled.ask("DEL", *(key for key in KEYS if key != b"stream"))
    asyncio.run(scenario())


def test_a_pending_entry_that_vanished_without_a_trace_is_kept(subject: Any, tmp_path: Path, monkeypatch: Any) -> None:
    """Redis 6 does not note what XDEL removed, and no command makes a stream forget it."""
    monkeypatch.setattr(stream_commands, "RESTORED_PENDING", 0)
    pending = [rdb.Pending((number, 0), b"c", 5, 1) for number in range(1, 2000)]
    entries = [(each.identity, [b"f", b"v"]) for each in pending[1::2]]
    stream = rdb.Stream(
        entries, (2000, 0), (0, 0), len(entries), [rdb.Group(b"g", (2000, 0), None, {b"c": 5}, pending)]
    )
    with (path := tmp_path / "dump.rdb").open("wb") as file:
        writer = rdb.SnapshotWriter(file.write)
        writer.add(rdb.Key(0, b"key", stream, None))
        writer.end()
    asyncio.run(write_all(Reading("file", path), cluster := Narrow(subject), nothing))
    assert asyncio.run(compare_all(Reading("file", path), cluster, nothing)).is_equal


@pytest.mark.parametrize("key", [b"list", b"stream"])
def test_a_key_that_expires_between_two_pieces_is_gone(subject: Any, monkeypatch: Any, key: bytes) -> None:
    class Expiring(ClusterEndpoint):
        async def run(self, database: int, commands: Sequence[Command], *, only_reads: bool = False) -> list[Any]:
            replies = await super().run(database, commands)
            if commands[-1][0].endswith(b"RANGE"):
                subject.ask("DEL", key)
            return replies

    monkeypatch.setattr(pieces, "PIECE_BYTES", 100)
    subject.ask("EVAL", FILL, 0, COUNT)
    assert asyncio.run(fetch(Expiring(Service(subject)), 0, [key], large=[key])) == []
