"""What changes of members cost clients: `python -m benchmarks.changes`, from the root of the checkout.

A cluster of `quorate up` has the default configuration, and one client keeps 64 increments in flight. For each change
it prints how long the command took, and the longest time without an answer. A call that fails ends the run.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Iterator
from contextlib import asynccontextmanager, contextmanager
from itertools import pairwise
from pathlib import Path
from typing import Final

import quorate
from benchmarks.measurement import MeasurementFailed
from quorate.config import Settings
from quorate.local.parent import environment_of_child
from quorate.redis.text import raw_replies
from quorate.redis.tools import redis_operation

CHANGES: Final = (
    "member replace {} 3",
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
        return took, max(after - before for before, after in pairwise([*self.moments[first:], time.monotonic()]))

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


@contextmanager
def running_cluster() -> Iterator[Path]:
    """The folder of a temporary cluster of `quorate up`."""
    with tempfile.TemporaryDirectory(prefix="quorate-benchmark-") as folder:
        directory = Path(folder) / "cluster"
        command = [*_QUORATE, "up", "--json", "--dir", str(directory), "--no-gateway", "--no-metrics"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment_of_child()) as up:
            try:
                if not any(json.loads(line)["event"] == "ready" for line in up.stdout or ()):
                    raise MeasurementFailed("the cluster did not come up")
                yield directory
            finally:
                up.terminate()
                up.communicate()


async def measure(directory: Path) -> None:
    """Print a line for each change."""
    timeout = Settings().view_change_timeout_ms / 1000
    async with quorate.connect(directory) as client, (load := Load(client)).running():
        await asyncio.sleep(3)
        for change in CHANGES:
            took, pause = await load.during(make_change(change, directory))
            print(f"{change.format('DIR'):<36}took {took:4.1f} s; longest pause {pause / timeout:.2f} of the time-out")
    load.check()
    print(f"each of {len(load.results):,} increments counted once")


def main() -> None:
    """Start a cluster, and measure."""
    argparse.ArgumentParser(prog="python -m benchmarks.changes", description=__doc__).parse_args()
    with running_cluster() as directory:
        asyncio.run(measure(directory))


if __name__ == "__main__":
    main()
