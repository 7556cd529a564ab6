"""Failure reasons: a code for programs, and a text for people. Texts may be reworded at any time."""

from __future__ import annotations

from enum import StrEnum, auto
from typing import Final, NamedTuple


class Code(StrEnum):
    """The causes that callers tell apart. Reports carry their names, so they must not be renamed."""

    OTHER = auto()
    CONNECTION_REFUSED = auto()
    HANDSHAKE_CLOSED = auto()
    HANDSHAKE_SILENT = auto()
    """The peer's kernel has accepted the connection, so a process listens there, but that has not answered."""
    JUST_STARTED = auto()
    """One end of a link has had no time to connect."""
    FRAME_TOO_LARGE = auto()
    OVERLOADED = auto()
    DUPLICATE = auto()
    """Two processes with one replica's key take each other's link."""
    OTHER_CLUSTER = auto()
    OTHER_CONFIGURATION = auto()
    OTHER_TRANSPORT = auto()
    OTHER_VERSION = auto()
    OUTDATED_PEER = auto()
    TOO_MANY_CONNECTIONS = auto()
    TOO_MANY_FILES = auto()
    OWN_KEY_REFUSED = auto()
    OWN_CERTIFICATE_REFUSED = auto()
    CERTIFICATE_EXPIRED = auto()
    CERTIFICATE_NOT_YET_VALID = auto()
    CERTIFICATE_UNTRUSTED = auto()
    CERTIFICATE_INVALID = auto()
    WRONG_SESSION_KEY = auto()
    """A replica's MAC does not match. Unlike a wrong signature, that is expected during key rotation (KEY-2)."""
    PASSED_ON = auto()
    """A MAC does not match in a message that may have been relayed. The relaying replica could not have checked it."""
    STORAGE_DAMAGED = auto()
    NATIVE_CRASHED = auto()
    REPLY_TOO_LARGE = auto()
    POSTPONED = auto()
    """Earlier commands of the pipeline have used up its work budget."""
    TOO_MUCH_WORK = auto()
    UNKNOWN_COMMAND = auto()
    UNKNOWN_OPERATION = auto()
    """The operation needs a newer state format."""


CERTIFICATE_CODES: Final = (
    Code.OWN_CERTIFICATE_REFUSED,
    Code.CERTIFICATE_EXPIRED,
    Code.CERTIFICATE_NOT_YET_VALID,
    Code.CERTIFICATE_UNTRUSTED,
    Code.CERTIFICATE_INVALID,
)


class Reason(NamedTuple):
    """A cause, and its description."""

    text: str
    code: Code = Code.OTHER
    summary: str = ""
    """The text without its details, if it has any. Counters use it as their label."""
