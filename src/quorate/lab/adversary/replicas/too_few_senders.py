"""P16: a new primary that begins its view with fewer VIEW-CHANGEs than a quorum."""

from __future__ import annotations

from msgspec.structs import replace

from quorate.lab.adversary.proposals import NewViewForger
from quorate.messages.protocol import NewView


class TooFewSenders(NewViewForger):
    """Sends NEW-VIEWs with too few VIEW-CHANGEs, and empty or unchanged reproposals."""

    row = "P16"

    def forge(self, message: NewView) -> NewView:
        """The NEW-VIEW with too few VIEW-CHANGEs."""
        kept = self.tools.random.randrange(self.tools.quorums.quorum)
        chosen = self.tools.random.choice(((), message.chosen))
        return replace(message, view_changes=message.view_changes[:kept], chosen=chosen)
