"""B3: a replica that votes in the names of others, with session keys that were stolen from them."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Broadcast, Effect
from quorate.lab.adversary.traitor import Strategy
from quorate.messages.protocol import Commit, Prepare


class StealSessions(Strategy):
    """Accompanies each of its votes with votes forged from other replicas' stolen session keys.

    Half of the peers get votes for the real digest, and half for a random one. This works only with MACs, since
    signatures cannot be forged.
    """

    row = "B3"

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Send our vote, plus votes forged with stolen session keys."""
        if not isinstance(effect, Broadcast) or not isinstance(effect.message, Prepare | Commit):
            return (effect,)
        tools, message = self.tools, effect.message
        if tools.settings.replica_authentication != "mac" or not tools.is_own(message):
            return (effect,)
        said: list[Effect] = [effect]
        here, there = tools.halves()
        for replica, authenticator in sorted(tools.conspiracy.stolen.items()):
            for side, digest in ((here, message.digest), (there, tools.digest())):
                for kind in (Prepare, Commit):
                    vote = kind(message.view, message.sequence_number, digest, replica)
                    said += tools.send_each(side, vote, authenticator.seal(vote))
        return said
