"""B22, B11: a replica that repeats old signed messages after their senders have recovered."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256

from quorate.core.effects import Broadcast, Effect, Send
from quorate.core.ports import Opened
from quorate.lab.adversary.traitor import Strategy
from quorate.messages.protocol import Checkpoint, Message, NewKey, NewView, Request, ViewChange

SIGNED = (Checkpoint, ViewChange, NewView, NewKey)
AHEAD = 3
"""Number of future checkpoints to sign false digests for."""


class ReplaySigned(Strategy):
    """Hands all signed messages to later traitors for replay, and signs false CHECKPOINTs in advance. All such traitors
    use the same digests, so CHECKPOINTs signed at different times could form a certificate."""

    row = "B22"

    def hears(self, opened: Opened, now: int) -> Opened | None:
        """Store signed messages for replay."""
        self._keep(opened.message, opened.frame)
        return opened

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Send the message, and sometimes replay old signed ones."""
        if not isinstance(effect, Broadcast | Send):
            return (effect,)
        tools = self.tools
        if isinstance(effect, Broadcast):
            self._keep(effect.message, effect.frame)
            if isinstance(effect.message, Checkpoint) and tools.is_own(effect.message):
                self._vouch_falsely(effect.message)
        past = tools.conspiracy.signed
        if not past or tools.conspiracy.holds_back(tools.random, 0.7):
            return (effect,)
        return (effect, *(Broadcast(*tools.random.choice(past)) for _ in range(3)))

    def _vouch_falsely(self, message: Checkpoint) -> None:
        interval = self.tools.settings.checkpoint_interval
        for step in range(AHEAD):
            number = message.sequence_number + step * interval
            lie = Checkpoint(number, sha256(b"false %d" % number).digest(), message.replica, message.epoch)
            self.tools.conspiracy.remember_signed(lie, self.tools.authenticator.seal(lie))

    def _keep(self, message: Message, frame: bytes) -> None:
        key = message.client if isinstance(message, Request) else b""
        if isinstance(message, SIGNED) or key in self.tools.replica_keys:
            self.tools.conspiracy.remember_signed(message, frame)
