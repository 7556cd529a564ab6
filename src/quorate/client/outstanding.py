"""A request that was sent, and the answers to it. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto
from typing import Final

from quorate.client.pacing import FixedPacing
from quorate.client.votes import Votes
from quorate.core.quorum import Quorums, designated_of
from quorate.messages.protocol import Reply, Request

FRUITLESS_ROUNDS_MAX: Final = 12
"""Number of retransmission rounds with only digest replies after which the results count as lost. It is twice the
number needed for every replica to have a turn at sending them (DIG-5).
"""


class Step(Enum):
    """The kind of a request."""

    OPENING = auto()
    REQUEST = auto()
    ACCESS = auto()
    """A request of session 0 that reads or changes the access table."""


class Outstanding:
    """A request in flight, with its retransmission state and replies."""

    __slots__ = (
        *("began", "deadline", "designated", "frame", "interval", "is_signed", "request", "step", "votes", "whole_due"),
        *("digest_senders", "fruitless_rounds", "has_lost_primary", "progress", "sent_to_all", "was_asked_whole"),
    )

    def __init__(
        self,
        step: Step,
        request: Request,
        frame: bytes,
        is_signed: bool,
        quorums: Quorums,
        has_read_only_path: bool,
        now: int,
        interval: int,
    ) -> None:
        self.step = step
        self.request = request
        self.frame = frame
        self.is_signed = is_signed
        """Whether a signature was forced, as for a retransmission, regardless of the authentication setting."""
        self.votes = Votes(quorums, has_read_only_path)
        self.began = now
        self.deadline = now + interval
        """When to send the request to all replicas if there is no answer."""
        self.interval = interval
        self.designated = designated_of(request.client, request.session, request.timestamp, quorums.replica_count)
        """The designated replier, which sends large results in full (DIG-1)."""
        self.whole_due: int | None = None
        """Deadline for the full results, set once enough replicas agree on their digest."""
        self.was_asked_whole = False
        """Whether all replicas were asked for the results (DIG-4)."""
        self.has_lost_primary = False
        """Whether the copy sent to the primary may be lost, and has not been resent."""
        self.sent_to_all: int | None = None
        """Time of the last broadcast of this large or retransmitted request."""
        self.progress: Sequence[int] = ()
        """Each link's progress counter at the last check (LINK-8). Empty if progress is not tracked."""
        self.digest_senders: set[int] = set()
        """The replicas that have sent a digest since the last retransmission."""
        self.fruitless_rounds = 0

    def take(self, reply: Reply) -> None:
        """Count an authentic reply."""
        self.votes.take(reply)
        if isinstance(reply.results, bytes):
            self.digest_senders.add(reply.replica)

    def end_round(self, quorum: int) -> bool:
        """DIG-6: end a retransmission round, and return whether the results are considered lost.

        They are lost after `FRUITLESS_ROUNDS_MAX` rounds in which a quorum sent only their digest. Rounds with fewer
        replies do not count, as the network may be down.
        """
        if len(self.digest_senders) >= quorum and self.votes.agreed() is not None:
            self.fruitless_rounds += 1
        self.digest_senders.clear()
        return self.fruitless_rounds >= FRUITLESS_ROUNDS_MAX

    def lacks_results(self, now: int) -> bool:
        """Whether the results' digest is agreed, but the full results have not been requested from all replicas yet. If
        so, also set the designated replier's deadline, at twice the time that the digests took.
        """
        if not self._awaits_results():
            return False
        if self.whole_due is None:
            self.whole_due = 2 * now - self.began
        return True

    def _awaits_results(self) -> bool:
        """Whether only the designated replier's results are missing. A liar can undo that by changing its reply."""
        return not self.was_asked_whole and self.votes.agreed() is not None

    def is_on_its_way(self, pacing: FixedPacing, now: int, sender: int | None = None) -> bool:
        """LINK-8: whether the request or its results are still in transit, on the link to *sender* or on any link.

        Retransmitting would then only add copies. A frame that has just ended counts too, as its answer needs time.
        """
        patience = pacing.results_time(now, of_any_size=self.sent_to_all is not None)
        is_over = self.has_lost_primary or now >= (self.sent_to_all or self.began) + patience
        if is_over or not self.progress:
            return False
        before, self.progress = self.progress, pacing.progress()
        links = enumerate(zip(self.progress, before, strict=False))
        return any(done != was for one, (done, was) in links if sender in (None, one))

    def next_deadline(self) -> int:
        """Return the next deadline for retransmitting or requesting the full results."""
        if self.whole_due is None or not self._awaits_results():
            return self.deadline
        return min(self.deadline, self.whole_due)
