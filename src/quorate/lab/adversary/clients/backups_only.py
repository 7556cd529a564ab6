"""C2, C8: a client that lets only some replicas know of its requests: the backups, or the primary."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.client.session import SendRequest
from quorate.lab.adversary.liar import LiarStrategy, LiarTools


class BackupsOnly(LiarStrategy):
    """Sends each request to one replica only (always the same one), or to all replicas except one."""

    row = "C8"

    def __init__(self, tools: LiarTools) -> None:
        super().__init__(tools)
        one = tools.random.choice(tools.replicas)
        rest = tuple(replica for replica in tools.replicas if replica != one)
        self._receivers = tools.random.choice(((one,), rest))

    def sends(self, sent: SendRequest, now: int) -> Sequence[SendRequest]:
        """Send the request to the chosen replicas only."""
        return (SendRequest(self._receivers, sent.frame),)
