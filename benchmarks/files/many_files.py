"""A replica's own memory with many files: while they are written, while it fetches them, and during a backup."""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path
from subprocess import PIPE
from typing import Final

from benchmarks.files.cluster import WAIT_SECONDS, Cluster, counter_of, running
from benchmarks.measurement import MeasurementFailed
from benchmarks.processes import python_module
from benchmarks.results import FileMemory
from quorate import RequestFailed, connect
from quorate.client.aio import AsyncClient
from quorate.files.client import AsyncFiles
from quorate.files.protocol.operations import FOUND, ROOT, Create, MakeDirectory, Operation, Write
from quorate.files.protocol.results import Result

FILES: Final = 1_000_000
_FILE_BYTES: Final = 4096
_IN_A_FOLDER: Final = 1000
_IN_A_CALL: Final = 8
_IN_FLIGHT: Final = 8
_LOOK_SECONDS: Final = 0.1
_FETCH_SECONDS: Final = 4 * 3600


def measure(directory: Path, count: int, tell: Callable[[int], None]) -> FileMemory:
    """With so many files of 4 KiB. *tell* hears how many are written."""
    with running(directory) as cluster:
        return asyncio.run(_measure(cluster, count, tell))


async def _measure(cluster: Cluster, count: int, tell: Callable[[int], None]) -> FileMemory:
    async with connect(cluster.client, wait_seconds=WAIT_SECONDS) as client:
        writing = await _peak_during(cluster, _fill(AsyncFiles(client), count, tell))
        fetching = await _peak_during(cluster, _fetch(cluster, client))
        backup = await _peak_during(cluster, _back_up(cluster))
    return FileMemory(files=count, file_bytes=_FILE_BYTES, writing=writing, fetching=fetching, backup=backup)


async def _peak_during(cluster: Cluster, work: Awaitable[None]) -> int:
    """The most bytes of any replica. Pages of the store's file do not count, as the system takes them back at will."""
    task, peak = asyncio.ensure_future(work), 0
    while not task.done():
        cluster.processes.check()
        peak = max(peak, *(counter_of(pid, "status", "RssAnon") << 10 for pid in cluster.pids))
        await asyncio.wait([task], timeout=_LOOK_SECONDS)
    task.result()
    return peak


async def _fill(files: AsyncFiles, count: int, tell: Callable[[int], None]) -> None:
    firsts, data = iter(range(0, count, _IN_A_FOLDER)), os.urandom(_FILE_BYTES)

    async def work() -> None:
        for first in firsts:
            tell(first)
            folder = (await files.run(MakeDirectory(ROOT, b"%d" % first))).file.inode
            for start in range(0, _IN_A_FOLDER, _IN_A_CALL):
                steps: list[Operation[Result]] = []
                for number in range(start, start + _IN_A_CALL):
                    steps += Create(folder, b"%d" % number), Write(FOUND, 0, data)
                await files.run(steps[-1], after=steps[:-1])

    await asyncio.gather(*(work() for _ in range(_IN_FLIGHT)))


async def _fetch(cluster: Cluster, client: AsyncClient) -> None:
    """The last replica loses its disk."""
    last, wanted = len(cluster.pids) - 1, await _executed(client, 0)
    cluster.processes.kill(cluster.pids[last])
    shutil.rmtree(cluster.folders.replica(last) / "storage")
    cluster.pids[last] = cluster.start(last)
    for _ in range(_FETCH_SECONDS):
        if await _executed(client, last) >= wanted:
            return
        await asyncio.sleep(1)
    raise MeasurementFailed("a replica did not fetch the files")


async def _executed(client: AsyncClient, replica: int) -> int:
    try:
        return int(str((await client.inspect(replica, WAIT_SECONDS))["last_executed"]))
    except RequestFailed:
        return 0


async def _back_up(cluster: Cluster) -> None:
    command = python_module("quorate", "backup", str(cluster.client), str(cluster.processes.folder / "backup"))
    process = await asyncio.create_subprocess_exec(*command, stdout=PIPE, stderr=PIPE)
    _, problem = await process.communicate()
    if process.returncode:
        raise MeasurementFailed(f"the backup failed: {problem.decode()[-500:]}")
