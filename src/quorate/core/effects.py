"""What the rules want done, in order. Whoever drives the core does it in that order: a record in a `Persist` is on
disk before the bytes of a later `Send` leave."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from quorate.config import ClusterConfiguration
from quorate.messages.protocol import BackupPieces, Message, PrePrepare, Reply
from quorate.messages.reads import ReadReply
from quorate.messages.records import Record


class Persist(NamedTuple):
    """Keep this record."""

    record: Record


class Broadcast(NamedTuple):
    """Send this frame to all other replicas."""

    message: Message
    frame: bytes


class Send(NamedTuple):
    """Send this frame to one other replica. `message` is what the frame holds."""

    receiver: int
    message: Message
    frame: bytes


class SendReply(NamedTuple):
    """Send this reply, these answers, or these pieces of a backup, to the client that they name."""

    message: Reply | ReadReply | BackupPieces
    frame: bytes


class CloseLinks(NamedTuple):
    """Close the links of a client that was revoked."""

    client: bytes


class Move(NamedTuple):
    """This core has ended. Go on in a later configuration, with a new one. It is its last effect."""

    configuration: ClusterConfiguration


class Trace(NamedTuple):
    """Something that an operator or a test may want to know. The protocol never needs it."""

    event: str
    details: dict[str, object]


Effect = Persist | Broadcast | Send | SendReply | CloseLinks | Move | Trace


def begins_with_proposal(effects: Sequence[Effect]) -> bool:
    """EARLY-4: whether the first effect of a turn is a PRE-PREPARE. Drivers write a turn's records together before they
    send anything of it, but this one depends on none of them and does not wait."""
    return bool(effects) and isinstance(effects[0], Broadcast) and isinstance(effects[0].message, PrePrepare)
