"""C4: a client whose timestamps are far ahead, or go back."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from quorate.client.session import SendRequest
from quorate.lab.adversary.liar import LiarStrategy, request_of


class FarTimestamp(LiarStrategy):
    """Sends each request with the largest or the smallest possible timestamp, or with one between them."""

    row = "C4"

    def sends(self, sent: SendRequest, now: int) -> Sequence[SendRequest]:
        """Sometimes precede the request with a copy that has an extreme timestamp."""
        request = request_of(sent.frame)
        if request is None or self.tools.conspiracy.holds_back(self.tools.random, 0.5):
            return (sent,)
        timestamp = self.tools.random.choice((2**63 - 1, 2**62, 0, request.timestamp + 1000))
        other = self.tools.authenticator.seal(replace(request, timestamp=timestamp))
        return (SendRequest(sent.receivers, other), sent)
