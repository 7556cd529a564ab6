"""What changes of members and a crash of the primary cost a client with 64 increments in flight."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager
from itertools import pairwise
from pathlib import Path
from typing import Final

from tools.applications.cluster import running_cluster

import quorate
from benchmarks.measurement import MeasurementFailed, Metric
from benchmarks.rounds import Options, Row, Rows
from benchmarks.systems.quorate import status_of
from quorate.config import Settings
from quorate.redis.text import raw_replies
from quorate.redis.tools import redis_operation

CHANGES: Final = (
    "member replace {} 0",
    "settings {} clock_skew_ms=6000",
    "settings {} operation_work_ms=900",
    "member add {} --count 3",
    "member remove {} 4 5 6",
)
IN_FLIGHT: Final = 64
_QUORATE: Final = (sys.executable, "-m", "quorate")
_INCREMENT: Final = redis_operation([b"INCR", b"counter"])


class Load:
    """The answers, and when they came."""

    def __init__(self, client: quorate.AsyncClient) -> None:
        self.moments: list[float] = []
        self.results: list[bytes] = []
        self._client = client

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Keep increments in flight. At the end it waits for their answers."""

        async def call() -> None:
            while goes_on:
                self.results.append(await self._client.invoke(_INCREMENT))
                self.moments.append(time.monotonic())

        goes_on = True
        async with asyncio.TaskGroup() as group:
            for _ in range(IN_FLIGHT):
                group.create_task(call())
            yield
            goes_on = False

    async def during(self, change: Awaitable[None]) -> tuple[float, float]:
        """The seconds that a change takes, and the longest pause meanwhile or in the second after it."""
        first, began = max(0, len(self.moments) - 1), time.monotonic()
        await change
        took = time.monotonic() - began
        await asyncio.sleep(1)
        answered = len(self.moments)
        while len(self.moments) == answered:  # a pause that still lasts counts in full
            await asyncio.sleep(0.01)
        return took, max(after - before for before, after in pairwise(self.moments[first:]))

    def check(self) -> None:
        """Raise MeasurementFailed unless each increment has counted once."""
        if sorted(int(raw_replies(result)) for result in self.results) != list(range(1, len(self.results) + 1)):
            raise MeasurementFailed("an increment was lost, or counted twice")


async def make_change(change: str, directory: Path) -> None:
    """Run one of `CHANGES`."""
    words = [word.format(directory) for word in change.split()]
    process = await asyncio.create_subprocess_exec(*_QUORATE, *words, "--yes", stdout=subprocess.DEVNULL)
    if await process.wait():
        raise MeasurementFailed(f"quorate {' '.join(words)} has failed")


async def _kill_primary(directory: Path) -> None:
    status = await asyncio.to_thread(status_of, directory)
    os.kill(next(one["pid"] for one in status["replicas"] if one["role"] == "primary"), signal.SIGKILL)
    await asyncio.sleep(2 * Settings().view_change_timeout_ms / 1000)


async def _measure(directory: Path) -> list[Row]:
    rows = []
    async with quorate.connect(directory) as client, (load := Load(client)).running():
        await asyncio.sleep(1)
        for change in CHANGES:
            took, pause = await load.during(make_change(change, directory))
            rows.append(Row(f"`{change.format('DIR')}`: duration", [took], Metric.SECONDS))
            rows.append(Row(f"`{change.format('DIR')}`: longest pause", [1000 * pause], Metric.MILLISECONDS))
        _, pause = await load.during(_kill_primary(directory))
        rows.append(Row("`kill -9` of the primary: longest pause", [1000 * pause], Metric.MILLISECONDS))
    load.check()
    return rows


def changes(options: Options) -> Rows:
    """Use `quorate up`, which starts new members. No figure counts unless each increment has counted once."""
    with running_cluster() as cluster:
        yield from asyncio.run(_measure(Path(cluster.folder)))
