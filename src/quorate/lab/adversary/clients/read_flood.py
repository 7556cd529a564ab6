"""C7: a client that asks replicas questions all the time, far more than it waits for."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.client.session import SendRequest
from quorate.lab.adversary.liar import LiarStrategy, LiarTools, request_of
from quorate.messages.digests import answer_digest
from quorate.messages.reads import Await, Read

COUNT = 12
"""Number of READs, and of AWAITs, sent per request."""
OPERATIONS = 64
"""How many operations a READ has."""


class ReadFlood(LiarStrategy):
    """Sends many READs and AWAITs to all replicas."""

    row = "C7"

    def __init__(self, tools: LiarTools) -> None:
        super().__init__(tools)
        self._nonce = 0

    def sends(self, sent: SendRequest, now: int) -> Sequence[SendRequest]:
        """Precede the request with a burst of READs and AWAITs."""
        request = request_of(sent.frame)
        if request is None:
            return (sent,)
        tools, burst = self.tools, []
        for _ in range(COUNT):
            self._nonce += 2
            for question in (
                Read(request.client, self._nonce, (b"read k0",) * OPERATIONS),
                Await(request.client, self._nonce + 1, b"read k0", answer_digest(b"")),
            ):
                burst.append(SendRequest(tools.replicas, tools.authenticator.seal_read(question)))
        return [*burst, sent]
