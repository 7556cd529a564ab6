"""Recovery requests. They are operations that are ordered like all others, in session 0, in the name of the replica
that recovers and with its signature. The request's timestamp is the counter of the replica's new session keys."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from quorate.errors import MalformedMessage
from quorate.messages.codec import DECODE_ERRORS, decode_as
from quorate.messages.protocol import REPLICAS_MAX, Natural, PublicKeyShare, ReplicaId, Request


class Recover(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=1):
    """Raise the sender's recovery epoch, and derive its session keys from `key_share`. The share is fresh, so
    nobody can have had this request before the recovery began."""

    key_share: PublicKeyShare


class RecoverLater(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=3):
    """`Recover` for configurations after the first. Counters restart in each configuration, so its number is included
    to prevent replays (MEMBER-11)."""

    key_share: PublicKeyShare
    configuration: Natural


class Recovery(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A replica's latest recovery, as a row of the recovery table."""

    replica: ReplicaId
    epoch: Natural
    """The sequence number at which its recovery request was executed."""
    counter: Natural
    key_share: PublicKeyShare
    time: Natural
    """The agreed time of that execution."""


_operations: msgspec.msgpack.Decoder[Recover | RecoverLater] = msgspec.msgpack.Decoder(Recover | RecoverLater)
_tables: msgspec.msgpack.Decoder[tuple[Recovery, ...]] = msgspec.msgpack.Decoder(tuple[Recovery, ...])


def recovery_request(replica_key: bytes, counter: int, key_share: bytes, configuration: int = 0) -> Request:
    """Build a replica's recovery request."""
    operation = RecoverLater(key_share, configuration) if configuration else Recover(key_share)
    return Request(replica_key, 0, counter, (msgspec.msgpack.encode(operation),))


def key_share_of(request: Request, configuration: int = 0) -> bytes | None:
    """Return the key share in a request, or None unless it is a recovery request for this configuration."""
    if request.session != 0 or len(request.operations) != 1:
        return None
    try:
        operation = _operations.decode(request.operations[0])
    except DECODE_ERRORS:
        return None
    if isinstance(operation, RecoverLater):
        return operation.key_share if 0 < operation.configuration == configuration else None
    return None if configuration else operation.key_share


def encode_recoveries(rows: tuple[Recovery, ...]) -> bytes:
    """Encode the recovery table. An empty table encodes as no bytes."""
    return msgspec.msgpack.encode(rows) if rows else b""


def decode_recoveries(data: bytes) -> tuple[Recovery, ...]:
    """Decode the recovery table. Raises MalformedMessage."""
    rows = decode_as(_tables.decode, data, "a table of recoveries") if data else ()
    if len(rows) > REPLICAS_MAX:
        raise MalformedMessage("more recoveries than replicas")
    return rows
