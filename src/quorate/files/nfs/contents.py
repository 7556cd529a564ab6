"""The procedures on one file: its attributes, its contents, and the file system that it is in (RFC 1813, 3.3).

Each reads its arguments, runs one operation, and returns what follows the status OK.
"""

from __future__ import annotations

from functools import partial
from os import R_OK, W_OK, X_OK
from stat import S_ISDIR
from typing import Final

from quorate.files.nfs.attributes import fattr, post_op, read_time, read_wanted, wcc
from quorate.files.nfs.request import READ_BYTES_MAX, Request
from quorate.files.nfs.status import Status, need
from quorate.files.nfs.xdr import FALSE, hypers, opaque, words
from quorate.files.protocol import limits, operations
from quorate.files.protocol.operations import Opened

_FILE_SYNC: Final = 2
_READ, _LOOKUP, _MODIFY, _EXTEND, _DELETE, _EXECUTE = (1 << bit for bit in range(6))
_ACCESS_TO_FILES: Final = {R_OK: _READ, W_OK: _MODIFY | _EXTEND, X_OK: _EXECUTE}
_ACCESS_TO_DIRECTORIES: Final = {R_OK: _READ, W_OK: _MODIFY | _EXTEND | _DELETE, X_OK: _LOOKUP}
_HAS_LINKS, _HAS_SYMLINKS, _IS_HOMOGENEOUS, _CAN_SET_TIME = 0x1, 0x2, 0x8, 0x10
_LISTING_BYTES: Final = 32 << 10


async def get_attributes(request: Request) -> bytes:
    """Handle GETATTR: return a file's attributes."""
    return fattr(await request.run(operations.GetAttributes(request.inode)))


async def set_attributes(request: Request) -> bytes:
    """Handle SETATTR: change a file's attributes, optionally only if its ctime is unchanged."""
    wanted = read_wanted(request.arguments)
    guard = request.arguments.optional(partial(read_time, request.arguments))
    return wcc(await request.run(wanted.set_on(request.inode, if_ctime=guard)))


async def access(request: Request) -> bytes:
    """Handle ACCESS: return which of the requested rights the caller has.

    A read-only export grants no write access. The kernel relies on this for `open`, and a write refused only at
    write-back would appear to succeed.
    """
    asked = request.arguments.word()
    rights = await request.run(operations.Access(request.inode))
    await request.export.learn_permission()
    allowed = rights.granted & ~W_OK if request.export.is_read_only else rights.granted
    meanings = _ACCESS_TO_DIRECTORIES if S_ISDIR(rights.file.mode) else _ACCESS_TO_FILES
    granted = sum(bits for right, bits in meanings.items() if allowed & right)
    return post_op(rights.file) + words(asked & granted)


async def read_link(request: Request) -> bytes:
    """Handle READLINK: return the target of a symbolic link."""
    link = await request.run(operations.ReadLink(request.inode))
    return post_op(link.file) + opaque(link.data)


async def read(request: Request) -> bytes:
    """Handle READ: return file data, up to the maximum size that FSINFO announces."""
    offset = min(request.arguments.hyper(), limits.FILE_BYTES_MAX)
    count = min(request.arguments.word(), READ_BYTES_MAX)
    got = await request.run(operations.Read(request.inode, offset, count, Opened.PERHAPS))
    is_at_end = offset + len(got.data) >= got.file.size
    return post_op(got.file) + words(len(got.data), is_at_end) + opaque(got.data)


async def write(request: Request) -> bytes:
    """Handle WRITE. The data is always committed before the reply, even if the client asks for an unstable write."""
    arguments = request.arguments
    offset, count, _stability = arguments.hyper(), arguments.word(), arguments.word(at_most=_FILE_SYNC)
    data = arguments.opaque()
    need(count == len(data), Status.INVAL)
    need(offset <= limits.FILE_BYTES_MAX, Status.FBIG)
    data = data[: request.export.write_bytes_max]
    written = await request.run(operations.Write(request.inode, offset, data, Opened.PERHAPS))
    return wcc(written.file) + words(len(data), _FILE_SYNC) + request.export.write_verifier


async def commit(request: Request) -> bytes:
    """COMMIT. It is a no-op, since every acknowledged write is already committed."""
    _offset, _count = request.arguments.hyper(), request.arguments.word()
    file = await request.run(operations.GetAttributes(request.inode))
    return FALSE + post_op(file) + request.export.write_verifier


async def space(request: Request) -> bytes:
    """Handle FSSTAT: return the volume's total and free bytes and files."""
    volume = await request.run(operations.GetSpace(request.inode))
    free_bytes, free_files = volume.bytes_free, volume.files_free
    figures = hypers(volume.bytes_max, free_bytes, free_bytes, volume.files_max, free_files, free_files)
    return FALSE + figures + words(0)  # invarsec: how long the figures stay valid


async def capabilities(request: Request) -> bytes:
    """FSINFO: the maximum size, preferred size and alignment of reads and writes, and other capabilities."""
    file = await request.run(operations.GetAttributes(request.inode))
    reads = words(READ_BYTES_MAX, READ_BYTES_MAX, limits.UNIT_BYTES)
    writes = words(request.export.write_bytes_max, request.export.write_bytes_max, limits.UNIT_BYTES)
    one_nanosecond = words(0, 1)
    properties = words(_HAS_LINKS | _HAS_SYMLINKS | _IS_HOMOGENEOUS | _CAN_SET_TIME)
    sizes = reads + writes + words(_LISTING_BYTES) + hypers(limits.FILE_BYTES_MAX)
    return post_op(file) + sizes + one_nanosecond + properties


async def path_limits(request: Request) -> bytes:
    """Handle PATHCONF: return the limits on hard links and name length, and how names are treated."""
    file = await request.run(operations.GetAttributes(request.inode))
    refuses_long_names, restricts_chown, ignores_case, preserves_case = True, True, False, True
    flags = words(refuses_long_names, restricts_chown, ignores_case, preserves_case)
    return post_op(file) + words(limits.LINKS_MAX, limits.NAME_BYTES_MAX) + flags
