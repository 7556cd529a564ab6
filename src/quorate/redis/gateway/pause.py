"""CLIENT PAUSE: operations wait at the gateway for a while before they go to the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from quorate.errors import PermissionDenied
from quorate.gateways.ports import Invoker


class Pause:
    """Whether the clients of this gateway are paused, and until when."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._ends_at = 0.0
        self._is_for_reads = False
        self._is_over = asyncio.Event()

    def begin(self, seconds: float, is_for_reads: bool) -> None:
        """Pause writes for *seconds*, and reads too if *is_for_reads*.

        Overlapping pauses take the later end and the stricter mode.
        """
        now = self._clock()
        self._is_for_reads = is_for_reads or (self._is_for_reads and self._ends_at > now)
        self._ends_at = max(self._ends_at, now + seconds)
        self._is_over.clear()

    def end(self) -> None:
        """End the pause, and release the held operations."""
        self._ends_at = 0.0
        self._is_over.set()

    def holds(self, only_reads: bool) -> bool:
        """Whether an operation has to wait now."""
        return self._ends_at > 0.0 and (self._is_for_reads or not only_reads) and self._clock() < self._ends_at

    def submit(
        self,
        invoker: Invoker,
        operation: bytes,
        timeout: float | None,
        only_reads: bool,
        is_allowed: Callable[[], bool],
    ) -> asyncio.Future[bytes]:
        """Submit an operation now, or after the pause if the user's ACL still allows it."""
        if not self.holds(only_reads):
            return invoker.submit(operation, timeout, only_reads=only_reads)

        async def submit_later() -> bytes:
            await self._wait(only_reads)
            if not is_allowed():
                raise PermissionDenied("the rules of the user have changed during the pause")
            return await invoker.submit(operation, timeout, only_reads=only_reads)

        return asyncio.ensure_future(submit_later())

    async def _wait(self, only_reads: bool) -> None:
        while self.holds(only_reads):
            try:
                async with asyncio.timeout(self._ends_at - self._clock()):
                    await self._is_over.wait()
            except TimeoutError:
                continue
