"""What changes of members cost clients: `python -m benchmarks.changes`, from the root of the checkout.

A cluster of `quorate up` has the default configuration, and one client keeps 64 increments in flight. For each change
it prints how long the command took, and the longest time without an answer. A call that fails ends the run.
"""

from __future__ import annotations

import argparse
import asyncio
import subprocess
import sys
import tempfile
import time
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
        self.goes_on = True
        self._client = client

    async def call(self) -> None:
        """One call after the other."""
        while self.goes_on:
            self.results.append(await self._client.invoke(_INCREMENT))
            self.moments.append(time.monotonic())

    async def rate(self, seconds: float) -> float:
        """Answers a second, from now on."""
        before = len(self.moments)
        await asyncio.sleep(seconds)
        return (len(self.moments) - before) / seconds

    async def during(self, command: list[str]) -> tuple[float, float]:
        """The seconds that a command takes, and the longest pause meanwhile or in the second after it."""
        first, began = max(0, len(self.moments) - 1), time.monotonic()
        process = await asyncio.create_subprocess_exec(*_QUORATE, *command, "--yes", stdout=subprocess.DEVNULL)
        if await process.wait():
            raise MeasurementFailed(f"quorate {' '.join(command)} has failed")
        took = time.monotonic() - began
        await asyncio.sleep(1)
        return took, max(after - before for before, after in pairwise([*self.moments[first:], time.monotonic()]))


async def measure(directory: Path, seconds: float) -> None:
    """Print a line for each change."""
    timeout = Settings().view_change_timeout_ms / 1000
    async with quorate.connect(directory) as client, asyncio.TaskGroup() as group:
        load = Load(client)
        for _ in range(IN_FLIGHT):
            group.create_task(load.call())
        await asyncio.sleep(1)
        before = await load.rate(seconds)
        print(f"{'before':<32}{before:8,.0f} a second")
        for change in CHANGES:
            took, pause = await load.during([word.format(directory) for word in change.split()])
            print(f"{change.format('DIR'):<36}took {took:4.1f} s; longest pause {pause / timeout:.2f} of the time-out")
        after = await load.rate(seconds)
        print(f"{'after':<32}{after:8,.0f} a second, {after / before:.2f} times")
        load.goes_on = False
    if sorted(int(raw_replies(result)) for result in load.results) != list(range(1, len(load.results) + 1)):
        raise MeasurementFailed("an increment was lost, or counted twice")
    print(f"each of {len(load.results):,} increments counted once")


def main() -> None:
    """Start a cluster, and measure."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.changes", description=__doc__)
    parser.add_argument("--seconds", type=float, default=10.0, help="how long throughput is measured, before and after")
    seconds = parser.parse_args().seconds
    with tempfile.TemporaryDirectory(prefix="quorate-benchmark-") as folder:
        directory = Path(folder) / "cluster"
        command = [*_QUORATE, "up", "--dir", str(directory), "--no-gateway", "--no-metrics"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment_of_child()) as up:
            try:
                if not any(line.startswith("Ctrl-C") for line in up.stdout or ()):
                    raise MeasurementFailed("the cluster did not come up")
                asyncio.run(measure(directory, seconds))
            finally:
                up.terminate()
                up.communicate()


if __name__ == "__main__":
    main()
