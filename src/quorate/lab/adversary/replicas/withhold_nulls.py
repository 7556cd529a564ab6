"""P19: a primary that proposes no null requests. So nobody reaches a recovery point while clients are silent."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Broadcast, Effect
from quorate.lab.adversary.proposals import BatchForger
from quorate.messages.protocol import Batch, PrePrepare


class WithholdNulls(BatchForger):
    """Withholds only the proposals of empty batches."""

    row = "P19"

    def forge(self, effect: Broadcast, message: PrePrepare, batch: Batch) -> Sequence[Effect]:
        """Drop the proposal if its batch is empty."""
        return (effect,) if batch.requests else ()
