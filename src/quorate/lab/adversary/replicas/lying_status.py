"""B16, B21: a replica that says all the time that it has everything, or that it has nothing."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Effect
from quorate.lab.adversary.traitor import Strategy, Tools
from quorate.messages.protocol import FetchBatches, Status

EVERY = 20_000
"""Interval between false STATUS messages, in microseconds."""


class LyingStatus(Strategy):
    """Sends STATUS and FETCH-BATCHES without end: for numbers far ahead or far behind, for any view, and for batches
    that do not exist."""

    row = "B21"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._due = 0

    def adds(self, now: int) -> Sequence[Effect]:
        """Send a false STATUS and a FETCH-BATCHES, if they are due."""
        if now < self._due:
            return ()
        self._due = now + EVERY
        random, own = self.tools.random, self.tools.replica_id
        far = random.choice((0, 0, 1000, 2**62))
        missing = tuple(self.tools.digest() for _ in range(random.randrange(4)))
        status = Status(
            random.choice((0, 1, 2**62)), random.random() < 0.5, far, far, random.randbytes(8), 0, missing, own
        )
        peer = random.choice(self.tools.peers)
        return (self.tools.broadcast(status), self.tools.send(peer, FetchBatches(missing, own)))

    def next_deadline(self) -> int | None:
        """Return when the next false STATUS is due."""
        return self._due
