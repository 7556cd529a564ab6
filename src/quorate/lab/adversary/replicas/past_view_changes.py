"""P16: a new primary whose NEW-VIEW holds VIEW-CHANGEs that other traitors signed long ago, before they recovered."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from quorate.core.effects import Broadcast, Effect
from quorate.core.new_view import Undecided, compute_new_view
from quorate.lab.adversary.proposals import NewViewForger
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import NewView, ViewChange

VIEWS = 12
"""Number of future views for which VIEW-CHANGEs are signed in advance."""


class PastViewChanges(NewViewForger):
    """Signs empty VIEW-CHANGEs for future views while compromised. Later traitors build plausible NEW-VIEWs from
    them."""

    row = "P16"

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Accompany our VIEW-CHANGE with those that other traitors signed in advance, and forge our NEW-VIEWs."""
        said = super().says(effect, now)
        if isinstance(effect, Broadcast) and isinstance(effect.message, ViewChange):
            self._sign_in_advance(effect.message)
            past = self.tools.conspiracy.view_changes.get(effect.message.view, {})
            said = [*(Broadcast(*past[replica]) for replica in sorted(past) if replica in self.tools.peers), *said]
        return said

    def forge(self, message: NewView) -> NewView:
        """Rebuild the NEW-VIEW, replacing each VIEW-CHANGE with one that its sender signed in advance, if any."""
        tools = self.tools
        past = tools.conspiracy.view_changes.get(message.view, {})
        chosen: list[ViewChange] = []
        frames: list[bytes] = []
        for frame in message.view_changes:
            present = decode(decode_envelope(frame).payload)
            assert isinstance(present, ViewChange)
            old, old_frame = past.get(present.replica, (present, frame))
            chosen.append(old)
            frames.append(old_frame)
        choice = compute_new_view(chosen, tools.quorums, tools.settings.window)
        if isinstance(choice, Undecided):
            return message
        return replace(message, view_changes=tuple(frames), checkpoint=choice.checkpoint, chosen=choice.chosen)

    def _sign_in_advance(self, message: ViewChange) -> None:
        tools = self.tools
        if not tools.is_own(message):
            return
        for view in range(message.view + 1, message.view + 1 + VIEWS):
            lie = replace(message, view=view, prepared=(), pre_prepared=())
            tools.conspiracy.remember_view_change(lie, tools.authenticator.seal(lie))
