"""C1, C2: the Big-MAC attack: some replicas find a request authentic, and others do not."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.client.session import SendRequest
from quorate.lab.adversary.liar import LiarStrategy, LiarTools, request_of
from quorate.lab.adversary.traitor import spoil_macs


class BigMac(LiarStrategy):
    """Sends requests whose MACs are valid at only one replica, or at all but one. That replica is fixed or varies per
    request."""

    row = "C1"

    def __init__(self, tools: LiarTools) -> None:
        super().__init__(tools)
        self._is_fickle = tools.random.random() < 0.5
        self._spares_one = tools.random.random() < 0.5
        self._one = tools.random.choice(tools.replicas)

    def sends(self, sent: SendRequest, now: int) -> Sequence[SendRequest]:
        """Send the request to all replicas, with some MACs corrupted."""
        if self._is_fickle:
            self._one = self.tools.random.choice(self.tools.replicas)
        request = request_of(sent.frame)
        if request is None:
            return (sent,)
        frame = self.tools.authenticator.seal(request)  # MACs, where a correct client would sign by now
        others = [replica for replica in self.tools.replicas if replica != self._one]
        spoilt = spoil_macs(frame, others if self._spares_one else [self._one])
        return (SendRequest(self.tools.replicas, spoilt),)
