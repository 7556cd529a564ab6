"""The `results` file, which holds the per-batch checksums of `core.replay` (DISK-7).

It is memory-mapped, so a checksum costs no system call and survives a crash as soon as it is written, which is before
the batch is answered. Replies never wait for its sync: a power cut may lose the last second's checksums, and those
batches are then replayed unchecked.
"""

from __future__ import annotations

import asyncio
import mmap
import os
from array import array
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.core.replay import Replay, repair_ring, ring_bytes
from quorate.errors import ConfigurationError
from quorate.host import system
from quorate.persistence.conditions import Period
from quorate.runtime.crashes import raise_if_failed
from quorate.runtime.disk.environment import probable_cause

RESULTS_FILE: Final = "results"
SYNC_SECONDS: Final = 1.0
_REMEDY: Final = (
    "If only this replica says so, it fetches the state of the others. If all do, nothing is lost. If you have "
    "changed them, start them as they were, and stop all at once with SIGTERM, so that nothing is left to replay. "
    "Otherwise, or to accept the new results, run `quorate repair DIR`"
)


def highest_noted(place: Path) -> int:
    """Return the highest sequence number with a result checksum in *place*, or 0."""
    try:
        return Replay(memoryview((place / RESULTS_FILE).read_bytes())).until
    except OSError:
        return 0


class ResultsFile:
    """A replica's open `results` file.

    *periods* are the environments that executed its batches, and *stored* is the service's checksum of its writes.
    """

    def __init__(self, place: Path, window: int, periods: Sequence[Period], stored: array[int] | None = None) -> None:
        self._path = place / RESULTS_FILE
        self._periods = periods
        self._map = _open(self._path, ring_bytes(window))
        self._inode = self._path.stat().st_ino
        self.replay: Final = Replay(memoryview(self._map), self._explain, raise_if_failed, stored)

    async def keep_on_disk(self) -> None:
        """Periodically sync new checksums to disk and repair damaged ones, until cancelled."""
        synced = b""
        while True:
            await asyncio.sleep(SYNC_SECONDS)
            if self._map[:] != synced or not await asyncio.to_thread(os.path.exists, self._path):
                repair_ring(memoryview(self._map), synced)  # the map shows any damage to the file
                synced = self._map[:]
                await asyncio.to_thread(self.sync)

    def sync(self) -> None:
        """Sync the file. Errors are ignored, because the journal reports a failing disk."""
        with suppress(OSError), open(os.open(self._path, os.O_RDWR | os.O_CREAT, 0o600), "r+b", 0) as file:
            if os.fstat(file.fileno()).st_ino != self._inode:  # the mapped file was deleted, and this is a copy
                file.write(self._map[:])
            system.sync_data(file.fileno())  # `mmap.flush` would hold the GIL

    def _explain(self, sequence_number: int) -> str:
        return f"{probable_cause(self._periods, sequence_number)}. {_REMEDY}"


def _open(path: Path, size: int) -> mmap.mmap:
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            system.allocate(descriptor, 0, size)  # a full disk must refuse now, not when the map is written to
            os.ftruncate(descriptor, size)
            return mmap.mmap(descriptor, size)
        finally:
            os.close(descriptor)
    except OSError as error:
        raise ConfigurationError(
            f"{path} cannot be written: {error.strerror}; a replica writes to its folder"
        ) from error
