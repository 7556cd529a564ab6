"""Measures the disk of a replica's storage: its free space, and how long a small write takes to reach it.

It writes to an anonymous file from its own thread, so it detects a hung disk even in an idle cluster.
"""

from __future__ import annotations

import os
import time
from collections import deque
from contextlib import suppress
from pathlib import Path
from statistics import median_low
from threading import Event, Thread
from typing import Final

from msgspec.structs import replace

from quorate.host import system
from quorate.messages.report import Disk

PROBE_SECONDS: Final = 5.0
HANGS_SECONDS: Final = 5.0
"""Duration of a write after which the disk is considered hung."""
_KEPT: Final = 12
_BLOCK: Final = bytes(4096)


class DiskProbe:
    """Probes the disk of one folder, from `start` until `stop`."""

    def __init__(self, place: Path) -> None:
        self._place = place
        self._known = Disk()
        self._began: float | None = None
        self._took: deque[float] = deque(maxlen=_KEPT)
        self._descriptor: int | None = None
        self._end = Event()

    @property
    def disk(self) -> Disk:
        """The latest measurement. Thread-safe and non-blocking."""
        began = self._began
        return replace(self._known, waiting_seconds=0.0 if began is None else time.monotonic() - began)

    def start(self) -> None:
        """Probe now, and every few seconds."""
        Thread(target=self._run, name="disk-probe", daemon=True).start()

    def stop(self) -> None:
        """Stop probing, without joining the thread: the disk may hang."""
        self._end.set()

    def _run(self) -> None:
        while not self._end.is_set():
            self._began = time.monotonic()
            with suppress(OSError):  # the journal reports a disk that refuses
                self._measure_space()
                self._measure_sync()
            self._began = None
            self._end.wait(PROBE_SECONDS)
        if self._descriptor is not None:
            os.close(self._descriptor)

    def _measure_space(self) -> None:
        space = os.statvfs(self._place)
        free, size = space.f_bavail * space.f_frsize, space.f_blocks * space.f_frsize
        self._known = replace(self._known, free_bytes=free, size_bytes=size)

    def _measure_sync(self) -> None:
        if self._descriptor is None:
            self._descriptor = system.anonymous_file(self._place)
        began = time.monotonic()
        os.pwrite(self._descriptor, _BLOCK, 0)
        system.sync_data(self._descriptor)
        self._took.append(time.monotonic() - began)
        self._known = replace(self._known, sync_seconds=median_low(self._took))
