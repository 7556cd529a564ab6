"""Encodes calls and answers. A call is MessagePack. An answer is a one-byte errno, or 0 followed by the result."""

from __future__ import annotations

from functools import reduce
from operator import or_
from stat import S_ISDIR
from typing import TYPE_CHECKING, Annotated, Final, TypeAlias

import msgspec
from msgspec import Meta, Struct

from quorate.files.protocol import limits, results
from quorate.files.protocol.errors import Errno, Refused
from quorate.files.protocol.operations import Id, Number, Operation, Query

OPERATIONS: Final = tuple(one for one in (*Query.__subclasses__(), *Operation.__subclasses__()) if one is not Query)

if TYPE_CHECKING:
    AnyOperation: TypeAlias = Operation[results.Result]
else:
    AnyOperation = reduce(or_, OPERATIONS)  # the decoder needs the union

_SUCCESS: Final = b"\0"
_LONG_ARRAY: Final = b"\xdc\x00"
"""MessagePack's header of an array with a 16-bit length, without the low byte."""


class Caller(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The POSIX identity for which a client acts. Replicas trust it within the volumes that the client may use."""

    uid: Id = 0
    gid: Id = 0
    groups: Annotated[tuple[Id, ...], Meta(max_length=limits.GROUPS_MAX)] = ()

    def rights(self, mode: int, uid: int, gid: int) -> int:
        """Return this user's permissions on a file, as a mask of `os.R_OK`, `os.W_OK` and `os.X_OK`."""
        if self.uid == 0:
            return 7 if S_ISDIR(mode) or mode & 0o111 else 6
        if self.uid == uid:
            return mode >> 6 & 7
        return mode >> 3 & 7 if gid == self.gid or gid in self.groups else mode & 7


class Call(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An operation, and on whose behalf it runs."""

    operation: AnyOperation
    caller: Caller = Caller()
    after: Annotated[tuple[AnyOperation, ...], Meta(max_length=limits.STEPS_MAX)] = ()
    """Operations that run before `operation`. The call is atomic: if any of them fails, none takes effect."""
    lease: Number = 0
    """If not 0, the call fails unless this lease is active."""
    token: Annotated[bytes, Meta(max_length=limits.TOKEN_BYTES_MAX)] = b""
    """An optional idempotency token.

    A recent identical call from the same client is answered without executing again.
    """

    @property
    def only_reads(self) -> bool:
        """Whether the call changes nothing."""
        return all(isinstance(step, Query) for step in (*self.after, self.operation))


_encode = msgspec.msgpack.Encoder().encode
_decode_call = msgspec.msgpack.Decoder(Call).decode
_decode_result = msgspec.msgpack.Decoder(reduce(or_, results.Result.__subclasses__())).decode


def encode_call(call: Call, *, can_wait: bool = False) -> bytes:
    """Encode a call. With *can_wait*, the client promises to retry after EINPROGRESS.

    Replicas of 0.3 refuse a call with a further field. So the flag is the longer form of the array's header, which they
    accept, and which no client of 0.3 sends."""
    data = _encode(call)
    return _LONG_ARRAY + bytes([len(Call.__struct_fields__)]) + memoryview(data)[1:] if can_wait else data


def can_wait(data: bytes) -> bool:
    """Whether a call was encoded with `can_wait=True`."""
    return data.startswith(_LONG_ARRAY)


def decode_call(data: bytes) -> Call | None:
    """Decode a call. Return None if it is malformed."""
    try:
        return _decode_call(data)
    except (msgspec.DecodeError, UnicodeDecodeError):
        return None


def why_unprovable(data: bytes) -> str | None:
    """Return the reason why a call cannot have a receipt, or None if it can."""
    call = decode_call(data)
    if call is None or not call.token or call.only_reads:
        return None
    return "a file call with a token may get an earlier call's answer without being executed: send it without a token"


def encode_answer(outcome: results.Result | Errno) -> bytes:
    """Encode a result or an errno as the service's reply."""
    return bytes([outcome]) if isinstance(outcome, Errno) else _SUCCESS + _encode(outcome)


def is_refusal(answer: bytes) -> bool:
    """Whether an answer is an errno."""
    return not answer.startswith(_SUCCESS)


def decode_answer(answer: bytes) -> results.Result:
    """Decode the service's reply. Raises Refused for an errno, and ValueError if the reply is malformed."""
    if is_refusal(answer):
        [number] = answer
        raise Refused(Errno(number))
    try:
        result: results.Result = _decode_result(memoryview(answer)[1:])
    except msgspec.DecodeError as error:
        raise ValueError(str(error)) from error
    return result
