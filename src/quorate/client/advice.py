"""The limit on operations per message for a throttled client. Pure."""

from __future__ import annotations

from quorate.core.quorum import quorums_of
from quorate.messages.reads import ADVICE_LASTS, ReadReply


class Advice:
    """Each replica's latest advised message limit. Times are monotonic microseconds."""

    def __init__(self, replica_count: int) -> None:
        self._needed = quorums_of(replica_count).weak
        self._limits: dict[int, tuple[int, int]] = {}

    def receive(self, reply: ReadReply, now: int) -> None:
        """Record a replica's verified limit on operations per message."""
        self._limits[reply.replica] = max(1, reply.sequence_number), now + ADVICE_LASTS

    def limit(self, now: int) -> int | None:
        """The lowest limit that f + 1 replicas ask for, so faulty ones cannot slow the client. None: there is none."""
        if len(self._limits) < self._needed:
            return None
        self._limits = {replica: given for replica, given in self._limits.items() if now < given[1]}
        return sorted(self._limits.values())[self._needed - 1][0] if len(self._limits) >= self._needed else None
