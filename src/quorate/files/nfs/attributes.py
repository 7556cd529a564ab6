"""The attributes of files as NFS sends them (RFC 1813, 2.6)."""

from __future__ import annotations

import stat
from struct import Struct
from typing import Final, Literal, NamedTuple

from quorate.files.nfs.status import Status, need
from quorate.files.nfs.xdr import FALSE, TRUE, Reader, hypers, words
from quorate.files.protocol.limits import FILE_BYTES_MAX
from quorate.files.protocol.operations import NOW, Opened, SetAttributes
from quorate.files.protocol.results import Attributes, Change

KINDS: Final = dict(
    enumerate((stat.S_IFREG, stat.S_IFDIR, stat.S_IFBLK, stat.S_IFCHR, stat.S_IFLNK, stat.S_IFSOCK, stat.S_IFIFO), 1)
)
"""The type bits of a mode, by `ftype3`."""
NO_CHANGE: Final = FALSE + FALSE
"""An empty `wcc_data`, which makes the client fetch the attributes itself."""

_TYPES: Final = {kind: number for number, kind in KINDS.items()}
_SECOND: Final = 10**9
_LATEST_TIME: Final = 2**32 * _SECOND - 1
_SERVER_TIME, _CLIENT_TIME = 1, 2
_pack_all_but_times: Final = Struct(">5I2Q2I2Q").pack
_UNCHANGED_ID: Final = 2**32 - 1
"""`chown`'s "unchanged" id, -1. Linux refuses all writes to a file with this owner."""


class NewAttributes(NamedTuple):
    """`sattr3`: the attributes that a client wants to set. None leaves one as it is."""

    mode: int | None = None
    uid: int | None = None
    gid: int | None = None
    size: int | None = None
    atime: int | Literal["now"] | None = None
    mtime: int | Literal["now"] | None = None

    def mode_or(self, default: int) -> int:
        """Return the requested mode, or *default*."""
        return default if self.mode is None else self.mode

    def set_on(self, inode: int, if_ctime: int | None = None) -> SetAttributes:
        """Return the operation that applies these attributes to *inode*."""
        return SetAttributes(inode, *self, if_ctime, Opened.PERHAPS)


def read_wanted(reader: Reader) -> NewAttributes:
    """Decode a `sattr3`. File type bits, which some clients send in the mode, are dropped."""
    mode, uid, gid = (reader.optional(reader.word) for _ in range(3))
    uid, gid = (None if one == _UNCHANGED_ID else one for one in (uid, gid))
    size = reader.optional(reader.hyper)
    atime, mtime = _read_wanted_time(reader), _read_wanted_time(reader)
    need((size or 0) <= FILE_BYTES_MAX, Status.FBIG)
    return NewAttributes(None if mode is None else mode & 0o7777, uid, gid, size, atime, mtime)


def read_time(reader: Reader) -> int:
    """Decode an `nfstime3` into nanoseconds since 1970."""
    seconds, nanoseconds = reader.word(), reader.word()
    need(nanoseconds < _SECOND, Status.INVAL)
    return seconds * _SECOND + nanoseconds


def fattr(file: Attributes) -> bytes:
    """Encode a file's attributes as `fattr3`. The volume serves as the file system id."""
    kind_and_owner = (_TYPES[stat.S_IFMT(file.mode)], stat.S_IMODE(file.mode), file.links, file.uid, file.gid)
    fields = _pack_all_but_times(*kind_and_owner, file.size, file.used, *file.device, file.volume, file.inode)
    return fields + _time(file.atime) + _time(file.mtime) + _time(file.ctime)


def post_op(file: Attributes) -> bytes:
    """`post_op_attr`: the attributes that come along with a result, for the client's cache."""
    return TRUE + fattr(file)


def wcc(change: Change) -> bytes:
    """Encode `wcc_data`. A client keeps its cache if that matches the attributes from before the change."""
    before = change.before
    return TRUE + hypers(before.size) + _time(before.mtime) + _time(before.ctime) + post_op(change.after)


def _read_wanted_time(reader: Reader) -> int | Literal["now"] | None:
    how = reader.word(at_most=_CLIENT_TIME)
    if how == _CLIENT_TIME:
        return read_time(reader)
    return NOW if how == _SERVER_TIME else None


def _time(nanoseconds: int) -> bytes:
    """Encode an `nfstime3`, clamped to 1970-2106. Other clients can set times outside that range."""
    return words(*divmod(min(max(nanoseconds, 0), _LATEST_TIME), _SECOND))
