"""A replica's own memory with many files: while they are written, while it fetches them, and during a backup."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from subprocess import PIPE
from threading import Event
from typing import Final

from benchmarks.machine import megabytes
from benchmarks.measurement import MeasurementFailed, Metric
from benchmarks.processes import python_module
from benchmarks.rounds import Options, Row, Rows
from benchmarks.systems.quorate import Cluster, cluster_of
from quorate import connect
from quorate.files.client import AsyncFiles
from quorate.files.protocol.operations import FOUND, ROOT, Create, MakeDirectory, Operation, Write
from quorate.files.protocol.results import Result

_FILE_BYTES: Final = 4096
_IN_A_FOLDER: Final = 1000
_IN_A_CALL: Final = 8
_IN_FLIGHT: Final = 8
_LOOK_SECONDS: Final = 0.1


def many_files(options: Options) -> Rows:
    """As many files of 4 KiB as a large state has keys."""
    with cluster_of("files") as cluster:
        phases = {
            "writing them": lambda: asyncio.run(_fill(cluster, options.keys)),
            "a state transfer": lambda: cluster.restart(3, loses_disk=True),
            "a backup": lambda: asyncio.run(_back_up(cluster)),
        }
        for name, work in phases.items():
            yield Row(
                f"{options.keys:,} files: peak memory for {name}", [_peak_during(cluster, work)], Metric.MEGABYTES
            )


def _peak_during(cluster: Cluster, work: Callable[[], None]) -> float:
    """The most megabytes of any replica. Pages of the store's file do not count, as the system can reclaim them."""
    ended = Event()

    def watch() -> float:
        peak = 0.0
        while not ended.wait(_LOOK_SECONDS):
            with suppress(OSError, IndexError):  # a replica is being restarted
                peak = max(peak, *(megabytes(pid, "RssAnon") for pid in list(cluster.pids.values())))
        return peak

    with ThreadPoolExecutor(1) as pool:
        watching = pool.submit(watch)
        try:
            work()
        finally:
            ended.set()
    return watching.result()


async def _fill(cluster: Cluster, count: int) -> None:
    firsts, data = iter(range(0, count, _IN_A_FOLDER)), os.urandom(_FILE_BYTES)

    async def work(files: AsyncFiles) -> None:
        for first in firsts:
            folder = (await files.run(MakeDirectory(ROOT, b"%d" % first))).file.inode
            for start in range(0, _IN_A_FOLDER, _IN_A_CALL):
                steps: list[Operation[Result]] = []
                for number in range(start, start + _IN_A_CALL):
                    steps += Create(folder, b"%d" % number), Write(FOUND, 0, data)
                await files.run(steps[-1], after=steps[:-1])

    async with connect(cluster.client) as client:
        await asyncio.gather(*map(work, [AsyncFiles(client)] * _IN_FLIGHT))


async def _back_up(cluster: Cluster) -> None:
    command = python_module("quorate", "backup", str(cluster.client), str(cluster.processes.folder / "backup"))
    process = await asyncio.create_subprocess_exec(*command, stdout=PIPE, stderr=PIPE)
    _, problem = await process.communicate()
    if process.returncode:
        raise MeasurementFailed(f"the backup failed: {problem.decode()[-500:]}")
