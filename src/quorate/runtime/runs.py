"""The file `running` in a replica's folder, from which a replica learns that it keeps crashing.

An orderly end removes it. It holds one record for each of the last processes: when it started, and its last known limit
and size. The file is only for diagnosis, so it is never synced, and errors are ignored.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path
from struct import Struct
from threading import Event, Thread
from typing import Final, NamedTuple

from quorate.errors import ConfigurationError
from quorate.host.memory import memory_usage
from quorate.messages.report import Crashes

FILE: Final = "running"
RECENT_SECONDS: Final = 15 * 60
_RUNS_MAX: Final = 100
_RECORD: Final = Struct("<QQQ")
_SAMPLE_SECONDS: Final = 0.5
_FULL_SHARE: Final = 0.75


class _Run(NamedTuple):
    started_at: int
    limit: int
    size: int


def _read(folder: Path) -> list[_Run]:
    try:
        data = (folder / FILE).read_bytes()
    except OSError:
        return []
    return [] if len(data) % _RECORD.size else list(map(_Run._make, _RECORD.iter_unpack(data)))


@contextmanager
def record_run(folder: Path, *, follows_last: bool) -> Iterator[None]:
    """Keep this process's record up to date. The caller holds the folder's lock. Unless it *follows_last*, the last
    process did not crash, although it has left its record."""
    earlier, started_at, ended = _read(folder)[1 - _RUNS_MAX : None if follows_last else -1], int(time.time()), Event()

    def keep(descriptor: int) -> None:
        with suppress(OSError), open(descriptor, "wb", buffering=0) as file:
            written = None
            while not ended.wait(_SAMPLE_SECONDS):
                limit, size = memory_usage()
                if size >> 20 != written:
                    os.pwrite(file.fileno(), _RECORD.pack(started_at, limit, size), len(earlier) * _RECORD.size)
                    written = size >> 20

    with suppress(OSError):
        (folder / FILE).touch(0o600)
        (folder / FILE).write_bytes(b"".join(_RECORD.pack(*run) for run in (*earlier, (started_at, *memory_usage()))))
        Thread(target=keep, args=(os.open(folder / FILE, os.O_WRONLY),), name="running", daemon=True).start()
    try:
        yield
    except ConfigurationError:
        _remove(folder)
        raise
    finally:
        ended.set()
    _remove(folder)


def _remove(folder: Path) -> None:
    with suppress(OSError):
        (folder / FILE).unlink()


def read_crashes(folder: Path) -> list[tuple[int, int]]:
    """For each start after a crash, return its time and the last size of the crashed process."""
    return [(run.started_at, crashed.size) for crashed, run in pairwise(_read(folder))]


def recent(crashes: list[tuple[int, int]]) -> Crashes:
    """Summarise the recent ones of `read_crashes`."""
    sizes = [size for at, size in crashes if abs(time.time() - at) < RECENT_SECONDS]
    return Crashes(len(sizes), min(sizes[-1], sys.maxsize) if sizes else 0)  # the file may be damaged


def was_out_of_memory(folder: Path) -> bool:
    """Whether the last process was close to its limit. Call it before `record_run`."""
    return any(run.size > _FULL_SHARE * run.limit for run in _read(folder)[-1:])
