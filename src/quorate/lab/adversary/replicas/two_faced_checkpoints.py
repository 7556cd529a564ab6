"""B11: a replica whose CHECKPOINTs are true for all but f others, which cannot learn what is stable."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from quorate.core.effects import Broadcast, Effect, Send
from quorate.lab.adversary.traitor import Strategy, Tools
from quorate.messages.protocol import Checkpoint

LIES: Final = 5
"""False CHECKPOINTs sent per true one: one above the receivers' per-sender limit."""


class TwoFacedCheckpoints(Strategy):
    """Sends f replicas false CHECKPOINTs: wrong digests for current and future sequence numbers, ahead of the true
    ones, or unreachable sequence numbers. The rest get true CHECKPOINTs, which become stable for them."""

    row = "B11"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._victims = tools.random.sample(tools.peers, tools.quorums.faults)

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Send false CHECKPOINTs to the f victims, and the correct one to all other peers."""
        if not isinstance(effect, Broadcast | Send) or not isinstance(effect.message, Checkpoint):
            return (effect,)
        message, tools = effect.message, self.tools
        if not tools.is_own(message):
            return (effect,)
        favoured = [peer for peer in tools.peers if peer not in self._victims]
        if isinstance(effect, Send):
            favoured = [peer for peer in favoured if peer == effect.receiver]
        said: list[Effect] = [*tools.send_each(favoured, message, effect.frame)]
        number, interval = message.sequence_number, tools.settings.checkpoint_interval
        first, stride = tools.random.choice(((number, interval), (number, interval), (1000 * number, 1000 * interval)))
        for step in range(LIES):
            lie = replace(message, sequence_number=first + step * stride, digest=tools.digest())
            said += tools.send_each(self._victims, lie, tools.authenticator.seal(lie))
        return said
