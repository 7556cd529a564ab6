"""Records the votes that a replica stores and sends."""

from __future__ import annotations

from quorate.core.effects import Broadcast, Effect, Persist, Send
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import (
    Checkpoint,
    Commit,
    Message,
    NewView,
    Prepare,
    PrePrepare,
    ViewChange,
)
from quorate.messages.records import (
    ViewRecord,
)
from support.core.group import Group


class Recorder:
    """Every effect of every replica of a group, in order."""

    def __init__(self, group: Group) -> None:
        self.effects: list[list[Effect]] = [[] for _ in group.replicas]
        perform = group.perform

        def recording(sender: int, effects: list[Effect]) -> None:
            self.effects[sender] += effects
            perform(sender, effects)

        group.perform = recording  # type: ignore[method-assign]


def says(effect: Effect) -> Message | None:
    """What an effect sends to a replica."""
    return effect.message if isinstance(effect, Broadcast | Send) else None


def votes_of(effects: list[Effect], number: int) -> dict[tuple[object, ...], set[object]]:
    """What was promised: (kind, view or nothing, sequence number) -> what was said of it."""
    promised: dict[tuple[object, ...], set[object]] = {}
    for effect in effects:
        if isinstance(effect, Persist) and isinstance(effect.record, ViewRecord):
            entered = decode(decode_envelope(effect.record.frame).payload)
            if isinstance(entered, NewView):  # whoever enters a view by a NEW-VIEW is bound to its choice
                for entry in entered.chosen:
                    promised.setdefault(("slot", entered.view, entry.sequence_number), set()).add(entry.digest)
        message = says(effect)
        if message is None or getattr(message, "replica", None) != number:
            continue
        match message:
            case PrePrepare() | Prepare() | Commit():
                # A PRE-PREPARE, a PREPARE and a COMMIT of one slot are all votes for the same digest.
                promised.setdefault(("slot", message.view, message.sequence_number), set()).add(message.digest)
            case Checkpoint():
                promised.setdefault(("checkpoint", message.sequence_number), set()).add(message.digest)
            case ViewChange():
                promised.setdefault(("view-change", message.view), set()).add(message)
            case NewView():
                promised.setdefault(("new-view", message.view), set()).add((message.checkpoint, message.chosen))
                for entry in message.chosen:
                    promised.setdefault(("slot", message.view, entry.sequence_number), set()).add(entry.digest)
            case _:
                pass
    return promised
