"""Compares all replies to a sample of requests, to find replicas that contradict the quorum (PROOF-6). Pure.

A client otherwise drops the replies that come after a quorum's, so it would never notice a slow faulty replica.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from quorate.client.votes import Votes
from quorate.core.quorum import quorums_of
from quorate.messages.protocol import Outcome, Reply

INTERVAL: Final = 250_000
"""Microseconds between audited requests."""


class Audit:
    """Collects all replies to one sampled request at a time, and counts those that contradict the quorum."""

    def __init__(self, replica_count: int, now: int) -> None:
        self.counts: Final[Counter[int]] = Counter()
        """Number of outvoted replies per replica."""
        self._quorums = quorums_of(replica_count)
        self.begin(0, 0, now)

    def begin(self, session: int, timestamp: int, now: int) -> None:
        """Start auditing this request, replacing the previous one."""
        self.request = session, timestamp
        self.next_at = now + INTERVAL
        self._votes = Votes(self._quorums, has_read_only_path=True)  # require a full quorum
        self._outvoted: set[int] = set()

    def awaits(self, reply: Reply) -> bool:
        """Whether an unverified reply is needed for the audit. Only EXECUTED replies are compared, because correct
        replicas may differ in other outcomes, for example if the session has closed meanwhile.
        """
        return (reply.session, reply.timestamp) == self.request and reply.outcome == Outcome.EXECUTED

    def receive(self, reply: Reply) -> set[int]:
        """Record a verified reply. Return the replicas that are newly found to contradict the quorum."""
        self._votes.take(reply)
        newly = self._votes.outvoted() - self._outvoted
        self._outvoted |= newly
        self.counts.update(newly)
        return newly
