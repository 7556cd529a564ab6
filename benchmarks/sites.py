"""A cluster across sites: `python -m benchmarks.sites`, from the root of the checkout.

Four replicas with the default settings, and a relay that makes their links long or narrow (`quorate.lab.relay`). Each
figure is printed as a ratio to what the links allow. The relay and the client share this process.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from itertools import permutations
from pathlib import Path as FilePath
from random import Random
from statistics import median
from typing import Any, Final, NamedTuple

from benchmarks import machine
from benchmarks.load.operations import redis_set
from benchmarks.places import Place
from benchmarks.processes import Processes, python_module
from benchmarks.systems.quorate import make_cluster
from quorate.client.aio import AsyncClient, connect
from quorate.client.waiting import ClientLimits
from quorate.config import new_settings
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed
from quorate.lab.relay import Relay
from quorate.lab.sites import MEGABIT, SHAPES, Line, Path, draw_lines, line_of
from quorate.redis.engine.operation import Pipeline, encode_operation

REPLICAS: Final = 4
CLIENT: Final = REPLICAS
ROUND_TRIPS: Final = {(0, 1): 20, (0, 2): 80, (0, 3): 150, (1, 2): 70, (1, 3): 140, (2, 3): 100}
"""Milliseconds between four sites. The primary and the client are at the first."""
_PATIENCE_SECONDS: Final = 300.0
_TIMEOUT_MS: Final = new_settings().view_change_timeout_ms
_CALLERS: Final = 16
_REST_SECONDS: Final = 2.2
_LARGE_BYTES: Final = 1_900_000
_STATE_KEYS: Final = 256
_STATE_VALUE_BYTES: Final = 45_000
_TRANSFER_MEGABITS: Final = 5
_VICTIM: Final = 3
_GET: Final = b"*2\r\n$3\r\nGET\r\n$5\r\nother\r\n"


class Terms(NamedTuple):
    """What the command line has chosen."""

    directory: FilePath
    seconds: float
    sessions: int
    batches_in_flight: int
    many: int
    status_interval_ms: int


class Cluster(NamedTuple):
    """A running cluster."""

    processes: Processes
    relay: Relay
    client: AsyncClient

    def start(self, replica: int) -> None:
        """Start a replica."""
        self.processes.start(f"replica-{replica}", python_module("quorate", "replica", str(self.folder(replica))))

    def folder(self, replica: int) -> FilePath:
        """The folder of a replica."""
        return self.processes.folder / "cluster" / f"replica-{replica}"

    async def write(self, key: bytes = b"key", value: bytes = b"value") -> None:
        """SET."""
        await self.client.invoke(encode_operation(Pipeline(0, 2, redis_set(key, value))), _PATIENCE_SECONDS)

    async def read(self) -> None:
        """GET of a key that nobody writes."""
        await self.client.query(encode_operation(Pipeline(0, 2, _GET)), _PATIENCE_SECONDS)

    async def report(self, replica: int) -> dict[str, Any]:
        """What a replica says of itself, as soon as it answers."""
        async with asyncio.timeout(_PATIENCE_SECONDS):
            while True:
                self.processes.check()
                try:
                    return await self.client.inspect(replica, 1.0)
                except RequestFailed:
                    continue

    async def view(self) -> int:
        """The highest view that a replica is in, or wants."""
        count = self.client.configuration.replica_count
        return max([int((await self.report(replica))["view"]) for replica in range(count)])


@asynccontextmanager
async def running(terms: Terms, lines: Mapping[Path, Line] | None, count: int = REPLICAS) -> AsyncIterator[Cluster]:
    """A new cluster with these links. None: without the relay."""
    settings = new_settings(batches_in_flight=terms.batches_in_flight, status_interval_ms=terms.status_interval_ms)
    with tempfile.TemporaryDirectory(dir=terms.directory) as folder, Processes(FilePath(folder)) as processes:
        made, relay = make_cluster(processes, settings, count, Place()), Relay(lines or {})
        try:
            if lines is not None:
                await relay.stand_between(made.configuration, [*made.replicas(), made.client()])
            async with connect(made.client(), sessions=terms.sessions, wait_seconds=0) as client:
                cluster = Cluster(processes, relay, client)
                for replica in range(count):
                    cluster.start(replica)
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


async def timed(call: Callable[[], Awaitable[None]], count: int, pause: float = 0) -> list[float]:
    """The milliseconds of so many calls, each after a pause of about so many seconds."""
    times, random = [], Random()
    for _ in range(count):
        await asyncio.sleep(pause * random.uniform(1, 1.2))
        began = time.perf_counter()
        await call()
        times.append(1000 * (time.perf_counter() - began))
    return times


async def latencies(terms: Terms) -> AsyncIterator[str]:
    """Medians of writes and reads."""
    write, read = best_possible()
    async with running(terms, four_sites()) as cluster:
        rows = {"a write": (await timed(cluster.write, 40), write), "a read": (await timed(cluster.read, 20), read)}
        rows["a write after a rest"] = (await timed(cluster.write, 5, _REST_SECONDS), write)
        callers = asyncio.gather(*(timed(cluster.write, 60, 0.013) for _ in range(_CALLERS)))
        rows["a read while they write"] = (await timed(cluster.read, 25, 0.03), read)
        rows[f"writes of {_CALLERS} callers"] = ([one for times in await callers for one in times], write)
    for name, (times, best) in rows.items():
        yield f"{name}: {median(times):.0f} ms, {median(times) / best:.2f} times the best possible"


async def large_request(terms: Terms) -> AsyncIterator[str]:
    """The bytes for a large value. The client is beside the primary, so the proposal overtakes the request."""
    paths = [path for path in permutations(range(REPLICAS + 1), 2) if set(path) != {0, CLIENT}]
    count = 3
    async with running(terms, dict.fromkeys(paths, line_of(20, 20))) as cluster:
        before = cluster.relay.carried.total()
        for _ in range(count):
            await cluster.write(value=os.urandom(_LARGE_BYTES))
        await asyncio.sleep(5)  # for copies that are still on their way
        copies = (cluster.relay.carried.total() - before) / (count * _LARGE_BYTES)
        yield f"a large request: {copies:.1f} copies, {copies / REPLICAS:.2f} times the bytes needed"


async def state_transfer(terms: Terms) -> AsyncIterator[str]:
    """A replica has lost its state, and fetches it over three narrow links."""
    async with running(terms, {}) as cluster:
        for key in range(_STATE_KEYS):
            await cluster.write(b"%d" % key, os.urandom(_STATE_VALUE_BYTES))
        for _ in range(new_settings().window):  # so that a stable checkpoint has all the values
            await cluster.write()
        goal = (await cluster.report(0))["low_watermark"]
        cluster.processes.end(cluster.processes.named(f"replica-{_VICTIM}"))
        for path in cluster.folder(_VICTIM).glob("storage/*/state-*.log"):
            path.unlink()
        inward = [(peer, _VICTIM) for peer in range(REPLICAS) if peer != _VICTIM]
        cluster.relay.lines = dict.fromkeys(
            [*inward, *(path[::-1] for path in inward)], line_of(40, _TRANSFER_MEGABITS)
        )
        cluster.relay.carried.clear()
        cluster.start(_VICTIM)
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
    yield f"a state transfer: {carried / 1e6:.1f} MB, {carried / needed:.2f} times the bytes needed"
    yield f"a state transfer: {took:.1f} s, {took / least:.2f} times what the links' capacity allows"


async def views(terms: Terms) -> AsyncIterator[str]:
    """The views that are lost without a fault. One caller leaves the primary idle, which is when it is judged."""
    for shape, description in SHAPES.items():
        async with running(terms, draw_lines(Random(shape), shape, REPLICAS, REPLICAS + 1)) as cluster:
            first = await cluster.view()
            for callers in (1, _CALLERS):
                end = time.monotonic() + terms.seconds / len(SHAPES) / 2
                while time.monotonic() < end:
                    await asyncio.gather(*(timed(cluster.write, 3, 0.1) for _ in range(callers)))
            yield f"views lost on {shape} links ({description}): {await cluster.view() - first}"


async def hand_over(terms: Terms) -> AsyncIterator[str]:
    """The primary gets SIGTERM while one caller writes. The pause is what the longest write takes beyond those after
    it, which are slower for good where the next primary is further away."""
    near = dict.fromkeys(permutations(range(REPLICAS + 1), 2), line_of(10))
    for name, lines in {"one site": None, "round trips of 20 ms": near, "four sites": four_sites()}.items():
        async with running(terms, lines) as cluster:
            await timed(cluster.write, 20)
            primary = cluster.processes.named(f"replica-{await cluster.view() % REPLICAS}")
            primary.terminate()
            times = []
            async with asyncio.timeout(_PATIENCE_SECONDS):
                while primary.poll() is None:
                    times += await timed(cluster.write, 5)
            cluster.processes.end(primary)
            after = await timed(cluster.write, 20)
        pause = max(times + after) - median(after)
        yield f"a stopped primary, {name}: a pause of {pause:.0f} ms, {pause / _TIMEOUT_MS:.2f} timeouts"


async def dead_primaries(terms: Terms) -> AsyncIterator[str]:
    """The next f primaries of a large cluster are killed. One relay cannot carry so many links, so there is none."""
    faults = quorums_of(terms.many).faults
    async with running(terms, None, terms.many) as cluster:
        await timed(cluster.write, 20)
        first = await cluster.view()
        for view in range(first, first + faults):
            cluster.processes.named(f"replica-{view % terms.many}").kill()
        (took,) = await timed(cluster.write, 1)
    yield f"{faults} of {terms.many} replicas die: the first answer after {took / _TIMEOUT_MS:.1f} timeouts"


PARTS: Final = {
    "latencies": latencies,
    "large-request": large_request,
    "transfer": state_transfer,
    "views": views,
    "hand-over": hand_over,
    "dead-primaries": dead_primaries,
}


async def measure(terms: Terms, parts: Sequence[str]) -> None:
    """Measure and print, one cluster after the other."""
    for part in parts:
        async for line in PARTS[part](terms):
            print(line, flush=True)


def main(arguments: Sequence[str] | None = None) -> None:
    """Read the command line, and measure."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.sites", description=__doc__)
    parser.add_argument("--only", action="append", choices=PARTS, help="measure this part; may be given several times")
    parser.add_argument("--seconds", type=float, default=600.0, help="how long lost views are counted, in all")
    parser.add_argument("--sessions", type=int, default=ClientLimits().sessions, help="of the client")
    parser.add_argument("--batches-in-flight", type=int, default=new_settings().batches_in_flight)
    parser.add_argument("--status-interval-ms", type=int, default=new_settings().status_interval_ms)
    parser.add_argument("--many", type=int, default=31, help="the replicas of the part dead-primaries")
    parser.add_argument("--directory", type=FilePath, default="/var/tmp", help="where the replicas keep their files")
    chosen = parser.parse_args(arguments)
    print(", ".join(f"{name} {value}" for name, value in machine.describe(chosen.directory).items()), flush=True)
    terms = Terms(
        chosen.directory,
        chosen.seconds,
        chosen.sessions,
        chosen.batches_in_flight,
        chosen.many,
        chosen.status_interval_ms,
    )
    asyncio.run(measure(terms, chosen.only or list(PARTS)))


if __name__ == "__main__":
    main()
