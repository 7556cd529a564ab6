"""Large writes, large reads and new files, through the client of the file service."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks.files import floors
from benchmarks.files.cluster import WAIT_SECONDS, Cluster, running
from benchmarks.machine import written_bytes
from benchmarks.measurement import MeasurementFailed
from benchmarks.results import FileTransfers, Transfer
from quorate import connect
from quorate.client.aio import AsyncClient
from quorate.files.client import AsyncFiles
from quorate.files.protocol.operations import ROOT, Create, Read, Write

_PIECE_BYTES: Final = 1 << 20
_IN_FLIGHT: Final = 4
_CREATED: Final = 1024
"""So many files are made, which takes several checkpoints."""


def measure(directory: Path, pieces: int) -> FileTransfers:
    """Write a file of so many MiB and read it. Then make small files, one at a time."""
    least = floors.measure(directory)
    with running(directory) as cluster:
        return asyncio.run(_measure(cluster, pieces, least))


async def _measure(cluster: Cluster, pieces: int, least: floors.Floors) -> FileTransfers:
    async with connect(cluster.client, wait_seconds=WAIT_SECONDS) as client:
        files, data = AsyncFiles(client, timeout=WAIT_SECONDS), os.urandom(_PIECE_BYTES)
        inode = (await files.run(Create(ROOT, b"large"))).file.inode

        async def read(offset: int) -> None:
            if (await files.run(Read(inode, offset, _PIECE_BYTES))).data != data:
                raise MeasurementFailed("a read of the file service was wrong")

        before = _written(cluster)
        writing = await _transfer(cluster, pieces, lambda at: files.run(Write(inode, at, data)), least.write)
        written = (_written(cluster) - before) / (pieces * _PIECE_BYTES)
        reading = await _transfer(cluster, pieces, read, least.read)
        creating, empty = await _one_at_a_time(client, files)
        if view := (await client.inspect(0))["view"]:
            raise MeasurementFailed(f"the file service went on to view {view} under its load")
    return FileTransfers(write=writing, read=reading, disk_bytes_a_byte=written, create=creating, empty=empty)


async def _transfer(cluster: Cluster, pieces: int, move: Callable[[int], Awaitable[object]], floor: float) -> Transfer:
    size = pieces * _PIECE_BYTES
    offsets = iter(range(0, size, _PIECE_BYTES))

    async def work() -> None:
        for offset in offsets:
            await move(offset)

    began, used = time.perf_counter(), cluster.processor_seconds()
    await asyncio.gather(*(work() for _ in range(_IN_FLIGHT)))
    rate, cost = size / (time.perf_counter() - began), (cluster.processor_seconds() - used) / size
    return Transfer(bytes_a_second=rate, processor_seconds_a_byte=cost, floor=floor)


def _written(cluster: Cluster) -> float:
    """The bytes that a replica has sent to its disk, on average."""
    return sum(map(written_bytes, cluster.pids)) / len(cluster.pids)


async def _one_at_a_time(client: AsyncClient, files: AsyncFiles) -> tuple[float, float]:
    """The median seconds of a new file, and of an empty ordered operation, in turn."""
    creating, empty = [], []
    for number in range(_CREATED):
        began = time.perf_counter()
        await files.run(Create(ROOT, b"%d" % number))
        between = time.perf_counter()
        await client.invoke(b"")
        creating.append(between - began)
        empty.append(time.perf_counter() - between)
    return median(creating), median(empty)
