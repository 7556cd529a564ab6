"""P12: a primary that proposes a wrong time: ahead, behind, or another in every batch."""

from __future__ import annotations

from quorate.lab.adversary.traitor import Strategy, Tools

MINUTE = 60_000_000


class WrongTime(Strategy):
    """Proposes batches with the time of a wrong clock."""

    row = "P12"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        offsets = tools.random.choice(((MINUTE,), (-MINUTE,), (2**61,), (-MINUTE, 0, 1000, MINUTE, 2**61)))
        self._choices = offsets[:1] if tools.conspiracy.is_eager else offsets

    def wall(self, wall: int) -> int:
        """Return the wall clock time with a random offset."""
        return max(0, wall + self.tools.random.choice(self._choices))
