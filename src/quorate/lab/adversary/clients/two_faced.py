"""C5, C9: a client that uses one timestamp for different operations, and sends a different one to each replica."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from quorate.client.session import SendRequest
from quorate.lab.adversary.liar import LiarStrategy, request_of
from quorate.messages.protocol import SEPARATE_BYTES


class TwoFaced(LiarStrategy):
    """Sends each replica a different operation under one session and timestamp."""

    row = "C5"

    def sends(self, sent: SendRequest, now: int) -> Sequence[SendRequest]:
        """Send each replica different operations under the same timestamp."""
        request = request_of(sent.frame)
        if request is None or not request.operations:
            return (sent,)
        # Pad like the original, so that the primary orders one variant by digest (SEP-2).
        padding = b"~" * SEPARATE_BYTES if len(sent.frame) > SEPARATE_BYTES else b""
        faces = [(b"append liar %d." % replica + padding,) for replica in self.tools.replicas]
        return [
            SendRequest((replica,), self.tools.authenticator.seal(replace(request, operations=face)))
            for replica, face in zip(self.tools.replicas, faces, strict=True)
        ]
