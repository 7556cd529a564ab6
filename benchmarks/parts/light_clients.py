"""The CPU time of writes from many clients that each make few calls."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import AsyncExitStack, contextmanager
from functools import partial
from itertools import cycle, islice
from pathlib import Path
from typing import Any, Final

import uvloop

import quorate
from benchmarks.baseline import BASELINE, THIS, turns_of
from benchmarks.load.operations import WRITES
from benchmarks.machine import Snapshot
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.processes import LOOPBACK
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.quorate import Cluster, cluster_of
from quorate.client.audit import INTERVAL
from quorate.redis.tools import encode_command, redis_operation

_CLIENTS: Final = 64
_WRITES_A_CLIENT: Final = 100
_PAUSED_CALLS: Final = 4 * _CLIENTS
_COMMANDS: Final = [[b"SET", b"key-%d" % number, bytes(WRITES.value_bytes)] for number in range(_WRITES_A_CLIENT)]
_OPERATIONS: Final = [redis_operation(command) for command in _COMMANDS]
_FRAMES: Final = [encode_command(command) for command in _COMMANDS]

_Set = Callable[[int], Awaitable[bytes]]
"""Sends the command with this number, and returns its reply."""
_Connect = Callable[[AsyncExitStack], Coroutine[Any, Any, _Set]]


def many_clients(options: Options) -> Rows:
    """A write's CPU time in all processes together, while each client has one in flight."""
    others = {"with MACs": partial(_direct, request_authentication="mac"), "through a gateway": _through_gateway}
    found = alternate(turns_of(signed_writes, options) | others, options.rounds)
    title = f"a write of {_CLIENTS} clients, in all processes"
    yield found.row(f"{title}: signed", THIS, Metric.CPU, (THIS, BASELINE) if options.baseline else None)
    for name in others:
        yield found.row(f"{title}: {name}", name, Metric.CPU, (name, THIS))


def signed_writes(options: Options) -> Sample:
    """One turn of `many_clients` with the default settings."""
    return _direct()


def after_a_pause(options: Options) -> Rows:
    """A client's CPU time for a call. The calls come at one pace, from one client or from each of many in turn."""
    with cluster_of(clients=_CLIENTS) as cluster, _connected(map(_client, cluster.clients)) as (run, clients):
        turns = {"after a pause": lambda: run(_paced(clients)), "without": lambda: run(_paced(clients[:1]))}
        found = alternate(turns, options.rounds)
    yield found.row("a call after a pause, in the client", "after a pause", Metric.CPU, ("after a pause", "without"))


def _direct(**settings: str) -> Sample:
    with cluster_of(clients=_CLIENTS, **settings) as cluster:
        return _cost_of_a_write(cluster, map(_client, cluster.clients))


def _through_gateway() -> Sample:
    with cluster_of() as cluster:
        return _cost_of_a_write(cluster, [_redis_connection(cluster.gateway())] * _CLIENTS)


def _cost_of_a_write(cluster: Cluster, connects: Iterable[_Connect]) -> Sample:
    pids = [os.getpid(), *(pid for _, pid in cluster.processes.running())]
    with cluster.in_one_view(), _connected(connects) as (run, clients):
        before = Snapshot.take(pids)
        run(_write_at_once(clients))
        average = Snapshot.take(pids).since(before, _CLIENTS * _WRITES_A_CLIENT)
    return {Metric.CPU: average[Metric.CPU] * len(pids)}


def _client(folder: Path) -> _Connect:
    async def connect(stack: AsyncExitStack) -> _Set:
        client = await stack.enter_async_context(quorate.connect(folder))
        return lambda number: client.invoke(_OPERATIONS[number])

    return connect


def _redis_connection(port: int) -> _Connect:
    async def connect(stack: AsyncExitStack) -> _Set:
        reader, writer = await asyncio.open_connection(LOOPBACK, port)
        stack.callback(writer.close)

        def send(number: int) -> Awaitable[bytes]:
            writer.write(_FRAMES[number])
            return reader.readline()

        return send

    return connect


@contextmanager
def _connected(connects: Iterable[_Connect]) -> Iterator[tuple[Callable[..., Any], list[_Set]]]:
    """Connect the clients and warm them up. Yield them after the function that runs a coroutine in their event loop."""
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        stack = AsyncExitStack()
        try:
            clients = [runner.run(connect(stack)) for connect in connects]
            runner.run(_write_at_once(clients))
            yield runner.run, clients
        finally:
            runner.run(stack.aclose())


async def _write_at_once(clients: Sequence[_Set]) -> None:
    await asyncio.gather(*(_write(client, _WRITES_A_CLIENT) for client in clients))


async def _paced(clients: Sequence[_Set]) -> Sample:
    before = time.process_time()
    for client in islice(cycle(clients), _PAUSED_CALLS):
        await _write(client, 1)
        await asyncio.sleep(INTERVAL / 1e6 / _CLIENTS)
    return {Metric.CPU: 1e6 * (time.process_time() - before) / _PAUSED_CALLS}


async def _write(client: _Set, count: int) -> None:
    for number in range(count):
        if await client(number) != b"+OK\r\n":
            raise MeasurementFailed("a SET gave a wrong answer")
