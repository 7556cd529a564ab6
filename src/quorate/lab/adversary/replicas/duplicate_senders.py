"""P16: a new primary that counts the VIEW-CHANGE of one replica several times to reach a quorum."""

from __future__ import annotations

from msgspec.structs import replace

from quorate.lab.adversary.proposals import NewViewForger
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import NewView, ViewChange


class DuplicateSenders(NewViewForger):
    """Pads a NEW-VIEW to a quorum with copies of its own VIEW-CHANGE, which claims that nothing prepared."""

    row = "P16"

    def forge(self, message: NewView) -> NewView:
        """Forge a NEW-VIEW with VIEW-CHANGEs from one or two senders, and no reproposals."""
        own = next((vc for frame in message.view_changes if (vc := self._own(frame)) is not None), None)
        if own is None:
            return message
        empty = self.tools.authenticator.seal(replace(own, prepared=(), pre_prepared=()))
        others = [frame for frame in message.view_changes if self._own(frame) is None]
        kept = others[: self.tools.random.randint(0, self.tools.quorums.quorum - 2)]
        copies = [empty] * (self.tools.quorums.quorum - len(kept))
        return replace(message, view_changes=(*kept, *copies), chosen=())

    def _own(self, frame: bytes) -> ViewChange | None:
        inner = decode(decode_envelope(frame).payload)
        return inner if isinstance(inner, ViewChange) and inner.replica == self.tools.replica_id else None
