"""The single event loop timer of a replica or client."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

MICROSECONDS: Final = 1_000_000
"""Microseconds per second."""
_TICK_SECONDS: Final = 0.001
"""Resolution of the event loop's timers. It is added to each delay, as firing early would mean waking twice."""


def microseconds_now() -> int:
    """Return the monotonic clock in microseconds."""
    return time.monotonic_ns() // 1000


class Alarm:
    """A timer that calls *ring*. It is rescheduled only for an earlier deadline, as firing early is harmless."""

    def __init__(self, ring: Callable[[], None], now: Callable[[], int] = microseconds_now) -> None:
        self._ring = ring
        self._now = now
        self._deadline: int | None = None
        self._handle: asyncio.TimerHandle | None = None

    @property
    def deadline(self) -> int | None:
        """The scheduled deadline, or None."""
        return self._deadline

    def set(self, deadline: int | None) -> None:
        """Fire no later than *deadline*, in microseconds of `now`. None changes nothing."""
        if deadline is None or (self._deadline is not None and self._deadline <= deadline):
            return
        self.stop()
        delay = max(0, deadline - self._now()) / MICROSECONDS
        self._deadline = deadline
        self._handle = asyncio.get_running_loop().call_later(delay + _TICK_SECONDS, self._expire)

    def stop(self) -> None:
        """Cancel the timer."""
        if self._handle is not None:
            self._handle.cancel()
        self._handle = self._deadline = None

    def _expire(self) -> None:
        self._handle = self._deadline = None
        self._ring()
