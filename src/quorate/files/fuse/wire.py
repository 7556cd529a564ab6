"""Encodes and decodes the FUSE protocol, version 7.39 (`linux/fuse.h`). Pure."""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from struct import Struct
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorate.files.protocol.limits import NAME_BYTES_MAX, UNIT_BYTES
from quorate.files.protocol.results import Attributes, Entry, Space

ROOT_NODE: Final = 1
"""The node id of the mount's root. For all other files it is the inode number."""
TRANSFER_BYTES: Final = 128 << 10
"""Maximum size of one READ or WRITE. Replicas answer a read of this size without ordering it."""
REQUEST_BYTES_MAX: Final = TRANSFER_BYTES + 4096
CACHE_SECONDS: Final = 1
"""How long the kernel caches attributes.

Names are not cached: a stale one could make a program overwrite a file that another mount has renamed.
"""
SECOND: Final = 10**9
HANDLE: Final = Struct("=Q")
"""The handle number at the start of a request on an open file or directory."""


class Opcode(IntEnum):
    """The supported FUSE requests. The kernel stops sending any other after its first ENOSYS."""

    LOOKUP = 1
    FORGET = 2
    GETATTR = 3
    SETATTR = 4
    READLINK = 5
    SYMLINK = 6
    MKNOD = 8
    MKDIR = 9
    UNLINK = 10
    RMDIR = 11
    RENAME = 12
    LINK = 13
    OPEN = 14
    READ = 15
    WRITE = 16
    STATFS = 17
    RELEASE = 18
    FSYNC = 20
    SETXATTR = 21
    GETXATTR = 22
    LISTXATTR = 23
    REMOVEXATTR = 24
    FLUSH = 25
    INIT = 26
    OPENDIR = 27
    READDIR = 28
    RELEASEDIR = 29
    FSYNCDIR = 30
    GETLK = 31
    SETLK = 32
    SETLKW = 33
    CREATE = 35
    INTERRUPT = 36
    BATCH_FORGET = 42
    FALLOCATE = 43
    RENAME2 = 45


class Feature(IntEnum):
    """The INIT flags that a mount requests.

    The write-back cache is omitted, as it hides file growth from other mounts. So is ASYNC_READ: with several reads in
    flight, the kernel takes the end of file from only one.
    """

    POSIX_LOCKS = 1 << 1
    BIG_WRITES = 1 << 5
    FLOCK_LOCKS = 1 << 10
    AUTO_INVAL_DATA = 1 << 12
    """The kernel drops the cached contents of a file whose size or mtime has changed."""
    PARALLEL_DIROPS = 1 << 18
    HANDLE_KILLPRIV = 1 << 19
    """The service clears the set-id bits."""
    MAX_PAGES = 1 << 22
    HANDLE_KILLPRIV_V2 = 1 << 28
    INIT_EXT = 1 << 30
    """The INIT message has a second 32-bit word of feature flags."""
    DIRECT_IO_ALLOW_MMAP = 1 << 36


_IN_HEADER: Final = Struct("=4xIQQIII4x")
_OUT_HEADER: Final = Struct("=IiQ")
_INIT_IN: Final = Struct("=8xII")
_MORE_FEATURES: Final = Struct("=16xI")
_INIT_OUT: Final = Struct("=IIIIHHIIH2xI28x")
_ATTRIBUTES: Final = Struct("=QQQqqqIIIIIIIII4x")
_ENTRY_OUT: Final = Struct("=Q8xQQ8x")
_ATTRIBUTES_OUT: Final = Struct("=Q8x")
_OPEN_OUT: Final = Struct("=QI4x")
_SIZE_OUT: Final = Struct("=I4x")
_STATFS_OUT: Final = Struct("=QQQQQIII28x")
_DIRENT: Final = Struct("=QQII")
_INVALIDATE_INODE: Final = Struct("=Qqq")
_NOTIFY_INVALIDATE_INODE: Final = 2
_BLOCK_BYTES: Final = 64 << 10
_BACKGROUND_REQUESTS: Final = 64
_PAGES_A_REQUEST: Final = 256


class Request(NamedTuple):
    """A FUSE request: its header fields and raw body."""

    opcode: int
    unique: int
    node: int
    uid: int
    gid: int
    pid: int
    """The calling thread's id, or 0 if there is none or it is in a namespace that the mount cannot see."""
    body: bytes

    def names(self, after: int = 0) -> list[bytes]:
        """Return the NUL-terminated names that start at offset *after* in the body."""
        return self.body[after:-1].split(b"\0")


def decode_request(message: bytes) -> Request:
    """Decode one message read from the device."""
    return Request._make((*_IN_HEADER.unpack_from(message), message[_IN_HEADER.size :]))


def encode_reply(unique: int, outcome: bytes | int) -> bytes:
    """Encode the reply to request *unique*. *outcome* is a result body or an errno."""
    error, body = (outcome, b"") if isinstance(outcome, int) else (0, outcome)
    return _OUT_HEADER.pack(_OUT_HEADER.size + len(body), -error, unique) + body


def encode_expiry(node: int, pages_from: int = -1, pages_size: int = 0) -> bytes:
    """Encode a notification that invalidates a file's attributes and, optionally, pages (size 0: to the end).

    To drop pages, the kernel waits unkillably for outstanding reads. Pages that are kept are dropped at the next `read`
    if the new attributes show a change.
    """
    body = _INVALIDATE_INODE.pack(node, pages_from, pages_size)
    return _OUT_HEADER.pack(_OUT_HEADER.size + len(body), _NOTIFY_INVALIDATE_INODE, 0) + body


def features(request: Request) -> int:
    """Return the feature flags that INIT offers and the mount wants."""
    offered: int = _INIT_IN.unpack_from(request.body)[1]
    if offered & Feature.INIT_EXT:
        offered |= _MORE_FEATURES.unpack_from(request.body)[0] << 32
    return offered & sum(Feature)


def welcome(request: Request) -> bytes:
    """Encode the reply to INIT."""
    read_ahead, _ = _INIT_IN.unpack_from(request.body)
    second, first = divmod(features(request), 1 << 32)
    background = (_BACKGROUND_REQUESTS, _BACKGROUND_REQUESTS * 3 // 4)
    return _INIT_OUT.pack(7, 39, read_ahead, first, *background, TRANSFER_BYTES, 1, _PAGES_A_REQUEST, second)


def entry(file: Attributes, cache_seconds: int = CACHE_SECONDS) -> bytes:
    """Encode the reply to LOOKUP, or to a request that creates a name."""
    return _ENTRY_OUT.pack(file.inode, 0, cache_seconds) + _attributes(file)


def attributes(file: Attributes, cache_seconds: int = CACHE_SECONDS) -> bytes:
    """The result of GETATTR and SETATTR."""
    return _ATTRIBUTES_OUT.pack(cache_seconds) + _attributes(file)


def misleading_attributes(file: Attributes) -> bytes:
    """Encode uncacheable attributes with an mtime 1 ns too early, to make the kernel drop the file's cached pages.

    The kernel sees a change either now or at its next request, since no write produces an earlier mtime. The wrong
    value is visible only with `AT_STATX_DONT_SYNC`.
    """
    return attributes(replace(file, mtime=file.mtime - 1), cache_seconds=0)


def opened(handle: int, flags: int = 0) -> bytes:
    """The result of OPEN and OPENDIR."""
    return _OPEN_OUT.pack(handle, flags)


def size(count: int) -> bytes:
    """Encode a reply that consists of a byte count."""
    return _SIZE_OUT.pack(count)


def space(volume: Space) -> bytes:
    """The result of STATFS."""
    free = volume.bytes_free // UNIT_BYTES
    files = (volume.files_max, volume.files_free)
    return _STATFS_OUT.pack(volume.bytes_max // UNIT_BYTES, free, free, *files, UNIT_BYTES, NAME_BYTES_MAX, UNIT_BYTES)


def listing(entries: Iterable[Entry], room: int) -> bytes:
    """The result of READDIR, with as many entries as fit."""
    result = bytearray()
    for one in entries:
        record = _DIRENT.pack(one.inode, one.cookie, len(one.name), one.kind >> 12) + one.name
        record += bytes(-len(record) % 8)
        if len(result) + len(record) > room:
            break
        result += record
    return bytes(result)


def decode_device(number: int) -> tuple[int, int]:
    """Split a kernel device number into major and minor."""
    return number >> 8 & 0xFFF, number & 0xFF | number >> 12 & 0xFFF00


def _encode_device(major: int, minor: int) -> int:
    return minor & 0xFF | (major & 0xFFF) << 8 | (minor & 0xFFF00) << 12


def _attributes(file: Attributes) -> bytes:
    seconds, nanoseconds = zip(*(divmod(time, SECOND) for time in (file.atime, file.mtime, file.ctime)), strict=True)
    sizes = (file.size, -(-file.used // 512))
    rest = (file.mode, file.links, file.uid, file.gid, _encode_device(*file.device), _BLOCK_BYTES)
    return _ATTRIBUTES.pack(file.inode, *sizes, *seconds, *nanoseconds, *rest)
