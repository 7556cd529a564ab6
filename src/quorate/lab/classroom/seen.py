"""What is seen of a play: messages that arrive or are lost, and what nodes say and do."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from quorate.lab.sim.trace import NoteKind, name_of_node

MILLISECOND: Final = 1000
"""Every message takes so long."""


@dataclass
class Delivery:
    """A message has arrived. If it arrives at several nodes at once, it is seen once."""

    time: int
    sender: int
    receivers: list[int]
    kind: str
    """The message's type, as the paper calls it."""
    text: str
    """The type, and what the message says."""
    frame: bytes = field(repr=False)

    def is_same(self, time: int, sender: int, frame: bytes) -> bool:
        """Whether this message arrives at another receiver now."""
        return (self.time, self.sender, self.frame) == (time, sender, frame)


@dataclass(frozen=True)
class Loss:
    """A message that was sent does not arrive."""

    time: int
    """When it was sent."""
    sender: int
    receiver: int
    kind: str
    is_wanted: bool
    """Whether the script named it. What a partition loses is drawn, and not told."""


@dataclass(frozen=True)
class Note:
    """Something has happened to a node, or to all."""

    time: int
    node: int | None
    text: str
    event: str = ""
    """For what a replica traced, the name of that."""
    digest: str = ""
    """The batch that it is about, if any."""
    details: dict[str, int | str] = field(default_factory=dict)
    kind: NoteKind | None = None


Seen = Delivery | Loss | Note


def line_of(seen: Seen, replicas: int) -> str | None:
    """What was seen as one line, with times in milliseconds. None: it is not told."""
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
    """What was seen, for programs."""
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
