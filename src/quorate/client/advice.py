"""The limit on operations per message for a throttled client. Pure."""

from __future__ import annotations

from quorate.core.quorum import quorums_of
from quorate.messages.reads import ADVICE_LASTS, ReadReply


class Advice:
    """The operations-per-message limits that replicas ask a throttled client to keep. Times are in microseconds."""

    def __init__(self, replica_count: int) -> None:
        self._needed = quorums_of(replica_count).weak
        self._limits: dict[int, tuple[int, int]] = {}

    def receive(self, reply: ReadReply, now: int) -> None:
        """Record a replica's verified limit on operations per message."""
        self._limits[reply.replica] = max(1, reply.sequence_number), now + ADVICE_LASTS

    def limit(self, now: int) -> int | None:
        """Return the lowest limit that f + 1 replicas support, or None. Faulty ones alone cannot slow the client."""
        if len(self._limits) < self._needed:
            return None
        self._limits = {replica: given for replica, given in self._limits.items() if now < given[1]}
        return sorted(self._limits.values())[self._needed - 1][0] if len(self._limits) >= self._needed else None
