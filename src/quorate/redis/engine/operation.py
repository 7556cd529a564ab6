"""The wire format of the operations that gateways send to the Redis service, and of their results."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Annotated, ClassVar, Literal

import msgspec

from quorate import features
from quorate.errors import MalformedMessage
from quorate.messages.codec import decode_as

DATABASES = 16
"""The number of databases, as in a Redis server with default settings."""

DatabaseNumber = Annotated[int, msgspec.Meta(ge=0, lt=DATABASES)]
Protocol = Literal[2, 3]
"""The version of RESP that the replies are written in."""


class Pipeline(msgspec.Struct, tag="P", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """A sequence of commands. The result is their concatenated replies.

    `commands` holds RESP arrays of bulk strings, one after the other. Commands about the connection itself stay at the
    gateway. Only SELECT is executed here too, for the rest of the operation.
    """

    database: DatabaseNumber
    protocol: Protocol
    commands: bytes


class Watched(msgspec.Struct, array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """A WATCHed key, with the version from `Versions` that it must still have."""

    database: DatabaseNumber
    key: bytes
    version: int


class Transaction(msgspec.Struct, tag="T", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Commands that are executed as one EXEC. The result is the array of their replies. If one of the watched keys has
    another version by now, nothing is executed, and the result is the null array."""

    database: DatabaseNumber
    protocol: Protocol
    commands: bytes
    watched: list[Watched]


class Versions(msgspec.Struct, tag="V", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Asks for the versions of keys. Use `decode_versions` for the result.

    A version is a number that changes with every change of the key. 0 means that there is no such key.
    """

    keys: list[tuple[DatabaseNumber, bytes]]


class Messages(msgspec.Struct, tag="M", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Asks for the published messages after the one with this number. Use `decode_heard` for the result.

    If `after` is None, the result has only the newest message's number, from which a new subscriber starts.
    """

    after: Annotated[int, msgspec.Meta(ge=0)] | None


class Tails(msgspec.Struct, tag="S", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Asks for the newest ids of streams. Use `decode_tails` for the result."""

    keys: list[tuple[DatabaseNumber, bytes]]


class Message(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A published message."""

    number: int
    is_sharded: bool
    """Whether the message came from SPUBLISH."""
    channel: bytes
    text: bytes


class Forgotten(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A channel with messages that the replicas have dropped."""

    name: bytes
    is_whole: bool
    """Whether `name` is a complete channel name, rather than a prefix."""
    number: int
    """The number of the newest dropped message."""


class Heard(msgspec.Struct, array_like=True, frozen=True):
    """The result of a `Messages` operation."""

    position: int
    """The cursor for the next `Messages` query."""
    are_missing: bool
    """Whether some requested messages were already discarded."""
    messages: list[Message]
    forgotten: list[Forgotten] | None = None
    """The channels of the dropped messages, or None if they are unknown."""


class Track(msgspec.Struct, tag="K", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Asks replicas to track key changes for a minute. Use `decode_position` for the result."""


class Changes(msgspec.Struct, tag="C", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Asks which keys have changed since the operation with this number. Use `decode_changed` for the result."""

    after: Annotated[int, msgspec.Meta(ge=0)]


class Change(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The keys changed by one operation."""

    source: bytes
    """The sender's tag from `Sourced`, or empty."""
    keys: list[bytes] | None
    """The keys, in any database. None: all keys may have changed."""


class Changed(msgspec.Struct, array_like=True, frozen=True):
    """The result of a `Changes` operation."""

    position: int
    """The cursor for the next `Changes` query."""
    are_missing: bool
    """Whether some changes were discarded or never tracked."""
    changes: list[Change]


class Sourced(msgspec.Struct, tag="O", array_like=True, forbid_unknown_fields=True, frozen=True):
    """An operation tagged with its sender, which can then recognise its own writes in `Changes`."""

    source: Annotated[bytes, msgspec.Meta(max_length=16)]
    operation: bytes
    """A `Pipeline`, a `Transaction` or a `Waiting`, encoded."""


class Restricted(msgspec.Struct, tag="R", array_like=True, forbid_unknown_fields=True, frozen=True):
    """An operation with a list of commands that its scripts may not call. It needs state format 3."""

    denied: Annotated[list[str], msgspec.Meta(max_length=1024)]
    """The forbidden commands, such as `flushall` and `xinfo|stream`."""
    operation: bytes
    """The wrapped operation, encoded."""


class Waiting(msgspec.Struct, tag="W", array_like=True, forbid_unknown_fields=True, frozen=True):
    """One attempt at a blocking command, such as BLPOP.

    If the reply is null, the replicas register the gateway's wait queue at the command's keys (`lines`).
    """

    line: Annotated[bytes, msgspec.Meta(max_length=16)]
    """Id of the wait queue: the clients of one gateway that wait for the same thing."""
    since: Annotated[int, msgspec.Meta(ge=1)]
    """When the client began to wait, in microseconds since 1970."""
    following: Annotated[int, msgspec.Meta(ge=0)] | None
    """When the wait queue's next client began to wait: 0 if there is none, or None if this client is not first."""
    pipeline: Pipeline
    """The blocking command."""


class Leave(msgspec.Struct, tag="L", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Unregisters an empty wait queue from its keys. The result is empty."""

    line: Annotated[bytes, msgspec.Meta(max_length=16)]
    database: DatabaseNumber
    keys: list[bytes]


class Turn(msgspec.Struct, tag="N", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Asks whether the first client of a wait queue could pop now. The answer is `NOTHING`, `NOW` or `LATER`."""

    NOTHING: ClassVar[bytes] = b"0"
    """No element is available."""
    NOW: ClassVar[bytes] = b"1"
    """The client may pop now."""
    LATER: ClassVar[bytes] = b"2"
    """Elements are available, but earlier waiters come first."""

    line: Annotated[bytes, msgspec.Meta(max_length=16)]
    since: Annotated[int, msgspec.Meta(ge=1)]
    database: DatabaseNumber
    are_sorted: bool
    """Whether the client waits for sorted sets, and not for lists."""
    keys: list[bytes]


Question = Versions | Messages | Tails | Changes | Turn
"""The read-only queries that a gateway makes for itself."""
Operation = Pipeline | Transaction | Question | Track | Waiting | Leave


_encode = msgspec.msgpack.Encoder().encode
_decode: Callable[[bytes], Operation | Sourced] = msgspec.msgpack.Decoder(Operation | Sourced).decode
_decode_first_format: Callable[[bytes], Operation] = msgspec.msgpack.Decoder(Pipeline | Transaction | Versions).decode
"""Decoder for state format 1. It rejects newer operations, as replicas of version 0.1 do."""
_decode_commands: Callable[[bytes], Operation] = msgspec.msgpack.Decoder(Pipeline | Transaction | Waiting).decode
_decode_restricted = msgspec.msgpack.Decoder(Restricted).decode
_RESTRICTED = _encode(Restricted([], b""))[:3]
_decode_tails = msgspec.msgpack.Decoder(list[bytes]).decode
_decode_heard = msgspec.msgpack.Decoder(Heard).decode
_decode_changed = msgspec.msgpack.Decoder(Changed).decode
_decode_position = msgspec.msgpack.Decoder(int).decode
_decode_versions = msgspec.msgpack.Decoder(list[int]).decode


def encode_operation(operation: Operation | Sourced | Restricted) -> bytes:
    """Encode an operation for a request."""
    return _encode(operation)


def encode_command(words: Sequence[bytes]) -> bytes:
    """A command as Redis clients send it: an array of bulk strings."""
    return b"*%d\r\n%b" % (len(words), b"".join([b"$%d\r\n%b\r\n" % (len(word), word) for word in words]))


def decode_operation(data: bytes, state_format: int = 2) -> Operation:
    """Decode an operation. Raises MalformedMessage if it is invalid in *state_format*."""
    return decode_sourced(data, state_format)[1]


def decode_sourced(data: bytes, state_format: int = 2) -> tuple[bytes, Operation]:
    """Decode an operation into (source, operation). The source is usually empty. Raises MalformedMessage."""
    try:
        operation = _decode(data) if state_format >= features.EXTENDED_OPERATIONS else _decode_first_format(data)
        if not isinstance(operation, Sourced):
            return b"", operation
        return operation.source, _decode_commands(operation.operation)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise no_operation(error, state_format) from None


def unwrap_restricted(data: bytes, state_format: int) -> tuple[frozenset[str], bytes]:
    """Return the commands denied to scripts (usually none) and the inner operation. Raises MalformedMessage."""
    if state_format < features.SCRIPT_PERMISSIONS or not data.startswith(_RESTRICTED):
        return frozenset(), data
    try:
        restricted = _decode_restricted(data)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise no_operation(error, state_format) from None
    return frozenset(restricted.denied), restricted.operation


def no_operation(error: Exception, state_format: int) -> MalformedMessage:
    """Return the error for an undecodable operation. Its text becomes a result, so it must not depend on msgspec's
    version. Before format 3 it quotes msgspec, except for the one message that varies."""
    if state_format >= features.PORTABLE_DECODE_ERRORS:
        return MalformedMessage("not a Redis operation")
    reason = "Invalid UTF-8 encoded string" if isinstance(error, UnicodeDecodeError) else error
    return MalformedMessage(f"not a Redis operation: {reason}")


def encode_versions(versions: list[int]) -> bytes:
    """Encode the result of a `Versions` operation."""
    return _encode(versions)


def decode_versions(result: bytes) -> list[int]:
    """Decode the result of a `Versions` operation. Raises MalformedMessage."""
    return decode_as(_decode_versions, result, "a list of versions")


def encode_heard(heard: Heard) -> bytes:
    """Encode the result of a `Messages` operation."""
    if heard.forgotten is None:  # as in format 2
        return _encode((heard.position, heard.are_missing, heard.messages))
    return _encode(heard)


def decode_heard(result: bytes) -> Heard:
    """Decode the result of a `Messages` operation. Raises MalformedMessage."""
    return decode_as(_decode_heard, result, "a list of messages")


def encode_tails(ids: list[bytes]) -> bytes:
    """Encode the result of a `Tails` operation."""
    return _encode(ids)


def decode_tails(result: bytes) -> list[bytes]:
    """Decode the result of a `Tails` operation. Raises MalformedMessage."""
    return decode_as(_decode_tails, result, "a list of ids")


def encode_changed(changed: Changed) -> bytes:
    """Encode the result of a `Changes` operation."""
    return _encode(changed)


def decode_changed(result: bytes) -> Changed:
    """Decode the result of a `Changes` operation. Raises MalformedMessage."""
    return decode_as(_decode_changed, result, "a list of changes")


def encode_position(position: int) -> bytes:
    """Encode the result of a `Track` operation."""
    return _encode(position)


def decode_position(result: bytes) -> int:
    """Decode the result of a `Track` operation. Raises MalformedMessage."""
    return decode_as(_decode_position, result, "a number")
