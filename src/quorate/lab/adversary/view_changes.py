"""Base class for strategies that send needless, minimal VIEW-CHANGEs."""

from __future__ import annotations

from quorate.core.ports import Opened
from quorate.lab.adversary.traitor import Strategy, Tools
from quorate.messages.protocol import Checkpoint, CheckpointClaim, ViewChange


class ViewChanger(Strategy):
    """Base class for strategies that build empty VIEW-CHANGEs. It tracks the latest checkpoint to name in them."""

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._checkpoint = CheckpointClaim(0, bytes(32))

    def hears(self, opened: Opened, now: int) -> Opened | None:
        """Remember the checkpoints of others."""
        message = opened.message
        if isinstance(message, Checkpoint) and message.sequence_number > self._checkpoint.sequence_number:
            self._checkpoint = CheckpointClaim(message.sequence_number, message.digest)
        return opened

    def blank(self, view: int) -> ViewChange:
        """A VIEW-CHANGE that says that nothing was prepared."""
        low = self._checkpoint.sequence_number
        return ViewChange(view, low, (self._checkpoint,), (), (), self.tools.replica_id, 0)
