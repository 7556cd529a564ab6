"""State of the links to other replicas. The rules are in `pings`."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.core.estimates import NEARBY, Estimate, Estimator, believed, largest_confirmed, length_of, spacing_for

UNDER_WAY_MAX: Final = 1024
"""Maximum number of entries in `Link.asked`, and in `Link.lacked`."""

Subject = bytes | tuple[int, ...]
"""Identifies a requested or missing item: a batch's digest, (view,) for a NEW-VIEW, (view, sequence number) for a slot,
or (view, 0, sender) for a VIEW-CHANGE."""


class Sent(NamedTuple):
    """A message that may still be in flight."""

    stamp: int
    """Timestamp of a PING sent after the message. Its PONG shows that the message is no longer in flight."""
    size: int
    """Size of the message, or of its largest answer."""
    received: int = 0
    """For a fetch: `Link.received` at the time it was sent."""


class Link:
    """One connection to a peer. Delivery is ordered, so a PONG proves that nothing sent before its PING, nor any
    response to that, is still in flight."""

    def __init__(self, timeout: int) -> None:
        self.estimator: Final = Estimator(timeout)
        self.fastest: list[int] = []
        """The shortest round trips that this connection has ever had, in order."""
        self.pinged = 0
        """Send timestamp of the last PING. Timestamps increase."""
        self.first_pinged = 0
        """The stamp of the first PING."""
        self.ponged = 0
        """Timestamp echoed by the last PONG; 0 if none has come, as with older peers."""
        self.brought = 0
        """Bytes of batches and state received since the last PONG."""
        self.received = 0
        """Total bytes received, including an incomplete frame. Stays 0 if the driver does not count them."""
        self.asked: dict[Subject, Sent] = {}
        """Outstanding fetches. Each is removed when the PING sent after it is answered."""
        self.lacked: dict[Subject, Sent] = {}
        """Items that the peer reports missing, and when each was last sent."""

    def next_stamp(self, now: int) -> int:
        """Return the next PING's timestamp."""
        return max(now, self.pinged + 1)


class Links:
    """The links that have opened since the start."""

    def __init__(self) -> None:
        self.opened: dict[int, Link] = {}
        self.first_pinged = 0
        """Timestamp of the first PING on any link."""
        self.spacing = 0
        """The pause between two proposals on long links (LINK-12), or else 0."""
        self._usual = NEARBY
        self._believed: dict[int, Estimate] = {}

    def measured(self, peer: int) -> Link | None:
        """Return the link to a peer, or None if the peer has not answered a PING on it."""
        link = self.opened.get(peer)
        return link if link is not None and link.ponged else None

    def to(self, peer: int) -> Estimate:
        """Return the network delay to allow for a peer. It is at least that of the (f + 1)-th slowest link, as other
        replicas' votes are needed too (LINK-3)."""
        return self._believed.get(peer, self._usual)

    def reconsider(self, faults: int) -> None:
        """Recompute the estimates after a link's measurement has changed."""
        measured = {peer: link.estimator.estimate for peer, link in self.opened.items() if link.ponged}
        self._usual, self._believed = believed(measured, faults)
        self.spacing = spacing_for(largest_confirmed(self.round_trips().values(), faults))

    def round_trips(self) -> dict[int, int]:
        """Return the length of each link for which that is known."""
        lengths = {peer: length_of(link.fastest) for peer, link in self.opened.items()}
        return {peer: length for peer, length in lengths.items() if length is not None}


def remember(table: dict[Subject, Sent], subject: Subject, sent: Sent) -> None:
    """Add an entry to a link's table, evicting the oldest if it is full."""
    table.pop(subject, None)
    table[subject] = sent
    if len(table) > UNDER_WAY_MAX:
        del table[next(iter(table))]
