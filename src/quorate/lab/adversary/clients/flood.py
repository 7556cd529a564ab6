"""C7: a client that sends far more requests than it waits for."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from quorate.client.session import SendRequest
from quorate.lab.adversary.liar import LiarStrategy, request_of

COUNT = 20


class Flood(LiarStrategy):
    """Floods all replicas with copies of each request, including session openings, with increasing timestamps."""

    row = "C7"

    def sends(self, sent: SendRequest, now: int) -> Sequence[SendRequest]:
        """Precede the request with a burst of copies with increasing timestamps."""
        request = request_of(sent.frame)
        if request is None:
            return (sent,)
        burst = [
            self.tools.authenticator.seal(replace(request, timestamp=request.timestamp + step)) for step in range(COUNT)
        ]
        return [*(SendRequest(self.tools.replicas, frame) for frame in burst), sent]
