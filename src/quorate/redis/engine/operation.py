"""What a gateway asks of the Redis service. Operations are written at the gateway and read at every replica."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Annotated, ClassVar, Literal, TypeVar

import msgspec

from quorate import features
from quorate.errors import MalformedMessage

DATABASES = 16
"""The number of databases, as in a Redis server with default settings."""

DatabaseNumber = Annotated[int, msgspec.Meta(ge=0, lt=DATABASES)]
Protocol = Literal[2, 3]
"""The version of RESP that the replies are written in."""


class Pipeline(msgspec.Struct, tag="P", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """Commands that are executed one after the other. The result is all their replies, one behind the other.

    `commands` holds RESP arrays of bulk strings, one after the other. Commands about the connection itself stay at the
    gateway. Only SELECT is executed here too, for the rest of the operation.
    """

    database: DatabaseNumber
    protocol: Protocol
    commands: bytes


class Watched(msgspec.Struct, array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """A key that must still be as it was when a `Versions` operation gave this version of it."""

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

    None asks only for the number of the newest message. Whoever subscribes now gets everything after that one.
    """

    after: Annotated[int, msgspec.Meta(ge=0)] | None


class Tails(msgspec.Struct, tag="S", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Asks for the newest ids of streams. Use `decode_tails` for the result."""

    keys: list[tuple[DatabaseNumber, bytes]]


class Message(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A published message."""

    number: int
    is_sharded: bool
    """Whether SPUBLISH has sent it."""
    channel: bytes
    text: bytes


class Forgotten(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A channel that had messages which the replicas no longer have."""

    name: bytes
    is_whole: bool
    """Whether this is the channel. If not, it stands for all channels that begin with it."""
    number: int
    """The newest of these messages."""


class Heard(msgspec.Struct, array_like=True, frozen=True):
    """The result of a `Messages` operation."""

    position: int
    """The number after which to ask next."""
    are_missing: bool
    """Whether the replicas have already forgotten some of the messages that were asked for."""
    messages: list[Message]
    forgotten: list[Forgotten] | None = None
    """The channels of those that are missing. None: they may have been on any."""


class Track(msgspec.Struct, tag="K", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Asks the replicas to note for a minute which keys change. Use `decode_position` for the result."""


class Changes(msgspec.Struct, tag="C", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Asks which keys have changed since the operation with this number. Use `decode_changed` for the result."""

    after: Annotated[int, msgspec.Meta(ge=0)]


class Change(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """What one operation has changed."""

    source: bytes
    """Who has sent the operation, as `Sourced` says. Empty: it does not say."""
    keys: list[bytes] | None
    """The keys, in any database. None: all keys may have changed."""


class Changed(msgspec.Struct, array_like=True, frozen=True):
    """The result of a `Changes` operation."""

    position: int
    """The number after which to ask next."""
    are_missing: bool
    """Whether the replicas have forgotten some of the changes, or have not noted them."""
    changes: list[Change]


class Sourced(msgspec.Struct, tag="O", array_like=True, forbid_unknown_fields=True, frozen=True):
    """An operation of somebody who wants to recognise its own changes among all `Changes`."""

    source: Annotated[bytes, msgspec.Meta(max_length=16)]
    operation: bytes
    """A `Pipeline`, a `Transaction` or a `Waiting`, encoded."""


class Restricted(msgspec.Struct, tag="R", array_like=True, forbid_unknown_fields=True, frozen=True):
    """An operation whose scripts may not call all commands. It needs format 3 of the state."""

    denied: Annotated[list[str], msgspec.Meta(max_length=1024)]
    """Names such as `flushall` and `xinfo|stream`."""
    operation: bytes
    """Another operation, encoded."""


class Waiting(msgspec.Struct, tag="W", array_like=True, forbid_unknown_fields=True, frozen=True):
    """A command that waits until there is something, such as BLPOP. The result is its reply. If it is nothing, the
    replicas note that the line waits (`lines`)."""

    line: Annotated[bytes, msgspec.Meta(max_length=16)]
    """Which clients wait together: those that wait for the same at one gateway."""
    since: Annotated[int, msgspec.Meta(ge=1)]
    """Since when the client waits, in microseconds since 1970."""
    following: Annotated[int, msgspec.Meta(ge=0)] | None
    """The same for the next client in the line. 0: there is none. None: the client comes behind those in the line."""
    pipeline: Pipeline
    """The command."""


class Leave(msgspec.Struct, tag="L", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Nobody stands in the line any more. The result is empty."""

    line: Annotated[bytes, msgspec.Meta(max_length=16)]
    database: DatabaseNumber
    keys: list[bytes]


class Turn(msgspec.Struct, tag="N", array_like=True, forbid_unknown_fields=True, frozen=True):
    """Asks whether the first client of a line could take something now. The answer is one of these three."""

    NOTHING: ClassVar[bytes] = b"0"
    """There is nothing."""
    NOW: ClassVar[bytes] = b"1"
    """It could."""
    LATER: ClassVar[bytes] = b"2"
    """There is something, but others were there before."""

    line: Annotated[bytes, msgspec.Meta(max_length=16)]
    since: Annotated[int, msgspec.Meta(ge=1)]
    database: DatabaseNumber
    are_sorted: bool
    """Whether the client waits for sorted sets, and not for lists."""
    keys: list[bytes]


Question = Versions | Messages | Tails | Changes | Turn
"""What a gateway needs to know itself. It changes nothing."""
Operation = Pipeline | Transaction | Question | Track | Waiting | Leave

Result = TypeVar("Result")

_encode = msgspec.msgpack.Encoder().encode
_decode: Callable[[bytes], Operation | Sourced] = msgspec.msgpack.Decoder(Operation | Sourced).decode
_decode_first_format: Callable[[bytes], Operation] = msgspec.msgpack.Decoder(Pipeline | Transaction | Versions).decode
"""Version 0.1 answers other operations with an error. So do newer replicas as long as some of that version take
part."""
_decode_commands: Callable[[bytes], Operation] = msgspec.msgpack.Decoder(Pipeline | Transaction | Waiting).decode
_decode_restricted = msgspec.msgpack.Decoder(Restricted).decode
_RESTRICTED = _encode(Restricted([], b""))[:3]
_decode_tails = msgspec.msgpack.Decoder(list[bytes]).decode
_decode_heard = msgspec.msgpack.Decoder(Heard).decode
_decode_changed = msgspec.msgpack.Decoder(Changed).decode
_decode_position = msgspec.msgpack.Decoder(int).decode
_decode_versions = msgspec.msgpack.Decoder(list[int]).decode


def encode_operation(operation: Operation | Sourced | Restricted) -> bytes:
    """The bytes to have ordered."""
    return _encode(operation)


def encode_command(words: Sequence[bytes]) -> bytes:
    """A command as Redis clients send it: an array of bulk strings."""
    return b"*%d\r\n%b" % (len(words), b"".join([b"$%d\r\n%b\r\n" % (len(word), word) for word in words]))


def decode_operation(data: bytes, state_format: int = 2) -> Operation:
    """The operation in these bytes. Raises MalformedMessage if there is none in this format of the replicated state."""
    return decode_sourced(data, state_format)[1]


def decode_sourced(data: bytes, state_format: int = 2) -> tuple[bytes, Operation]:
    """The operation in these bytes and its source, which is usually empty. Raises MalformedMessage."""
    try:
        operation = _decode(data) if state_format >= features.EXTENDED_OPERATIONS else _decode_first_format(data)
        if not isinstance(operation, Sourced):
            return b"", operation
        return operation.source, _decode_commands(operation.operation)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise no_operation(error, state_format) from None


def unwrap_restricted(data: bytes, state_format: int) -> tuple[frozenset[str], bytes]:
    """The commands that scripts may not call, usually none, and the operation itself. Raises MalformedMessage."""
    if state_format < features.SCRIPT_PERMISSIONS or not data.startswith(_RESTRICTED):
        return frozenset(), data
    try:
        restricted = _decode_restricted(data)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise no_operation(error, state_format) from None
    return frozenset(restricted.denied), restricted.operation


def no_operation(error: Exception, state_format: int) -> MalformedMessage:
    """The decoder has refused an operation. The text becomes a result, so it must not depend on the decoder's version.
    Before format 3 it is the decoder's own, but for the one that its versions word differently."""
    if state_format >= features.PORTABLE_DECODE_ERRORS:
        return MalformedMessage("not a Redis operation")
    reason = "Invalid UTF-8 encoded string" if isinstance(error, UnicodeDecodeError) else error
    return MalformedMessage(f"not a Redis operation: {reason}")


def _read(decode: Callable[[bytes], Result], result: bytes, what: str) -> Result:
    """What the replicas returned. Raises MalformedMessage if it is not *what* it should be."""
    try:
        return decode(result)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise MalformedMessage(f"not {what}: {error}") from None


def encode_versions(versions: list[int]) -> bytes:
    """The result of a `Versions` operation."""
    return _encode(versions)


def decode_versions(result: bytes) -> list[int]:
    """The versions that a `Versions` operation returned; MalformedMessage when the result holds none."""
    return _read(_decode_versions, result, "a list of versions")


def encode_heard(heard: Heard) -> bytes:
    """The result of a `Messages` operation."""
    if heard.forgotten is None:  # as in format 2
        return _encode((heard.position, heard.are_missing, heard.messages))
    return _encode(heard)


def decode_heard(result: bytes) -> Heard:
    """What a `Messages` operation returned; MalformedMessage when the result is nothing of the kind."""
    return _read(_decode_heard, result, "a list of messages")


def encode_tails(ids: list[bytes]) -> bytes:
    """The result of a `Tails` operation."""
    return _encode(ids)


def decode_tails(result: bytes) -> list[bytes]:
    """The ids that a `Tails` operation returned; MalformedMessage when the result holds none."""
    return _read(_decode_tails, result, "a list of ids")


def encode_changed(changed: Changed) -> bytes:
    """The result of a `Changes` operation."""
    return _encode(changed)


def decode_changed(result: bytes) -> Changed:
    """What a `Changes` operation returned. Raises MalformedMessage if the result is nothing of the kind."""
    return _read(_decode_changed, result, "a list of changes")


def encode_position(position: int) -> bytes:
    """The result of a `Track` operation."""
    return _encode(position)


def decode_position(result: bytes) -> int:
    """The number that a `Track` operation returned. Raises MalformedMessage if the result is none."""
    return _read(_decode_position, result, "a number")
