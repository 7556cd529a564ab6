"""Recovery requests. They are operations that are ordered like all others, in session 0, in the name of the replica
that recovers and with its signature. The request's timestamp is the counter of the replica's new session keys."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import Struct

from quorate.errors import MalformedMessage
from quorate.messages.protocol import REPLICAS_MAX, Half, Natural, ReplicaId, Request


class Recover(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=1):
    """Raise this replica's recovery epoch. From now on its session keys follow from this half. Nobody knew it
    before, so nobody had this request before the replica began to recover."""

    half: Half


class RecoverLater(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=3):
    """The same after a change of members. Each configuration begins without recoveries, and so without counters. The
    number keeps anybody from replaying a request of an earlier one (MEMBER-11)."""

    half: Half
    configuration: Natural


class Recovery(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A row of the table of recoveries: the last one of a replica."""

    replica: ReplicaId
    epoch: Natural
    """The sequence number at which its recovery request was executed."""
    counter: Natural
    half: Half
    time: Natural
    """The agreed time then."""


_ERRORS: Final = (msgspec.DecodeError, RecursionError, UnicodeDecodeError)
_operations: msgspec.msgpack.Decoder[Recover | RecoverLater] = msgspec.msgpack.Decoder(Recover | RecoverLater)
_tables: msgspec.msgpack.Decoder[tuple[Recovery, ...]] = msgspec.msgpack.Decoder(tuple[Recovery, ...])


def recovery_request(replica_key: bytes, counter: int, half: bytes, configuration: int = 0) -> Request:
    """What a replica asks for that recovers."""
    operation = RecoverLater(half, configuration) if configuration else Recover(half)
    return Request(replica_key, 0, counter, (msgspec.msgpack.encode(operation),))


def half_of(request: Request, configuration: int = 0) -> bytes | None:
    """The half in a recovery request; None: it is none of this configuration."""
    if request.session != 0 or len(request.operations) != 1:
        return None
    try:
        operation = _operations.decode(request.operations[0])
    except _ERRORS:
        return None
    if isinstance(operation, RecoverLater):
        return operation.half if 0 < operation.configuration == configuration else None
    return None if configuration else operation.half


def encode_recoveries(rows: tuple[Recovery, ...]) -> bytes:
    """The bytes of the table; none when nobody ever recovered."""
    return msgspec.msgpack.encode(rows) if rows else b""


def decode_recoveries(data: bytes) -> tuple[Recovery, ...]:
    """The rows in *data*, or MalformedMessage."""
    try:
        rows = _tables.decode(data) if data else ()
    except _ERRORS as error:
        raise MalformedMessage(f"not a table of recoveries: {error}") from None
    if len(rows) > REPLICAS_MAX:
        raise MalformedMessage("more recoveries than replicas")
    return rows
