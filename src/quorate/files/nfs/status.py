"""`nfsstat3`: the status codes of NFS procedures."""

from __future__ import annotations

import errno
from enum import IntEnum
from typing import Final


class Status(IntEnum):
    """The statuses that the gateway uses. MOUNT has the same numbers for those that it knows."""

    OK = 0
    PERM = 1
    NOENT = 2
    IO = 5
    ACCES = 13
    EXIST = 17
    XDEV = 18
    NOTDIR = 20
    ISDIR = 21
    INVAL = 22
    FBIG = 27
    NOSPC = 28
    ROFS = 30
    MLINK = 31
    NAMETOOLONG = 63
    NOTEMPTY = 66
    DQUOT = 69
    STALE = 70
    BADHANDLE = 10001
    NOT_SYNC = 10002
    BAD_COOKIE = 10003
    NOTSUPP = 10004
    TOOSMALL = 10005
    BADTYPE = 10007


_OF_ERRNO: Final[dict[int | None, Status]] = {
    **{getattr(errno, f"E{status.name}"): status for status in Status if Status.OK < status <= Status.STALE},
    errno.ECANCELED: Status.NOT_SYNC,
    errno.EOPNOTSUPP: Status.NOTSUPP,
    errno.ELOOP: Status.INVAL,  # NFS has no status for a tree that is too deep
}


class Failed(Exception):
    """Ends a procedure with a status."""

    def __init__(self, status: Status) -> None:
        super().__init__(status.name)
        self.status: Final = status


def need(condition: object, status: Status) -> None:
    """Raise `Failed(status)` unless *condition* holds."""
    if not condition:
        raise Failed(status)


def status_of(refusal: OSError) -> Status:
    """The status for a refusal of the file service."""
    return _OF_ERRNO.get(refusal.errno, Status.IO)
