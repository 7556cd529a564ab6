"""CLIENT PAUSE: operations wait at the gateway for a while before they go to the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from quorate.errors import PermissionDenied
from quorate.gateways.ports import Invoker


class Pause:
    """Whether the clients of this gateway are paused, and until when."""

    def __init__(self, clock: Callable[[], float], answer_seconds: float | None) -> None:
        self._clock = clock
        self._answer_seconds = answer_seconds
        self._ends_at = 0.0
        self._is_for_reads = False
        self._is_over = asyncio.Event()

    def begin(self, seconds: float, is_for_reads: bool) -> None:
        """Hold operations for so long, also those that only read if *is_for_reads*. If there is a pause already, the
        later end and the stricter rule count."""
        now = self._clock()
        self._is_for_reads = is_for_reads or (self._is_for_reads and self._ends_at > now)
        self._ends_at = max(self._ends_at, now + seconds)
        self._is_over.clear()

    def end(self) -> None:
        """Let everything go on."""
        self._ends_at = 0.0
        self._is_over.set()

    def holds(self, only_reads: bool) -> bool:
        """Whether an operation has to wait now."""
        return self._ends_at > 0.0 and (self._is_for_reads or not only_reads) and self._clock() < self._ends_at

    def submit(
        self, invoker: Invoker, operation: bytes, only_reads: bool, is_allowed: Callable[[], bool]
    ) -> asyncio.Future[bytes]:
        """Submit an operation when the pause is over, if the rules of its user still allow it then."""
        return asyncio.ensure_future(self._submit_later(invoker, operation, only_reads, is_allowed))

    async def _submit_later(
        self, invoker: Invoker, operation: bytes, only_reads: bool, is_allowed: Callable[[], bool]
    ) -> bytes:
        while self.holds(only_reads):
            try:
                async with asyncio.timeout(self._ends_at - self._clock()):
                    await self._is_over.wait()
            except TimeoutError:
                continue
        if not is_allowed():
            raise PermissionDenied("the rules of the user have changed during the pause")
        return await invoker.submit(operation, self._answer_seconds, only_reads=only_reads)
