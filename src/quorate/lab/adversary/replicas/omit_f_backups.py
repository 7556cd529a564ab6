"""P14: a replica that sends nothing to f others. The rest is just enough for a quorum."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Broadcast, Effect, Send
from quorate.lab.adversary.traitor import Strategy, Tools


class OmitBackups(Strategy):
    """Sends nothing to f replicas, always the same ones."""

    row = "P14"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._omitted = tools.random.sample(tools.peers, tools.quorums.faults)

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Send the message to all but the omitted replicas."""
        if isinstance(effect, Send) and effect.receiver in self._omitted:
            return ()
        if isinstance(effect, Broadcast):
            favoured = [peer for peer in self.tools.peers if peer not in self._omitted]
            return self.tools.send_each(favoured, effect.message, effect.frame)
        return (effect,)
