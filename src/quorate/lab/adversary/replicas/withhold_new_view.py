"""P17: a new primary that sends its NEW-VIEW to some backups only, or to nobody."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Broadcast, Effect, Send
from quorate.lab.adversary.traitor import Strategy
from quorate.messages.protocol import NewView


class WithholdNewView(Strategy):
    """Sends its NEW-VIEWs to a few backups only."""

    row = "P17"

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Send a NEW-VIEW to a random subset of the peers only, and leave other effects unchanged."""
        if not isinstance(effect, Broadcast | Send) or not isinstance(effect.message, NewView):
            return (effect,)
        if isinstance(effect, Send):
            return ()
        few = self.tools.random.sample(self.tools.peers, self.tools.random.randrange(len(self.tools.peers)))
        return self.tools.send_each(few, effect.message, effect.frame)
