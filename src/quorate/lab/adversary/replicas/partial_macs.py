"""B9: a replica whose messages are authentic for some receivers only."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Broadcast, Effect, Send
from quorate.lab.adversary.traitor import Strategy, Tools, spoil_macs


class PartialMacs(Strategy):
    """Spoils the authenticator for half of the replicas: always the same half, or another one each time."""

    row = "B9"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._is_fickle = tools.random.random() < 0.5
        self._half = tools.halves()[0]

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Corrupt a broadcast's MACs for half of the replicas, and send these nothing else."""
        if not isinstance(effect, Broadcast | Send):
            return (effect,)
        if self._is_fickle:
            self._half = self.tools.halves()[0]
        if isinstance(effect, Send):
            return () if effect.receiver in self._half else (effect,)
        return (Broadcast(effect.message, spoil_macs(effect.frame, self._half)),)
