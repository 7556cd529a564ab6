"""Effects: the I/O that the core asks its driver to perform.

The driver keeps their order: the record of a `Persist` is on disk before a later `Send` is transmitted.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from quorate.config import ClusterConfiguration
from quorate.messages.protocol import Message, PrePrepare, ToClient
from quorate.messages.records import Record


class Persist(NamedTuple):
    """Write this record to stable storage."""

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
    """Send this frame to the client named in `message`."""

    message: ToClient
    frame: bytes


class CloseLinks(NamedTuple):
    """Close the links of a client that was revoked."""

    client: bytes


class Move(NamedTuple):
    """Replace this core by one for a later configuration. Always a core's last effect."""

    configuration: ClusterConfiguration


class Failure(NamedTuple):
    """A failed batch or checkpoint, and when to retry it."""

    sequence_number: int
    digest: bytes
    """The digest of the batch; empty for a checkpoint."""
    reason: str
    retry_at: int
    pause: int


class Restart(NamedTuple):
    """Replace the process by one that starts from the records, and pass this to `Replica.resume` (GUARD-8). Always a
    core's last effect."""

    cause: str
    postponed: Failure | None
    """The batch that the next process must not try again at once."""
    declined: dict[bytes, int]
    """For how many more microseconds each of these keys has its reads ordered, or 0 if that has not begun (RO-10)."""


class Trace(NamedTuple):
    """A diagnostic event for operators and tests. The protocol never depends on it."""

    event: str
    details: dict[str, object]


Effect = Persist | Broadcast | Send | SendReply | CloseLinks | Move | Restart | Trace


def begins_with_proposal(effects: Sequence[Effect]) -> bool:
    """EARLY-4: whether the first effect is a PRE-PREPARE broadcast. It depends on none of the records that follow, so
    the driver may send it before syncing them."""
    return bool(effects) and isinstance(effects[0], Broadcast) and isinstance(effects[0].message, PrePrepare)
