"""Exports a migration source to an RDB file."""

from __future__ import annotations

from collections.abc import Callable
from typing import BinaryIO

from quorate.redis import rdb
from quorate.redis.migration.reading import Reading


async def write_file(reading: Reading, file: BinaryIO, tell: Callable[[int, float], None]) -> None:
    """Write the source to *file* in RDB format. After each batch, *tell* gets its key count and the fraction done."""
    writer = rdb.SnapshotWriter(file.write)
    async for batch in reading.batches():
        for item in batch.items:
            writer.add(item)
        tell(sum(isinstance(item, rdb.Key) for item in batch.items), batch.done)
    writer.end()
