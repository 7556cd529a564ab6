"""B3 in retransmission: a replica that claims that batches were decided which were not."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from quorate.core.effects import Effect, Send, SendReply
from quorate.core.ports import Opened
from quorate.lab.adversary.traitor import Strategy, Tools
from quorate.messages.digests import NULL_DIGEST
from quorate.messages.protocol import Chosen, Decided, LogEntries, Status


class LyingDecided(Strategy):
    """Sends DECIDED messages with wrong digests, and answers every replica that is behind with false decisions."""

    row = "B3"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._extra: list[Effect] = []

    def hears(self, opened: Opened, now: int) -> Opened | None:
        """Prepare a false answer to each STATUS."""
        message = opened.message
        if isinstance(message, Status):
            entries = tuple(
                Chosen(message.last_executed + step, self.tools.random.choice((NULL_DIGEST, self.tools.digest())))
                for step in range(1, 4)
            )
            self._extra.append(self.tools.send(message.replica, Decided(entries, self.tools.replica_id)))
        return opened

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Replace the digests in outgoing DECIDED and LOG-ENTRIES messages with random ones."""
        if not isinstance(effect, Send | SendReply) or not isinstance(effect.message, Decided | LogEntries):
            return (effect,)
        entries = tuple(Chosen(entry.sequence_number, self.tools.digest()) for entry in effect.message.entries)
        lie = replace(effect.message, entries=entries)
        if isinstance(effect, Send):
            return (self.tools.send(effect.receiver, lie),)
        return (effect._replace(frame=self.tools.authenticator.seal(lie)),)

    def adds(self, now: int) -> Sequence[Effect]:
        """Send the queued false DECIDED messages."""
        extra, self._extra = self._extra, []
        return extra
