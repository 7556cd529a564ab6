"""B15, P13: a replica that answers questions for batches, for state or for a backup with garbage, or not at all."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Effect, Send, SendReply
from quorate.lab.adversary.traitor import Strategy, attachments_of
from quorate.messages.protocol import BackupPieces, Batches, LogEntries, StatePieces

BODIES = (Batches, StatePieces, BackupPieces, LogEntries)
"""Message types whose attachments carry fetched data."""


class WrongBodies(Strategy):
    """Corrupts, swaps or omits the attachments of BATCHES, STATE-PIECES, BACKUP-PIECES and LOG-ENTRIES."""

    row = "B15"

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Corrupt the attachments of an answer to a fetch, or drop it."""
        if not isinstance(effect, Send | SendReply) or not isinstance(effect.message, BODIES):
            return (effect,)
        bodies = attachments_of(effect.frame)
        wrong = self.tools.random.choice(
            (
                tuple(body + b"!" for body in bodies),
                tuple(reversed(bodies)),
                bodies[1:],
                tuple(self.tools.random.randbytes(len(body)) for body in bodies),
                None,
            )
        )
        if wrong is None:
            return ()
        if isinstance(effect, Send):
            return (self.tools.send(effect.receiver, effect.message, wrong),)
        return (effect._replace(frame=self.tools.authenticator.seal(effect.message, wrong)),)
