"""`python -m benchmarks.load.neighbour FOLDER PORT`: a client that reads a `Job` from each line, and prints its
`Result`. PORT is the gateway's."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from functools import partial
from statistics import fmean
from time import perf_counter

import msgspec
import uvloop

import quorate
from benchmarks import classes
from benchmarks.processes import LOOPBACK
from quorate.client.aio import AsyncClient
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation
from quorate.redis.gateway.reading import only_reads

Call = Callable[[], Awaitable[object]]
_END = b"end-of-replies"


class Job(msgspec.Struct, frozen=True):
    """Callers that each repeat one call, at least once."""

    call: str
    """A Redis command, `Class.method name [integer]` of `benchmarks.classes`, or `watch`."""
    callers: int = 1
    seconds: float = 0.0
    warm_up: float = 0.0
    pause: float = 0.0
    """Between two calls of a caller."""
    pipeline: int = 0
    """Commands per pipeline. If not 0, each caller has its own connection to the gateway."""


class Result(msgspec.Struct, frozen=True):
    """Calls per second, and their mean latency in seconds."""

    rate: float
    mean: float


def direct_call(client: AsyncClient, job: Job, number: int) -> Call:
    """The call of one caller of a client."""
    if job.call == "watch":
        return partial(watch, client, f"idle-{number}", job.warm_up + job.seconds)
    if "." in job.call:
        kind, method, name, *numbers = job.call.replace(".", " ").split()
        return partial(quorate.aio(getattr(client.open(getattr(classes, kind), name), method)), *map(int, numbers))
    command = encode_command(job.call.encode().split())
    return partial(client.submit, encode_operation(Pipeline(0, 2, command)), only_reads=only_reads(command))


async def watch(client: AsyncClient, name: str, seconds: float) -> None:
    """Watch an account that never changes."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            async for _ in client.watch(quorate.call(client.open(classes.Account, name).total)):
                pass


def gateway_call(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, job: Job) -> Call:
    """The call of one connection to the gateway. An ECHO marks the end of the replies, so they need no parsing."""
    commands = encode_command(job.call.encode().split()) * job.pipeline + encode_command([b"ECHO", _END])

    async def call() -> None:
        writer.write(commands)
        if (replies := await reader.readuntil(_END + b"\r\n")).startswith(b"-"):
            raise RuntimeError(replies[:200])

    return call


async def measure(job: Job, calls: list[Call]) -> Result:
    """Repeat all calls. One that spans the start or the end counts in part for the rate."""
    start = perf_counter() + job.warm_up
    end, spans = start + job.seconds, []

    async def repeat(call: Call) -> None:
        while True:
            sent = perf_counter()
            await call()
            spans.append((sent, answered := perf_counter()))
            if answered >= end:
                return
            if job.pause:
                await asyncio.sleep(job.pause)

    await asyncio.gather(*map(repeat, calls))
    count = sum(max(0, min(answered, end) - max(sent, start)) / (answered - sent) for sent, answered in spans)
    latencies = [answered - sent for sent, answered in spans if answered >= start]
    return Result(count / job.seconds if job.seconds else 0.0, fmean(latencies))


async def serve(folder: str, port: int) -> None:
    """Run jobs until the input ends."""
    pool: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []
    async with quorate.connect(folder, wait_seconds=30) as client, AsyncExitStack() as lasting:
        while line := await asyncio.to_thread(sys.stdin.readline):
            job = msgspec.json.decode(line, type=Job)
            while job.pipeline and len(pool) < job.callers:
                pool.append(await asyncio.open_connection(LOOPBACK, port, limit=1 << 26))
                lasting.callback(pool[-1][1].close)
            if job.pipeline:
                calls = [gateway_call(*connection, job) for connection in pool[: job.callers]]
            else:
                calls = [direct_call(client, job, n) for n in range(job.callers)]
            print(msgspec.json.encode(await measure(job, calls)).decode(), flush=True)


if __name__ == "__main__":
    uvloop.run(serve(sys.argv[1], int(sys.argv[2])))
