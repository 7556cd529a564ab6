"""How long a client waits for a large answer that it has asked of one replica: a part of a backup, or of a file.

LINK-11 The wait goes on while that replica's link brings bytes, as another question would only add a copy. A liar can
        feign that. So it ends after 16 times as long as the (f + 1)-th slowest replica's answers have taken lately.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from quorate.core.estimates import UNEVEN
from quorate.core.quorum import quorums_of

SECONDS_MAX: Final = 40.0
"""Maximum extended wait. Four answers of 16 MiB take 27 seconds on a 20 Mbit/s link."""


class LargeAnswers:
    """Adaptive timeouts for large answers from one replica. `received(replica)` gives the bytes received from it."""

    def __init__(self, replica_count: int, received: Callable[[int], int]) -> None:
        self._faults = quorums_of(replica_count).faults
        self._received = received
        self._took: dict[int, float] = {}
        """Each replica's longest recent transfer time, in seconds. It decays by up to half with each faster
        transfer.
        """

    @asynccontextmanager
    async def timeout(self, replica: int, seconds: float) -> AsyncIterator[None]:
        """Like `asyncio.timeout`, but restarted while the answer seems to be arriving."""
        timer: asyncio.TimerHandle

        def look(before: int) -> None:
            nonlocal timer
            received, took = self._received(replica), loop.time() - began
            if received > before:
                self._took[replica] = max(took, self._took.get(replica, 0))
            if received > before and took < self._longest():
                timer = loop.call_later(seconds, look, received)
            else:
                limit.reschedule(loop.time())

        loop = asyncio.get_running_loop()
        began = loop.time()
        async with asyncio.timeout(None) as limit:
            timer = loop.call_later(seconds, look, self._received(replica))
            try:
                yield
            finally:
                timer.cancel()
        self._took[replica] = max(loop.time() - began, self._took.get(replica, 0) / 2)

    def _longest(self) -> float:
        slowest = sorted(self._took.values(), reverse=True)
        return min(UNEVEN * slowest[self._faults], SECONDS_MAX) if len(slowest) > self._faults else 0
