"""Closed-loop client tasks (callers), for attacks and chaos tests."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Coroutine, Hashable, Iterable
from typing import Any, Final

_LOOK_SECONDS: Final = 0.02


def now() -> int:
    """The time on the machine's monotonic clock, in microseconds."""
    return time.monotonic_ns() // 1000


class Callers:
    """Runs a workload's client tasks (callers), and tracks each one's latest completed request."""

    def __init__(self) -> None:
        self.served: dict[Hashable, int] = {}
        """Start time of each caller's most recently answered request."""
        self.is_over = False
        """Whether the callers have to stop after their present request."""
        self._tasks: list[asyncio.Task[None]] = []

    def run(self, calling: Iterable[Coroutine[Any, Any, None]]) -> None:
        """Start the callers, also after a `stop`."""
        self.is_over = False
        self._tasks = [asyncio.create_task(one) for one in calling]

    async def all_served_since(self, moment: int, seconds: float, callers: Collection[Hashable]) -> bool:
        """Wait until each of *callers* completes a request made after *moment*. Return False on timeout or if a caller
        failed."""
        deadline = now() + int(seconds * 1_000_000)
        while not all(self.served.get(caller, -1) >= moment for caller in callers):
            if now() > deadline or any(task.done() for task in self._tasks):
                return False
            await asyncio.sleep(_LOOK_SECONDS)
        return True

    async def stop(self, seconds: float) -> None:
        """Stop the client tasks after their current request. Cancel those still waiting after *seconds*."""
        self.is_over = True
        if not self._tasks:
            return
        _, waiting = await asyncio.wait(self._tasks, timeout=seconds)
        for task in waiting:
            task.cancel()
        for result in await asyncio.gather(*self._tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result
        self._tasks = []

    def cancel(self) -> None:
        """End the callers at once."""
        for task in self._tasks:
            task.cancel()
