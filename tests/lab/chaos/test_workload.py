"""Callers in front of the Redis engine, without a cluster: an honest one is found right, one that loses, repeats or
halves what it is asked for is found out. All doors are used."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from typing import Any, cast

import pytest

from lab.chaos.engine import Engine
from quorate.client.aio import AsyncClient
from quorate.errors import RequestFailed
from quorate.lab.chaos import workload as workload_module
from quorate.lab.chaos.judge import final_values, wrong_in
from quorate.lab.chaos.workload import Unreached, Workload
from quorate.redis.gateway import serve_redis
from quorate.redis.lab.callers import RedisCaller
from quorate.redis.lab.doors import DirectDoor, Door, GatewayDoor, ScriptDoor, read_reply

LOOPBACK = "127.0.0.1"
OPERATIONS = 400


async def work(engine: Engine) -> tuple[Workload, list[str]]:
    """Let nine callers work, read everything at the end, and judge."""
    async with AsyncExitStack() as stack:
        server = await serve_redis(engine, LOOPBACK, 0)
        stack.push_async_callback(server.wait_closed)
        stack.callback(server.close)
        doors: dict[str, Door] = {}
        for caller in range(3):
            doors[f"direct {caller}"] = DirectDoor(cast(AsyncClient, engine), 5.0)
            doors[f"gateway {caller}"] = GatewayDoor(LOOPBACK, server.address[1], 5.0)
            doors[f"script {caller}"] = ScriptDoor(LOOPBACK, server.address[1], 5.0)
        workload = Workload({name: RedisCaller(door) for name, door in doors.items()}, seed=1)
        stack.push_async_callback(workload.close)
        workload.start()
        while len(workload.records) < OPERATIONS:
            await asyncio.sleep(0.01)
        assert await workload.all_served_since(0, 5.0, doors)
        await workload.stop(5.0)
        engine.is_over = True
        await workload.read_all()
        return workload, wrong_in(workload.records, final_values(workload.records))


@pytest.fixture(autouse=True)
def _hurry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(workload_module, "_THINK_SECONDS", 0.001)


def test_an_honest_service_is_found_right() -> None:
    workload, problems = asyncio.run(work(Engine()))

    assert problems == []
    assert all(record.returned is not None for record in workload.records)
    verbs = {record.operation.split(" ")[0] for record in workload.records}
    assert verbs == {"read", "write", "swap", "append", "add"}
    swaps = {record.result for record in workload.records if record.operation.startswith("swap ")}
    assert swaps == {"ok", "no"}
    assert any(record.balances and any(record.balances) for record in workload.records)
    assert {record.key.split("-")[0] for record in workload.records} == {"register", "log", "counter", "ledger"}
    assert final_values(workload.records).keys() == {record.key for record in workload.records}


@pytest.mark.parametrize("fault", ["timeout before", "timeout after"])
def test_what_nobody_knows_of_may_have_happened_or_not(fault: str) -> None:
    workload, problems = asyncio.run(work(Engine(fault)))

    assert problems == []
    assert any(record.returned is None and record.failure for record in workload.records)


def test_a_service_that_executes_twice_is_found_out() -> None:
    _, problems = asyncio.run(work(Engine("twice", 0.5)))

    assert any("was executed 2 times" in problem for problem in problems)
    assert any("counter-" in problem and "was executed 2 times" in problem for problem in problems)


def test_a_service_that_forgets_writes_is_found_out() -> None:
    _, problems = asyncio.run(work(Engine("forget", 0.5)))

    assert any("register-" in problem and "no linearization" in problem for problem in problems)


def reply_of(data: bytes) -> Any:
    async def read() -> Any:
        stream = asyncio.StreamReader()
        stream.feed_data(data)
        stream.feed_eof()
        return await read_reply(stream)

    return asyncio.run(read())


def test_replies_are_read() -> None:
    assert reply_of(b"+OK\r\n") == b"OK"
    assert reply_of(b":-7\r\n") == -7
    assert reply_of(b"$4\r\na\r\nb\r\n") == b"a\r\nb"
    assert reply_of(b"$-1\r\n") is None
    assert reply_of(b"*2\r\n:1\r\n*-1\r\n") == [1, None]


def test_an_error_or_nonsense_is_a_failure() -> None:
    for data in (b"-TIMEOUT outcome unknown\r\n", b"*1\r\n-ERR no\r\n", b"?\r\n"):
        with pytest.raises(RequestFailed):
            reply_of(data)
    with pytest.raises(EOFError):
        reply_of(b"$4\r\nab")


def test_where_nobody_listens_nothing_was_asked() -> None:
    async def ask() -> None:
        server = await asyncio.start_server(lambda *_: None, LOOPBACK, 0)
        port = server.sockets[0].getsockname()[1]
        server.close()
        await server.wait_closed()
        with pytest.raises(Unreached):
            await GatewayDoor(LOOPBACK, port, 5.0).run([b"GET", b"x"])

    asyncio.run(ask())
