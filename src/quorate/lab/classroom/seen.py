"""The recorded events of a lesson: delivered messages, lost messages, and notes about nodes."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from quorate.lab.sim.trace import NoteKind, name_of_node

MILLISECOND: Final = 1000
"""One millisecond, which is the delay of every message in a lesson."""


@dataclass
class Delivery:
    """A delivered message. Simultaneous deliveries to several nodes form one event."""

    time: int
    sender: int
    receivers: list[int]
    kind: str
    """The message's type, as the paper calls it."""
    text: str
    """The message's type and fields, for display."""
    frame: bytes = field(repr=False)

    def is_same(self, time: int, sender: int, frame: bytes) -> bool:
        """Whether a delivery has this event's time, sender and frame."""
        return (self.time, self.sender, self.frame) == (time, sender, frame)


@dataclass(frozen=True)
class Loss:
    """A lost message."""

    time: int
    """The send time."""
    sender: int
    receiver: int
    kind: str
    is_wanted: bool
    """Whether the script requested this loss. Losses due to a partition are drawn, but not printed."""


@dataclass(frozen=True)
class Note:
    """An event at one node, or in the whole simulation."""

    time: int
    node: int | None
    text: str
    event: str = ""
    """The name of the trace event, if a replica traced it."""
    digest: str = ""
    """Display name of the batch concerned, if any."""
    details: dict[str, int | str] = field(default_factory=dict)
    kind: NoteKind | None = None


Seen = Delivery | Loss | Note


def line_of(seen: Seen, replicas: int) -> str | None:
    """Format an event as one line, with its time in milliseconds. Return None if it is not printed."""
    match seen:
        case Delivery():
            receivers = " ".join(name_of_node(receiver, replicas) for receiver in seen.receivers)
            return _line(seen.time, f"{name_of_node(seen.sender, replicas)} -> {receivers}", seen.text)
        case Loss():
            text = f"{seen.kind} to {name_of_node(seen.receiver, replicas)} is lost"
            return _line(seen.time, name_of_node(seen.sender, replicas), text) if seen.is_wanted else None
        case Note():
            return _line(seen.time, "*" if seen.node is None else name_of_node(seen.node, replicas), seen.text)


def _line(time: int, where: str, text: str) -> str:
    return f"{time / MILLISECOND:8.1f}  {where:<12} {text}".rstrip()


def document_of(seen: Seen, replicas: int) -> dict[str, object]:
    """Convert an event to JSON-compatible data."""
    time = seen.time / MILLISECOND
    match seen:
        case Delivery():
            receivers = [name_of_node(receiver, replicas) for receiver in seen.receivers]
            sender = name_of_node(seen.sender, replicas)
            return {"ms": time, "from": sender, "to": receivers, "type": seen.kind, "text": seen.text}
        case Loss():
            sender, receiver = name_of_node(seen.sender, replicas), name_of_node(seen.receiver, replicas)
            return {"ms": time, "from": sender, "to": [receiver], "type": seen.kind, "text": "lost"}
        case Note():
            node = None if seen.node is None else name_of_node(seen.node, replicas)
            return {"ms": time, "node": node, "text": seen.text}
