"""The error codes of the file service."""

from __future__ import annotations

from enum import IntEnum


class Errno(IntEnum):
    """POSIX error codes, with Linux numbering on every platform."""

    EPERM = 1
    ENOENT = 2
    EAGAIN = 11
    EACCES = 13
    EEXIST = 17
    EXDEV = 18
    ENOTDIR = 20
    EISDIR = 21
    EINVAL = 22
    EFBIG = 27
    ENOSPC = 28
    EMLINK = 31
    ERANGE = 34
    ENAMETOOLONG = 36
    ENOLCK = 37
    ENOTEMPTY = 39
    ELOOP = 40
    ENODATA = 61
    ETIME = 62
    """The call names a lease that has ended."""
    EOPNOTSUPP = 95
    EINPROGRESS = 115
    """A delegation is being recalled: repeat the call. Only a call that `can_wait` gets this answer."""
    ESTALE = 116
    """No inode has this number, or it is in a volume that the client may not use."""
    EDQUOT = 122
    ECANCELED = 125
    """The file has changed since `if_ctime`, or is too short for `CheckSize`."""


class Refused(Exception):
    """Aborts a call with an errno, and rolls back its changes."""

    def __init__(self, errno: Errno) -> None:
        super().__init__(errno.name)
        self.errno = errno


def need(condition: object, errno: Errno) -> None:
    """Raise `Refused(errno)` unless *condition* holds."""
    if not condition:
        raise Refused(errno)
