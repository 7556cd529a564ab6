"""Drops messages by type, such as all PREPAREs to one replica, while delivering all others."""

from __future__ import annotations

from quorate.errors import MalformedMessage
from quorate.lab.sim.plan import Loss
from quorate.lab.sim.trace import PAPER_NAMES
from quorate.messages.codec import decode, decode_envelope


class Losses:
    """The active faults that drop messages by type."""

    def __init__(self) -> None:
        self.faults: list[Loss] = []
        self._last: tuple[bytes, str] = (b"", "")
        """The last frame and its type, since one frame goes to several receivers."""

    def takes(self, sender: int, receiver: int, frame: bytes) -> bool:
        """Whether this frame is lost."""
        return any((sender, receiver) in fault.links and self._kind_of(frame) in fault.kinds for fault in self.faults)

    def _kind_of(self, frame: bytes) -> str:
        if frame is not self._last[0]:
            self._last = (frame, _name_of(frame))
        return self._last[1]


def _name_of(frame: bytes) -> str:
    try:
        kind = type(decode(decode_envelope(frame).payload))
    except MalformedMessage:
        return ""
    return PAPER_NAMES.get(kind, kind.__name__)
