"""Connects the core with the history on disk."""

from __future__ import annotations

import asyncio
import logging

from quorate.messages.history import Interval
from quorate.persistence.history import HistoryLog
from quorate.runtime.disk.disk_writer import DiskWriter
from quorate.runtime.telemetry import Telemetry


class HistoryWriter:
    """Writes intervals in the disk writer's thread. It satisfies `messages.history.History`."""

    def __init__(self, log: HistoryLog, limit: int, keeper: DiskWriter, telemetry: Telemetry) -> None:
        self._log, self._limit, self._keeper, self._telemetry = log, limit, keeper, telemetry
        self.read = log.read

    def keep(self, interval: Interval, batches: list[bytes]) -> None:
        """Queue an interval. A failed write leaves a gap at this replica, and never stops it."""
        loop, warn = asyncio.get_running_loop(), self._telemetry.say_now_and_then

        def write() -> None:
            try:
                self._log.append(interval, batches, self._limit)
            except OSError as error:
                fields = {"why": str(error)}
                loop.call_soon_threadsafe(lambda: warn(logging.WARNING, "history-not-kept", (), fields))

        self._keeper.before_checkpoint(write)
