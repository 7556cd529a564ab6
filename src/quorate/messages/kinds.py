"""The table of message types: each one's name, direction and authentication, and who may pass it on."""

from __future__ import annotations

from enum import Enum, auto
from typing import Final, NamedTuple

from quorate.messages import proofs, protocol, reads
from quorate.messages.protocol import Message


class Direction(Enum):
    """Who writes a message, and for whom. A newcomer that fetches the state is a client."""

    BETWEEN_REPLICAS = auto()
    FROM_CLIENT = auto()
    TO_CLIENT = auto()


class Scheme(Enum):
    """How messages of a type are authenticated."""

    SIGNATURE = auto()
    """A signature. Requests issued by replicas are always signed, even if clients use MACs."""
    VECTOR = auto()
    """A vector of MACs, one for each replica (OSDI'99 5.2)."""
    SINGLE = auto()
    """One MAC for one receiver."""


class MessageKind(NamedTuple):
    """A row of `MESSAGE_KINDS`."""

    name: str
    """The name in the paper's style, for traces and the manual."""
    direction: Direction
    scheme: Scheme
    is_signed_on_demand: bool = False
    """Whether `replica_authentication = "signature"` replaces its MACs."""
    is_forwardable: bool = False
    """Whether a replica may pass it on for its author, whose authentication it carries."""


_PEERS, _FROM_CLIENT, _TO_CLIENT = Direction
_SIGNATURE, _VECTOR, _SINGLE = Scheme

MESSAGE_KINDS: Final[dict[type, MessageKind]] = {
    protocol.Request: MessageKind("REQUEST", _FROM_CLIENT, _VECTOR, is_signed_on_demand=True, is_forwardable=True),
    protocol.PrePrepare: MessageKind("PRE-PREPARE", _PEERS, _VECTOR, is_signed_on_demand=True, is_forwardable=True),
    protocol.Prepare: MessageKind("PREPARE", _PEERS, _VECTOR, is_signed_on_demand=True),
    protocol.Commit: MessageKind("COMMIT", _PEERS, _VECTOR, is_signed_on_demand=True),
    protocol.Reply: MessageKind("REPLY", _TO_CLIENT, _SINGLE, is_signed_on_demand=True),
    protocol.Checkpoint: MessageKind("CHECKPOINT", _PEERS, _SIGNATURE, is_forwardable=True),
    protocol.ViewChange: MessageKind("VIEW-CHANGE", _PEERS, _SIGNATURE, is_forwardable=True),
    protocol.NewView: MessageKind("NEW-VIEW", _PEERS, _SIGNATURE, is_forwardable=True),
    protocol.Status: MessageKind("STATUS", _PEERS, _VECTOR, is_signed_on_demand=True),
    protocol.Decided: MessageKind("DECIDED", _PEERS, _SINGLE, is_signed_on_demand=True),
    protocol.FetchBatches: MessageKind("FETCH-BATCHES", _PEERS, _SINGLE, is_signed_on_demand=True),
    protocol.Batches: MessageKind("BATCHES", _PEERS, _SINGLE, is_signed_on_demand=True),
    protocol.FetchState: MessageKind("FETCH", _PEERS, _SINGLE, is_signed_on_demand=True),
    # DATA includes the paper's META-DATA: both are nodes of a checkpoint's tree.
    protocol.StatePieces: MessageKind("DATA", _PEERS, _SINGLE, is_signed_on_demand=True),
    protocol.NewKey: MessageKind("NEW-KEY", _PEERS, _SIGNATURE, is_forwardable=True),
    protocol.Stuck: MessageKind("STUCK", _PEERS, _SIGNATURE, is_forwardable=True),
    protocol.NewConfiguration: MessageKind("NEW-CONFIGURATION", _PEERS, _SIGNATURE),
    reads.Read: MessageKind("READ", _FROM_CLIENT, _VECTOR),
    reads.ReadReply: MessageKind("READ-REPLY", _TO_CLIENT, _SINGLE),
    reads.Await: MessageKind("AWAIT", _FROM_CLIENT, _VECTOR),
    protocol.Inspect: MessageKind("INSPECT", _FROM_CLIENT, _SINGLE),
    protocol.Inspection: MessageKind("INSPECTION", _TO_CLIENT, _SINGLE),
    protocol.StepDown: MessageKind("STEP-DOWN", _FROM_CLIENT, _SINGLE),
    protocol.FetchBackup: MessageKind("FETCH-BACKUP", _FROM_CLIENT, _SINGLE),
    protocol.BackupPieces: MessageKind("BACKUP-PIECES", _TO_CLIENT, _SINGLE),
    protocol.FetchLog: MessageKind("FETCH-LOG", _FROM_CLIENT, _SINGLE),
    # A newcomer does not learn the ephemeral keys for MACs to clients.
    protocol.LogEntries: MessageKind("LOG-ENTRIES", _TO_CLIENT, _SIGNATURE),
    proofs.Attest: MessageKind("ATTEST", _FROM_CLIENT, _SINGLE),
    proofs.FetchEvidence: MessageKind("FETCH-EVIDENCE", _FROM_CLIENT, _SINGLE),
    proofs.Complaint: MessageKind("COMPLAINT", _FROM_CLIENT, _SINGLE),
}


def may_send(replica_id: int | None, public_key: bytes, message: Message) -> bool:
    """Whether the replica *replica_id*, or else the client, with this key may send an authentic *message* to a replica.

    Each sends its own messages. A replica also passes on those that are forwardable.
    """
    kind = MESSAGE_KINDS[type(message)]
    if kind.is_forwardable and replica_id is not None:
        return True
    if kind.direction is _FROM_CLIENT:
        return message.client == public_key  # type: ignore[union-attr]
    return kind.direction is _PEERS and message.replica == replica_id  # type: ignore[union-attr]
