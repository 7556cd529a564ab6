"""C6: a client that sends operations as reads although they change something."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.client.session import SendRequest
from quorate.lab.adversary.liar import LiarStrategy, LiarTools, request_of
from quorate.messages.reads import READ_OPERATIONS_MAX, Read


class FalseReads(LiarStrategy):
    """Sends the operation of each request as a READ first. Now and then it sends the READ twice with the same nonce."""

    row = "C6"

    def __init__(self, tools: LiarTools) -> None:
        super().__init__(tools)
        self._nonce = 1

    def sends(self, sent: SendRequest, now: int) -> Sequence[SendRequest]:
        """Send the operations to some replicas as a READ, then send the request."""
        request = request_of(sent.frame)
        if request is None or not request.operations:
            return (sent,)
        tools = self.tools
        self._nonce += tools.random.randrange(2)
        read = Read(request.client, self._nonce, request.operations[:READ_OPERATIONS_MAX])
        return (SendRequest(tools.some_replicas(), tools.authenticator.seal_read(read)), sent)
