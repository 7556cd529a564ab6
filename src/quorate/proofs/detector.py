"""Finds evidence in the signed messages that a replica receives. Pure.

PROOF-5  A replica remembers each key's messages for a few views, and keeps one piece of evidence for each key and
         offence. It never acts on them.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from quorate.config import ClusterConfiguration
from quorate.messages.codec import decode, decode_envelope, without_attachments
from quorate.messages.protocol import Message, NewConfiguration, NewView, ViewChange
from quorate.proofs.evidence import FRAME_BYTES_MAX, Evidence, Offence, charge_of

WATCHED: Final = frozenset({ViewChange, NewView, NewConfiguration})
VIEWS_KEPT: Final = 4


class OffenceDetector:
    """Remembers the recent signed messages of one configuration's replicas, to detect provable misbehaviour."""

    def __init__(self, configuration: ClusterConfiguration, views_kept: int = VIEWS_KEPT) -> None:
        self._configuration = configuration
        self._views_kept = views_kept
        self._frames: defaultdict[tuple[type, int], dict[tuple[int, int], bytes]] = defaultdict(dict)
        """The first frame seen, by (type, sender) and then by (epoch, view)."""
        self._charged: set[tuple[int, Offence]] = set()

    def see(self, message: Message, frame: bytes) -> list[Evidence]:
        """Record an authenticated message and return any new evidence. Duplicates and old views are cheap to skip."""
        if not isinstance(message, ViewChange | NewView | NewConfiguration):
            return []
        frame = without_attachments(frame)  # no signature covers them
        if len(frame) > FRAME_BYTES_MAX:
            return []
        known = self._frames[type(message), message.replica]
        place = (0, 0) if isinstance(message, NewConfiguration) else (message.epoch, message.view)
        if place in known:
            return [] if known[place] == frame else self._examine(known[place], frame)
        known[place] = frame
        if len(known) > self._views_kept:
            del known[min(known)]
        if place not in known or (message.replica, Offence.WRONG_NEW_VIEW) in self._charged:
            return []
        found = self._examine(frame)
        if isinstance(message, NewView) and not found:  # so its VIEW-CHANGEs are authentic
            found = [one for inner in message.view_changes for one in self.see(_message_in(inner), inner)]
        return found

    def _examine(self, *frames: bytes) -> list[Evidence]:
        charge = charge_of(self._configuration, list(map(_message_in, frames)))
        if charge is None or (charge.replica, charge.offence) in self._charged:
            return []
        self._charged.add((charge.replica, charge.offence))
        return [Evidence(self._configuration, charge, frames)]


def _message_in(frame: bytes) -> Message:
    return decode(decode_envelope(frame).payload)
