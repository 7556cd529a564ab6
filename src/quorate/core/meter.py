"""Measures service execution time per client. No result depends on it."""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import Final

Charge = tuple[bytes, int, int, int, int]
"""A usage record: client, message kind, session or nonce, operation count, and microseconds."""
REQUEST, READ, AWAIT = range(3)
WATCH_SLOWDOWN: Final = 6
"""The watches of throttled clients get 1 / WATCH_SLOWDOWN of the time. That is half of their share, so their
messages still get through."""
WATCH_CREDIT: Final = 10_000
"""Maximum idle time, in microseconds, that throttled watches may catch up on."""


class Meter:
    """Accounts service time to clients. Inactive until a runtime sets `clock`; that runtime must drain `charges`."""

    def __init__(self) -> None:
        self.clock: Callable[[], int] | None = None
        self.charges: list[Charge] = []
        self.throttled: Container[bytes] = ()
        """The clients that are heavy, or have a heavy connection."""
        self.is_contended = True
        """Whether a light client is active. Otherwise no watch waits."""
        self._watches_resume_at = 0

    def now(self) -> int:
        """Return the time in microseconds. Unlike `Core.now`, it advances during a turn."""
        return 0 if self.clock is None else self.clock()

    def charge(self, client: bytes, kind: int, number: int, operations: int, began: int) -> None:
        """Charge a client for the time spent on its message since *began*."""
        if self.clock is None:
            return
        work = self.clock() - began
        self.charges.append((client, kind, number, operations, work))
        if kind == AWAIT and self.is_contended and client in self.throttled:
            self._watches_resume_at = max(self._watches_resume_at, began - WATCH_CREDIT) + WATCH_SLOWDOWN * work

    def may_watch(self, client: bytes) -> bool:
        """Whether a watch of this client may run now. No message starts it, so the runtime cannot hold it back."""
        return not self.is_contended or client not in self.throttled or self.now() >= self._watches_resume_at
