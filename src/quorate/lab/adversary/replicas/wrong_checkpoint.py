"""P15: a new primary that begins its view at another checkpoint than its VIEW-CHANGEs prove."""

from __future__ import annotations

from msgspec.structs import replace

from quorate.lab.adversary.proposals import NewViewForger
from quorate.messages.protocol import CheckpointClaim, NewView


class WrongCheckpoint(NewViewForger):
    """Sends NEW-VIEWs that name an older, a later or a nonexistent checkpoint."""

    row = "P15"

    def forge(self, message: NewView) -> NewView:
        """The NEW-VIEW with another checkpoint."""
        number, digest = message.checkpoint.sequence_number, message.checkpoint.digest
        latest = message.chosen[-1].sequence_number if message.chosen else number
        other = self.tools.random.choice(
            (
                CheckpointClaim(number, self.tools.digest()),
                CheckpointClaim(0, digest),
                CheckpointClaim(latest, digest),
                CheckpointClaim(number + 10**6, digest),
            )
        )
        return replace(message, checkpoint=other)
