"""C7: a client that takes every place for waiting requests at one replica, perhaps the primary."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from quorate.client.session import SendRequest
from quorate.lab.adversary.liar import LiarStrategy, LiarTools, request_of

SESSIONS = 130
"""Number of sessions used: above a client's pending limit with `sessions_per_client = 4`."""


class Crowd(LiarStrategy):
    """Fills one replica's request queue from many sessions, while sending the other replicas a different request."""

    row = "C7"

    def __init__(self, tools: LiarTools) -> None:
        super().__init__(tools)
        self._turn = 0

    def sends(self, sent: SendRequest, now: int) -> Sequence[SendRequest]:
        """Replace the request with a flood of requests in other sessions."""
        request = request_of(sent.frame)
        if request is None or not request.session:
            return (sent,)
        self._turn += 1
        seal = self.tools.authenticator.seal
        one = self.tools.replicas[self._turn % len(self.tools.replicas)]
        rest = tuple(replica for replica in self.tools.replicas if replica != one)
        crowd = [
            SendRequest((one,), seal(replace(request, session=session, timestamp=self._turn)))
            for session in range(1, SESSIONS)
        ]
        awaited = seal(replace(request, session=SESSIONS + self._turn, timestamp=1))
        return [*crowd, SendRequest(rest, awaited)]
