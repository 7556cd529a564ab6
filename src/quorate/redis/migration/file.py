"""Exports a migration source to an RDB file."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from typing import BinaryIO

from quorate.redis import rdb
from quorate.redis.migration.endpoint import ask
from quorate.redis.migration.reading import Reading
from quorate.redis.rdb.payload import VERSION, WITH_FIELD_DEADLINES


async def write_file(reading: Reading, file: BinaryIO, tell: Callable[[int, float], None]) -> None:
    """Write the source to *file* in RDB format. After each batch, *tell* gets its key count and the fraction done."""
    keyspace = b"" if isinstance(reading.origin, Path) else await ask(reading.origin, b"INFO", b"keyspace")
    writer = rdb.SnapshotWriter(
        file.write, WITH_FIELD_DEADLINES if re.search(rb"subexpiry=[1-9]", keyspace) else VERSION
    )
    async for batch in reading.batches():
        for item in batch.items:
            writer.add(item)
        tell(sum(isinstance(item, rdb.Key) for item in batch.items), batch.done)
    writer.end()
