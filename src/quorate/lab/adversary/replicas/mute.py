"""B1: a replica that hears everything and says nothing."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Effect, Persist, Trace
from quorate.lab.adversary.traitor import Strategy


class Mute(Strategy):
    """Sends nothing at all."""

    row = "B1"

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Drop all messages, keeping only disk writes and trace events."""
        return (effect,) if isinstance(effect, Persist | Trace) else ()
