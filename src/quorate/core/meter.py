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
"""Maximum unused time, in microseconds, that the watches of throttled clients can save up for a burst."""
LONG_WORK: Final = 50_000
"""Duration in microseconds from which a call, read or watch counts as long. No other client is served meanwhile, so
the others would seem idle afterwards."""


class Meter:
    """Accounts service time to clients. Inactive until a runtime sets `clock`; that runtime must drain `charges`."""

    def __init__(self) -> None:
        self.clock: Callable[[], int] | None = None
        self.charges: list[Charge] = []
        self.interval_work = 0
        """Microseconds in requests and ticks since the last checkpoint, which a restart would repeat (CP-6)."""
        self.throttled: Container[bytes] = ()
        """The clients that use more than their share of service time, in total or on one connection."""
        self.is_contended = True
        """Whether an unthrottled client is active. If none is, watches are not slowed down."""
        self._watches_resume_at = 0
        self._slow_watchers: dict[bytes, int] = {}
        """When each key with a slow watch may have the next one evaluated."""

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
        if kind == AWAIT and work >= LONG_WORK:  # its account would decay before the wait has ended
            self._slow_watchers = {key: until for key, until in self._slow_watchers.items() if until > began}
            self._slow_watchers[client] = began + WATCH_SLOWDOWN * work

    def may_watch(self, client: bytes) -> bool:
        """Whether a watch of this client may be re-evaluated now. Watches are throttled here because no message
        triggers them, so the runtime cannot delay them."""
        if client in self._slow_watchers and self.now() < self._slow_watchers[client]:
            return False
        return not self.is_contended or client not in self.throttled or self.now() >= self._watches_resume_at
