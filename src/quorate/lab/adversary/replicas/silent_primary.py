"""P1: a primary that proposes nothing, or stops proposing after some time. As a backup it follows the rules."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Broadcast, Effect, Send
from quorate.lab.adversary.traitor import Strategy, Tools
from quorate.messages.protocol import Message, PrePrepare


class SilentPrimary(Strategy):
    """Stops sending PRE-PREPAREs, at once or after a while."""

    row = "P1"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._stops_after = tools.choose((0, 0, 1, 5, 20), eager=0)

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Drop our PRE-PREPAREs above the chosen sequence number."""
        return () if isinstance(effect, Broadcast | Send) and self._is_proposal(effect.message) else (effect,)

    def _is_proposal(self, message: Message) -> bool:
        return (
            isinstance(message, PrePrepare)
            and message.replica == self.tools.replica_id
            and message.sequence_number > self._stops_after
        )
