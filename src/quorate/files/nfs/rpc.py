"""ONC RPC (RFC 5531) over TCP: record marking, call headers and replies."""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

from quorate.files.nfs.xdr import Malformed, Reader, words
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.limits import TRANSFER_BYTES_MAX

MARK_BYTES: Final = 4
RECORD_BYTES_MAX: Final = TRANSFER_BYTES_MAX + 4096
"""Maximum RPC record size: the largest write plus headers."""
AUTH_NONE: Final = 0
AUTH_SYS: Final = 1
NOBODY: Final = Caller(65534, 65534)

_LAST_FRAGMENT: Final = 1 << 31
_VERSION: Final = 2
_CALL, _REPLY = 0, 1
_ACCEPTED, _DENIED = 0, 1
_RPC_MISMATCH, _AUTH_ERROR = 0, 1
_AUTH_BADCRED: Final = 1
_AUTH_BYTES_MAX: Final = 400
_MACHINE_NAME_BYTES_MAX: Final = 255
_GROUPS_MAX: Final = 16


class Outcome(IntEnum):
    """`accept_stat`: whether the procedure was run."""

    SUCCESS = 0
    PROG_UNAVAIL = 1
    PROG_MISMATCH = 2
    PROC_UNAVAIL = 3
    GARBAGE_ARGS = 4


class Call(NamedTuple):
    """A call whose header has been read."""

    xid: int
    """The RPC transaction id, reused by retransmissions."""
    program: int
    version: int
    procedure: int
    caller: Caller
    arguments: Reader


class Denied(Exception):
    """A call has a version of RPC or credentials that are not supported."""

    def __init__(self, xid: int, *reason: int) -> None:
        super().__init__(xid, *reason)
        self.reply: Final = words(xid, _REPLY, _DENIED, *reason)


def read_mark(mark: bytes, received: int) -> tuple[int, bool]:
    """Parse a record mark into (fragment size, is_last). *received* is the size of the record so far.

    Raises Malformed for an oversized record or an empty non-final fragment, before its bytes are awaited.
    """
    is_last, size = divmod(int.from_bytes(mark), _LAST_FRAGMENT)
    if received + size > RECORD_BYTES_MAX:
        raise Malformed(f"a record has more than {RECORD_BYTES_MAX} bytes")
    if not size and not is_last:
        raise Malformed("a fragment is empty")
    return size, bool(is_last)


def mark_of(record: bytes) -> bytes:
    """Return the record mark for sending *record* as one fragment."""
    return words(_LAST_FRAGMENT | len(record))


def read_call(record: bytes) -> Call:
    """Parse a call header. Raises Denied, or Malformed if it is not a call and cannot be answered."""
    reader = Reader(record)
    xid = reader.word()
    if reader.word() != _CALL:
        raise Malformed("the message is no call")
    if reader.word() != _VERSION:
        raise Denied(xid, _RPC_MISMATCH, _VERSION, _VERSION)
    program, version, procedure = reader.word(), reader.word(), reader.word()
    try:
        caller = _read_caller(reader)
        _read_authentication(reader)  # the verifier, which neither flavour uses
    except Malformed:
        raise Denied(xid, _AUTH_ERROR, _AUTH_BADCRED) from None
    return Call(xid, program, version, procedure, caller, reader)


def reply(call: Call, outcome: Outcome, body: bytes = b"") -> bytes:
    """The reply to a call that was not denied."""
    return words(call.xid, _REPLY, _ACCEPTED, AUTH_NONE, 0, outcome) + body


def _read_authentication(reader: Reader) -> tuple[int, Reader]:
    return reader.word(), Reader(reader.opaque(_AUTH_BYTES_MAX))


def _read_caller(reader: Reader) -> Caller:
    flavour, body = _read_authentication(reader)
    if flavour == AUTH_NONE:
        return NOBODY
    if flavour != AUTH_SYS:
        raise Malformed(f"credentials of flavour {flavour}")
    _stamp, _machine = body.word(), body.opaque(_MACHINE_NAME_BYTES_MAX)
    uid, gid = body.word(), body.word()
    return Caller(uid, gid, tuple(body.word() for _ in range(body.word(_GROUPS_MAX))))
