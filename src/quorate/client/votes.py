"""Counts the replies to one request, and decides when a result can be trusted. No I/O."""

from __future__ import annotations

from typing import NamedTuple

from quorate.core.quorum import Quorums
from quorate.messages.digests import WHOLE_BYTES_MAX, encoded_bytes, reply_digest
from quorate.messages.protocol import REPLICAS_MAX, Reply

Results = tuple[bytes | None, ...]


class Ballot(NamedTuple):
    """The part of a reply in which correct replicas agree."""

    outcome: int
    results: Results


class Vote(NamedTuple):
    """A replica's latest reply."""

    said: Ballot | bytes
    """The value that is compared between replicas: the outcome and results, or their digest if they are large."""
    ballot: Ballot | None
    """The outcome and full results, or None if the replica sent only a digest."""
    view: int
    is_tentative: bool


class Votes:
    """The answers to one request: the latest of each replica (B13)."""

    def __init__(self, quorums: Quorums, has_read_only_path: bool = False) -> None:
        self._quorums = quorums
        self._has_read_only_path = has_read_only_path
        self._votes: dict[int, Vote] = {}
        self._earlier: list[Vote] = []
        """Replies from earlier configurations, kept only for their large results. They do not count towards a
        quorum.
        """

    def keep_results_of(self, earlier: Votes) -> None:
        """DIG-3: keep the large results that came in an earlier configuration. The replicas that hold them may have
        left, and the new members know only their digest."""
        votes = (*earlier._earlier, *earlier._votes.values())
        distinct = {vote.said: vote for vote in votes if isinstance(vote.said, bytes) and vote.ballot}
        self._earlier = list(distinct.values())[:REPLICAS_MAX]

    def take(self, reply: Reply) -> None:
        """Count an authentic reply. A digest and the results that it belongs to count as the same (DIG-3)."""
        said: Ballot | bytes
        if isinstance(reply.results, bytes):
            said, ballot = reply.results, None
            before = self._votes.get(reply.replica)
            if before is not None and before.said == said:
                ballot = before.ballot
        else:
            said = ballot = Ballot(reply.outcome, reply.results)
            if encoded_bytes(reply.results) > WHOLE_BYTES_MAX:  # SESS-4: a repeated reply may be their digest
                said = reply_digest(reply.outcome, reply.results)
        self._votes[reply.replica] = Vote(said, ballot, reply.view, reply.is_tentative)

    def __len__(self) -> int:
        return len(self._votes)

    def are_alike(self) -> bool:
        """Whether all answers are the same."""
        return len({vote.said for vote in self._votes.values()}) <= 1

    def outvoted(self) -> set[int]:
        """Return the replicas whose replies contradict the agreed result. A tentative reply may be rolled back, so it
        counts only if a correct replica has prepared the agreed one in the same view."""
        if (agreed := self.agreed()) is None:
            return set()
        views = [vote.view for vote in self._votes.values() if vote.said == agreed and vote.is_tentative]
        return {
            replica
            for replica, vote in self._votes.items()
            if vote.said != agreed and (not vote.is_tentative or views.count(vote.view) >= self._quorums.weak)
        }

    def has_heard(self, replica: int) -> bool:
        """Whether this replica has answered."""
        return replica in self._votes

    def has_whole(self, replica: int) -> bool:
        """Whether this replica has sent the full results, and not just their digest."""
        return replica in self._votes and self._votes[replica].ballot is not None

    def replies_needed(self) -> int:
        """Return the number of matching committed replies needed: f + 1 (OSDI'99 4.1).

        With unordered reads it is a quorum, so that a write and a later read share a correct replica (RO-5).
        """
        return self._quorums.quorum if self._has_read_only_path else self._quorums.weak

    def tentative_replies_needed(self) -> int:
        """Return the number of matching replies needed if some are tentative.

        It is a quorum, so that f + 1 correct replicas have prepared the request (OSDI'99 5.1).
        """
        return self._quorums.quorum

    def certified(self) -> Ballot | None:
        """Return the agreed outcome and results, or None until enough replicas agree and one sends them (DIG-3)."""
        said = self.agreed()
        if not isinstance(said, bytes):
            return said
        votes = (*self._votes.values(), *self._earlier)
        return next((vote.ballot for vote in votes if vote.said == said and vote.ballot), None)

    def agreed(self) -> Ballot | bytes | None:
        """Return the ballot or digest that enough replicas agree on, or None. Tentative replies must be from the same
        view (TENT-4)."""
        if len(self._votes) < self.replies_needed():
            return None
        votes = self._votes.values()
        for vote in votes:
            committed = prepared = 0
            for other in votes:
                if other.said == vote.said:
                    committed += not other.is_tentative
                    prepared += other.is_tentative and other.view == vote.view
            if committed >= self.replies_needed() or committed + prepared >= self.tentative_replies_needed():
                return vote.said
        return None
