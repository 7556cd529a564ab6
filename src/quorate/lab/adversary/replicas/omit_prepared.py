"""P15: a new primary that leaves prepared batches out of its choice, or chooses batches that nobody proposed."""

from __future__ import annotations

from msgspec.structs import replace

from quorate.lab.adversary.proposals import NewViewForger
from quorate.messages.protocol import Chosen, NewView


class OmitPrepared(NewViewForger):
    """Sends NEW-VIEWs whose reproposal list is too short, empty or too long."""

    row = "P15"

    def forge(self, message: NewView) -> NewView:
        """Truncate, empty or extend the NEW-VIEW's list of chosen batches."""
        chosen = message.chosen
        following = (chosen[-1].sequence_number if chosen else message.checkpoint.sequence_number) + 1
        added = (*chosen, Chosen(following, self.tools.digest()))
        return replace(message, chosen=self.tools.random.choice(((), chosen[:-1], added)))
