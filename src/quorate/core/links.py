"""What a replica knows of its links to the others. Data; the rules are in `pings`."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.core.estimates import NEARBY, Estimate, Estimator, believed

UNDER_WAY_MAX: Final = 1024
"""So many questions are remembered for one link, and so many things that its peer lacks."""

Subject = bytes | tuple[int, ...]
"""What is asked for or lacking: a batch's digest, (view,) for a NEW-VIEW, (view, sequence number) for a slot, or
(view, 0, sender) for a VIEW-CHANGE."""


class Sent(NamedTuple):
    """Something that was sent, or may have been."""

    stamp: int
    """The stamp of a PING behind it."""
    size: int
    """Its bytes, or those of the largest answer to it."""
    received: int = 0
    """For a question: the bytes that had come by the link before."""


class Link:
    """One connection to a peer. It delivers in order, so a PONG proves that all before its PING has arrived, and has
    been answered, or never will be."""

    def __init__(self, timeout: int) -> None:
        self.estimator: Final = Estimator(timeout)
        self.pinged = 0
        """The stamp of the last PING: the time at which it was sent. Stamps grow."""
        self.first_pinged = 0
        """The stamp of the first."""
        self.ponged = 0
        """The stamp of the last PONG; 0: none has come, as from an older version."""
        self.brought = 0
        """The bytes of batches and state that have come since."""
        self.received = 0
        """All bytes that have come by it, also those of an incomplete frame. It stays 0 if nobody counts them."""
        self.asked: dict[Subject, Sent] = {}
        """What the peer was asked for, until the PONG behind the question comes."""
        self.lacked: dict[Subject, Sent] = {}
        """What the peer says that it lacks, and when it was sent last."""

    def next_stamp(self, now: int) -> int:
        """The stamp that the next PING will have."""
        return max(now, self.pinged + 1)


class Links:
    """The links that have opened since the start."""

    def __init__(self) -> None:
        self.opened: dict[int, Link] = {}
        self.first_pinged = 0
        """The stamp of the first PING on any link."""
        self._usual = NEARBY
        self._believed: dict[int, Estimate] = {}

    def measured(self, peer: int) -> Link | None:
        """The link to a peer that answers PINGs."""
        link = self.opened.get(peer)
        return link if link is not None and link.ponged else None

    def to(self, peer: int) -> Estimate:
        """The time that is given to a peer, and to the others whose votes are needed with it (LINK-3)."""
        return self._believed.get(peer, self._usual)

    def reconsider(self, faults: int) -> None:
        """A link has another estimate."""
        measured = {peer: link.estimator.estimate for peer, link in self.opened.items() if link.ponged}
        self._usual, self._believed = believed(measured, faults)


def remember(table: dict[Subject, Sent], subject: Subject, sent: Sent) -> None:
    """Enter something into a table of a link. If that is full, the oldest entry goes."""
    table.pop(subject, None)
    table[subject] = sent
    if len(table) > UNDER_WAY_MAX:
        del table[next(iter(table))]
