"""B2: a replica that votes for every digest that anybody proposes or votes for."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Effect
from quorate.core.ports import Opened
from quorate.lab.adversary.traitor import Strategy, Tools
from quorate.messages.protocol import Commit, Prepare, PrePrepare


class DoubleVote(Strategy):
    """Sends PREPARE and COMMIT to everybody for each digest that it hears of."""

    row = "B2"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._voted: dict[tuple[int, int, bytes], None] = {}
        self._extra: list[Effect] = []

    def hears(self, opened: Opened, now: int) -> Opened | None:
        """Remember the digest, to vote for it at once."""
        message = opened.message
        if isinstance(message, PrePrepare | Prepare | Commit):
            vote = (message.view, message.sequence_number, message.digest)
            if vote not in self._voted:
                self._voted[vote] = None
                if len(self._voted) > 1024:
                    del self._voted[next(iter(self._voted))]
                self._extra.append(self.tools.broadcast(Prepare(*vote, self.tools.replica_id)))
                self._extra.append(self.tools.broadcast(Commit(*vote, self.tools.replica_id)))
        return opened

    def adds(self, now: int) -> Sequence[Effect]:
        """Send the queued votes."""
        extra, self._extra = self._extra, []
        return extra
