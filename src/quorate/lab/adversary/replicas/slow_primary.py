"""P8: a primary that proposes as late as it can without being suspected."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Broadcast, Effect, Send
from quorate.lab.adversary.drawer import Delaying
from quorate.lab.adversary.traitor import Tools
from quorate.messages.protocol import PrePrepare


class SlowPrimary(Delaying):
    """Holds each PRE-PREPARE back for some time."""

    row = "P8"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._delay = tools.random.choice((10_000, 40_000, 120_000, 350_000))

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Delay PRE-PREPAREs, also retransmitted ones, and pass on everything else."""
        if isinstance(effect, Broadcast | Send) and isinstance(effect.message, PrePrepare):
            self.hold(effect, now + self._delay)
            return ()
        return (effect,)
