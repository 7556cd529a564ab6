"""Detects a stuck link. TCP keepalive cannot, if a proxy or tunnel acknowledges data and does not forward it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from quorate.net.connection import Link

SILENT: Final = "silent, although the peer answers new connections"
CHECKS: Final = 5
"""Number of consecutive checks without incoming data after which a link counts as stuck. Unlike a deadline, a count is
not affected by pauses of this process."""
_PING_AT: Final = 2
_PROBES: Final = 2


class Watchdog:
    """Watches the successive links to one peer.

    *ping* asks for an answer on the link. *probe* tells whether the peer answers a new connection: if not, it is busy
    or down, and redialling would only discard what is queued for it.
    """

    def __init__(self, ping: Callable[[], object], probe: Callable[[], Awaitable[object]]) -> None:
        self._ping, self._probe = ping, probe
        self._limit = CHECKS
        self.reset()

    def reset(self) -> None:
        """Start to watch a new link."""
        self._activity, self._answered_bytes, self._silent = (0, 0), 0, 0

    async def is_stuck(self, link: Link) -> bool:
        """Check the link once. Call this at regular intervals."""
        counters = link.counters
        if (activity := (counters.bytes_in, link.progress)) != self._activity:
            self._activity, self._answered_bytes, self._silent = activity, counters.bytes_out, 0
            self._limit = max(CHECKS, self._limit - 1)
        elif counters.bytes_out > self._answered_bytes or link.unsent_bytes:
            self._silent += 1
            if self._silent >= self._limit:
                self._limit *= 2  # a proxy may have been forwarding a large frame slowly, which must succeed in the end
                return True
            if self._silent == _PING_AT:
                self._ping()
            elif self._silent >= self._limit - _PROBES and not await self._probe():
                self._silent = 0
        return False
