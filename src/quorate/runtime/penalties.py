"""Suspends connections whose calls are dropped repeatedly (STUCK-4). No I/O; times are microseconds.

A dropped call pauses everybody for far longer than the debt that `runtime.accounts` can hold.
"""

from __future__ import annotations

from typing import Final

from quorate.runtime.accounts import SLOWDOWN
from quorate.runtime.ports import Link

PAUSE_MIN: Final = 5_000_000
"""Minimum cost of a drop. Besides `call_cpu_ms` it takes a rollback, a vote and a checkpoint."""
PROBATION: Final = 10
"""A drop is a repeat if it follows the connection's previous one within this many times its cost."""
IDLE: Final = 2_000_000
"""Time without a call of another connection, after which suspended ones are served."""


class Penalties:
    """The open connections that have had a call dropped."""

    def __init__(self) -> None:
        self._dropped_at: Final[dict[Link, int]] = {}
        self._suspended_until: Final[dict[Link, int]] = {}
        self._contended_until = 0

    def note_drop(self, link: Link, limit: int, now: int) -> None:
        """Record a drop. After a repeat, the connection gets the share of the time that heavy clients get."""
        pause = max(limit, PAUSE_MIN)
        if link in self._dropped_at and now < self._dropped_at[link] + PROBATION * pause:
            self._suspended_until[link], self._contended_until = now + (SLOWDOWN - 1) * pause, now + IDLE
        self._dropped_at[link] = now

    def note_activity(self, link: Link | None, now: int) -> None:
        """Record that a request or READ was served."""
        if link is not None and now >= self._suspended_until.get(link, 0):
            self._contended_until = now + IDLE

    def is_suspended(self, link: Link, now: int) -> bool:
        """Whether the connection's requests and READs are ignored. Its client retransmits them."""
        return now < min(self._suspended_until.get(link, 0), self._contended_until)

    def clients(self, now: int) -> set[bytes]:
        """The keys that have a suspended connection."""
        return {link.peer.public_key for link, until in self._suspended_until.items() if now < until}

    def discard(self, link: Link) -> None:
        """Forget a closed connection."""
        self._dropped_at.pop(link, None)
        self._suspended_until.pop(link, None)
