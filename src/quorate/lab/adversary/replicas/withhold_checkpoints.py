"""B12: a replica that never sends CHECKPOINTs, so that one correct replica less can make them stable."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Broadcast, Effect, Send
from quorate.lab.adversary.traitor import Strategy
from quorate.messages.protocol import Checkpoint


class WithholdCheckpoints(Strategy):
    """Sends no CHECKPOINTs."""

    row = "B12"

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Drop outgoing CHECKPOINTs."""
        if isinstance(effect, Broadcast | Send) and isinstance(effect.message, Checkpoint):
            return ()
        return (effect,)
