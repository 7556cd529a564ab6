"""Per-key client limits, and the history of past sessions (SESS-2, SESS-3).

All limits are multiples of `sessions_per_client`. Older versions reject a file or a reconfiguration with an unknown
setting, and existing files state the default of this one.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from typing import Final

from msgspec import Struct

from quorate.config import Settings

CONNECTIONS_FACTOR: Final = 16
CONNECTIONS_MIN: Final = 64
CONNECTIONS_MAX: Final = 8192
SESSIONS_PER_CONNECTION: Final = 2
IDLE_MAX: Final = 3_600_000_000
"""Microseconds of agreed time after which an unused session is closed."""
FIRST_OPENING: Final = 1 << 63
"""Offset for the keys of session-opening requests. Larger than any session id."""


def place_of(session: int, timestamp: int) -> int:
    """Return the key that distinguishes a client's concurrent requests: the session id, or `FIRST_OPENING + timestamp`
    for a request that opens a session (SESS-5)."""
    return session or FIRST_OPENING + timestamp


def connections_max(sessions_per_client: int) -> int:
    """How many connections a replica accepts from one key."""
    return max(CONNECTIONS_MIN, sessions_max(sessions_per_client) // SESSIONS_PER_CONNECTION)


def sessions_max(sessions_per_client: int) -> int:
    """Return the maximum number of open sessions per client key, from state format 4 on."""
    return SESSIONS_PER_CONNECTION * min(CONNECTIONS_FACTOR * sessions_per_client, CONNECTIONS_MAX)


def waiting_max(settings: Settings) -> int:
    """Return the maximum number of pending requests, and of pending reads, per client key: one per session, if that
    leaves room for other clients."""
    share = min(sessions_max(settings.sessions_per_client), settings.waiting_requests_max // 4)
    return max(share, 2 * settings.sessions_per_client)


class Timestamps(Struct, array_like=True):
    """A bounded set of (timestamp, session) pairs. The lowest are evicted first, so that a few timestamps from a fast
    clock do not raise `floor`."""

    floor: int
    """Upper bound on evicted timestamps."""
    entries: list[tuple[int, int]]
    """Timestamp and session, sorted."""

    def add(self, timestamp: int, session: int, limit: int) -> None:
        """Remember a timestamp, and forget those beyond *limit*."""
        insort(self.entries, (timestamp, session))
        self.trim(limit)

    def trim(self, limit: int) -> None:
        """Forget all but the largest *limit* timestamps."""
        while len(self.entries) > limit:
            self.floor = max(self.floor, self.entries.pop(0)[0])

    def session_at(self, timestamp: int) -> int | None:
        """The session that was added with this timestamp, unless it is forgotten."""
        index = bisect_left(self.entries, (timestamp, 0))
        return next((session for found, session in self.entries[index : index + 1] if found == timestamp), None)

    def may_have_reached(self, timestamp: int, session: int) -> bool:
        """Whether the session may have been added with this timestamp or a larger one."""
        index = bisect_left(self.entries, (timestamp, 0))
        return timestamp <= self.floor or any(found == session for _, found in self.entries[index:])


class SessionHistory(Struct, array_like=True):
    """The record of a client's sessions from `first` to `last`. Earlier ones may have been closed without a record."""

    first: int
    last: int
    opened: Timestamps
    """The executed requests of session 0, each with the session that it opened, or 0."""
    closed: Timestamps
    """The last executed request of each closed session."""

    def was_never_executed(self, session: int, timestamp: int) -> bool:
        """SESS-3: whether a session that is not open has provably never executed this timestamp."""
        return self.first <= session <= self.last and not self.closed.may_have_reached(timestamp, session)
