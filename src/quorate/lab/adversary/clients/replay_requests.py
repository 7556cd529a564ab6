"""C3: a client that repeats old requests: its own ones, and those of others that traitors have seen."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.client.session import SendRequest
from quorate.lab.adversary.liar import LiarStrategy, LiarTools


class ReplayRequests(LiarStrategy):
    """Sends a few old requests with each new one."""

    row = "C3"

    def __init__(self, tools: LiarTools) -> None:
        super().__init__(tools)
        self._old: list[bytes] = []

    def sends(self, sent: SendRequest, now: int) -> Sequence[SendRequest]:
        """Send the request, and replay old ones to some replicas."""
        self._old.append(sent.frame)
        known = self._old[-64:] + self.tools.conspiracy.requests
        chosen = self.tools.random.choices(known, k=4)
        return [sent, *(SendRequest(self.tools.some_replicas(), frame) for frame in chosen)]
