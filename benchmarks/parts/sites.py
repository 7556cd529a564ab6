"""A cluster across sites.

Four replicas with the default settings, and a relay that makes their links long or narrow (`quorate.lab.relay`). Each
figure is compared with what the links allow. The relay and the client share this process.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import wraps
from itertools import permutations, product
from random import Random
from statistics import mean, median
from typing import Any, Final, NamedTuple

from benchmarks.measurement import Metric
from benchmarks.processes import temporary_processes
from benchmarks.rounds import Options, Row, Rows
from benchmarks.runner import Step
from benchmarks.systems.quorate import Cluster
from quorate.client.aio import AsyncClient
from quorate.client.from_folder import connect
from quorate.config import new_settings
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed
from quorate.lab.relay import Relay
from quorate.lab.sites import MEGABIT, SHAPES, Line, Path, draw_lines, line_of
from quorate.local.addresses import LOOPBACK
from quorate.redis.engine.operation import encode_command
from quorate.redis.tools import redis_operation

REPLICAS: Final = 4
CLIENT: Final = REPLICAS
ROUND_TRIPS: Final = {(0, 1): 20, (0, 2): 80, (0, 3): 150, (1, 2): 70, (1, 3): 140, (2, 3): 100}
"""Milliseconds between four sites. The primary and the client are at the first."""
_PATIENCE_SECONDS: Final = 300.0
_TIMEOUT_MS: Final = new_settings().view_change_timeout_ms
_CALLERS: Final = 16
_MANY_CALLERS: Final = 256
_WARM_UP_SECONDS: Final = 3.0
_LOAD_SECONDS: Final = 3.0
_REST_SECONDS: Final = 2.2
_LARGE_BYTES: Final = 1_900_000
_STATE_KEYS: Final = 256
_STATE_VALUE_BYTES: Final = 45_000
_TRANSFER_MEGABITS: Final = 5
_VICTIM: Final = 3
_MANY: Final = 31
_TURNS_OF_VIEWS: Final = 850
"""How long lost views are counted, in turns: about ten minutes by default."""

Call = Callable[[], Awaitable[None]]


class Sites(NamedTuple):
    """A running cluster behind its relay."""

    replicas: Cluster
    relay: Relay
    client: AsyncClient

    async def write(self, key: bytes = b"key", value: bytes = b"value") -> None:
        """SET."""
        await self.client.invoke(redis_operation([b"SET", key, value]), _PATIENCE_SECONDS)

    async def read(self) -> None:
        """GET of a key that nobody writes."""
        await self.client.query(redis_operation([b"GET", b"other"]), _PATIENCE_SECONDS)

    async def report(self, replica: int) -> dict[str, Any]:
        """What a replica says of itself, as soon as it answers."""
        async with asyncio.timeout(_PATIENCE_SECONDS):
            while True:
                self.replicas.processes.check()
                try:
                    return await self.client.inspect(replica, 1.0)
                except RequestFailed:
                    continue

    async def view(self) -> int:
        """The highest view that a replica is in, or wants."""
        count = self.client.configuration.replica_count
        return max([int((await self.report(replica))["view"]) for replica in range(count)])


@asynccontextmanager
async def running(lines: Mapping[Path, Line] | None, count: int = REPLICAS) -> AsyncIterator[Sites]:
    """A new cluster with these links. None: without the relay."""
    with temporary_processes() as processes:
        replicas, relay = Cluster(processes, replicas=count), Relay(lines or {})
        made = replicas.folders
        try:
            if lines is not None:
                await relay.stand_between(made.configuration, [*made.replicas(), made.client()])
            async with connect(made.client(), wait_seconds=0) as client:
                cluster = Sites(replicas, relay, client)
                for replica in range(count):
                    cluster.replicas.start(replica)
                await cluster.view()
                await asyncio.sleep(_REST_SECONDS)  # the replicas dial one another, with pauses
                await cluster.write()
                yield cluster
        finally:
            await relay.close()


def way(here: int, there: int) -> float:
    """The milliseconds of one message between two of the four sites."""
    return 0 if here == there else ROUND_TRIPS[min(here, there), max(here, there)] / 2


def four_sites() -> dict[Path, Line]:
    """The lines with the `ROUND_TRIPS`."""
    return {(a, b): line_of(way(a % CLIENT, b % CLIENT)) for a, b in permutations(range(REPLICAS + 1), 2)}


def best_possible() -> tuple[float, float]:
    """The milliseconds of a write that is answered tentatively, and of a read, if only the links took time."""
    replicas = range(REPLICAS)
    votes = [sorted(way(0, backup) + way(backup, one) for backup in replicas[1:]) for one in replicas]
    answered = sorted(max(way(0, one), votes[one][1]) + way(one, 0) for one in replicas)
    return answered[2], sorted(2 * way(0, one) for one in replicas)[2]


async def timed(call: Call, count: int, pause: float = 0) -> list[float]:
    """The milliseconds of so many calls, each after a pause of about so many seconds."""
    times, random = [], Random()
    for _ in range(count):
        await asyncio.sleep(pause * random.uniform(1, 1.2))
        began = time.perf_counter()
        await call()
        times.append(1000 * (time.perf_counter() - began))
    return times


def step(measure: Callable[[Options], AsyncIterator[Row]]) -> Step:
    """Give a measurement its own event loop."""

    async def collect(options: Options) -> list[Row]:
        return [row async for row in measure(options)]

    @wraps(measure)
    def run(options: Options) -> Rows:
        yield from asyncio.run(collect(options))

    return run


def against_best(title: str, value: float, metric: Metric, best: float) -> Row:
    """The links set these figures, so the reference is computed and takes no turns."""
    return Row(title, [value], metric, [value / best], "measured / best possible")


@step
async def latencies(options: Options) -> AsyncIterator[Row]:
    """Means of writes and reads, and the round trips of a pipeline."""
    write, read = best_possible()
    async with running(four_sites()) as cluster, AsyncExitStack() as stack:
        rows = {"a write": (await timed(cluster.write, 30), write), "a read": (await timed(cluster.read, 20), read)}
        rows["a write after a rest"] = (await timed(cluster.write, 3, _REST_SECONDS), write)
        reader, *writers = [
            cluster._replace(client=await stack.enter_async_context(cluster.client.again()))
            for _ in range(_CALLERS + 1)
        ]
        for callers, clients in product((_CALLERS, _MANY_CALLERS), ([cluster], writers)):
            calls = [clients[number % len(clients)].write for number in range(callers)]
            name = f"writes of {callers} callers in {'one client' if len(clients) == 1 else f'{_CALLERS} clients'}"
            rows[name] = (await under_load(calls), write)
        calls = [cluster.write] * _CALLERS
        rows["a client that only reads, beside writers"] = (await under_load([reader.read], beside=calls), read)
        batches = await batches_of_a_pipeline(cluster)
    for name, (times, best) in rows.items():
        yield against_best(f"{name}, four sites", mean(times), Metric.MILLISECONDS, best)
    yield Row("1,000 pipelined SETs of 1 KB, four sites", [batches], Metric.ROUND_TRIPS)


async def under_load(calls: Sequence[Call], beside: Sequence[Call] = ()) -> list[float]:
    """The milliseconds of the *calls* of callers that pause for up to 26 ms, once their sessions are open."""
    times: list[float] = []
    counts_from, random = time.perf_counter() + _WARM_UP_SECONDS, Random()

    async def repeat(call: Call, into: list[float]) -> None:
        while time.perf_counter() < counts_from + _LOAD_SECONDS:
            await asyncio.sleep(random.uniform(0, 0.026))
            began = time.perf_counter()
            await call()
            if began >= counts_from:
                into.append(1000 * (time.perf_counter() - began))

    await asyncio.gather(*(repeat(call, times) for call in calls), *(repeat(call, []) for call in beside))
    return times


async def batches_of_a_pipeline(cluster: Sites) -> int:
    """The batches that 1,000 pipelined SETs take through a new gateway. Each waits for the one before."""
    reader, writer = await asyncio.open_connection(LOOPBACK, await asyncio.to_thread(cluster.replicas.gateway))
    executed = []
    for count in 1, 1000:
        writer.write(encode_command([b"SET", b"key", bytes(1000)]) * count)
        await reader.readexactly(len(b"+OK\r\n") * count)
        await asyncio.sleep(0.5)  # for the commit
        executed.append(int((await cluster.report(0))["last_executed"]))
    writer.close()
    return executed[1] - executed[0]


@step
async def large_request(options: Options) -> AsyncIterator[Row]:
    """The bytes for a large value. The client is beside the primary, so the proposal overtakes the request."""
    paths = [path for path in permutations(range(REPLICAS + 1), 2) if set(path) != {0, CLIENT}]
    count = 3
    async with running(dict.fromkeys(paths, line_of(20, 20))) as cluster:
        before = cluster.relay.carried.total()
        for _ in range(count):
            await cluster.write(value=os.urandom(_LARGE_BYTES))
        await asyncio.sleep(5)  # for copies that are still on their way
        carried = (cluster.relay.carried.total() - before) / count
        yield against_best(
            "traffic for a request of 1.9 MB", carried / 1e6, Metric.MEGABYTES, REPLICAS * _LARGE_BYTES / 1e6
        )


@step
async def state_transfer(options: Options) -> AsyncIterator[Row]:
    """A replica has lost its state, and fetches it over three narrow links."""
    async with running({}) as cluster:
        for key in range(_STATE_KEYS):
            await cluster.write(b"%d" % key, os.urandom(_STATE_VALUE_BYTES))
        for _ in range(new_settings().window):  # so that a stable checkpoint has all the values
            await cluster.write()
        goal = (await cluster.report(0))["low_watermark"]
        cluster.replicas.processes.end(cluster.replicas.processes.named(f"replica-{_VICTIM}"))
        for path in cluster.replicas.folders.replica(_VICTIM).glob("storage/*/state-*.log"):
            path.unlink()
        inward = [(peer, _VICTIM) for peer in range(REPLICAS) if peer != _VICTIM]
        cluster.relay.lines = dict.fromkeys(
            [*inward, *(path[::-1] for path in inward)], line_of(40, _TRANSFER_MEGABITS)
        )
        cluster.relay.carried.clear()
        cluster.replicas.start(_VICTIM)
        async with asyncio.timeout(_PATIENCE_SECONDS):
            while (await cluster.report(_VICTIM))["transfer"] is None:
                await asyncio.sleep(0.05)
            began = time.perf_counter()
            while (report := await cluster.report(_VICTIM))["transfer"] or report["last_executed"] < goal:
                await asyncio.sleep(0.1)
        took, needed = time.perf_counter() - began, _STATE_KEYS * _STATE_VALUE_BYTES
        await asyncio.sleep(2)
        carried = sum(cluster.relay.carried[path] for path in inward)
    least = needed / (len(inward) * _TRANSFER_MEGABITS * MEGABIT)
    yield against_best("traffic of a state transfer", carried / 1e6, Metric.MEGABYTES, needed / 1e6)
    yield against_best("duration of that transfer", took, Metric.SECONDS, least)


@step
async def views(options: Options) -> AsyncIterator[Row]:
    """The views that are lost without a fault. One caller leaves the primary idle, which is when it is judged."""
    for shape, description in SHAPES.items():
        async with running(draw_lines(Random(shape), shape, REPLICAS, REPLICAS + 1)) as cluster:
            first = await cluster.view()
            for callers in (1, _CALLERS):
                end = time.monotonic() + _TURNS_OF_VIEWS * options.seconds / len(SHAPES) / 2
                while time.monotonic() < end:
                    await asyncio.gather(*(timed(cluster.write, 3, 0.1) for _ in range(callers)))
            yield Row(f"views lost on {shape} links ({description})", [await cluster.view() - first], Metric.VIEWS)


@step
async def hand_over(options: Options) -> AsyncIterator[Row]:
    """The primary gets SIGTERM while one caller writes. The pause is what the longest write takes beyond those after
    it, which are slower for good where the next primary is further away."""
    near = dict.fromkeys(permutations(range(REPLICAS + 1), 2), line_of(10))
    for name, lines in {"one site": None, "round trips of 20 ms": near, "four sites": four_sites()}.items():
        async with running(lines) as cluster:
            await timed(cluster.write, 20)
            primary = cluster.replicas.processes.named(f"replica-{await cluster.view() % REPLICAS}")
            primary.terminate()
            times = []
            async with asyncio.timeout(_PATIENCE_SECONDS):
                while primary.poll() is None:
                    times += await timed(cluster.write, 5)
            cluster.replicas.processes.end(primary)
            after = await timed(cluster.write, 20)
        pause = max(times + after) - median(after)
        yield Row(f"pause when the primary gets SIGTERM, {name}", [pause], Metric.MILLISECONDS)


@step
async def dead_primaries(options: Options) -> AsyncIterator[Row]:
    """The next f primaries of a large cluster are killed. One relay cannot carry so many links, so there is none."""
    faults = quorums_of(_MANY).faults
    async with running(None, _MANY) as cluster:
        await timed(cluster.write, 20)
        first = await cluster.view()
        for view in range(first, first + faults):
            cluster.replicas.processes.named(f"replica-{view % _MANY}").kill()
        (took,) = await timed(cluster.write, 1)
    yield Row(f"pause when the next {faults} primaries of {_MANY} replicas die", [took], Metric.MILLISECONDS)
