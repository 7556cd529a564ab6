"""Requests about attributes, extended attributes and free space."""

from __future__ import annotations

import errno
from enum import IntFlag
from struct import Struct
from typing import Final, Literal

from quorate.files.client import refusal
from quorate.files.fuse import wire
from quorate.files.fuse.job import Job
from quorate.files.fuse.kernel_inode import Reply
from quorate.files.fuse.open_files import OpenFile
from quorate.files.protocol import operations as op
from quorate.files.protocol.results import Attributes

JUST_OPENED: Final = wire.SECOND // 50
"""How long the attributes fetched by `open` may be reused for the next `fstat`."""
_GETATTR: Final = Struct("=I")
_BEFORE_A_READ: Final = 1
"""GETATTR flag: the kernel is revalidating before a read, and not serving `stat`."""
_SETATTR: Final = Struct("=I12xQ8xqq8xII4xI4xII")
_SETXATTR: Final = Struct("=4xI")
_GETXATTR: Final = Struct("=I4x")
_MUST_EXIST: Final = {2: True, 1: False}
"""Maps XATTR_REPLACE and XATTR_CREATE to `SetXattr.must_exist`. Given both, both are checked and the call fails."""
_NAMESPACES: Final = (b"user.", b"trusted.")


class _Set(IntFlag):
    """Flags that mark the valid fields of a SETATTR request."""

    MODE = 1 << 0
    UID = 1 << 1
    GID = 1 << 2
    SIZE = 1 << 3
    ATIME = 1 << 4
    MTIME = 1 << 5
    HANDLE = 1 << 6
    ATIME_NOW = 1 << 7
    MTIME_NOW = 1 << 8


async def get_attributes(job: Job) -> bytes:
    if job.inode == job.root.inode:
        root, is_current = await job.wait_for(lambda: job.root.attributes(job.request.uid))
        return wire.attributes(root, cache_seconds=wire.CACHE_SECONDS if is_current else 0)
    try:
        file = await _attributes_after_writes(job)
    except OSError as error:
        if error.errno == errno.ESTALE and (removed := job.open_files.special.removed(job.inode)):
            return wire.attributes(removed)
        raise
    [flags] = _GETATTR.unpack_from(job.request.body)
    reply = job.open_files.note_attributes(file, is_for_read=bool(flags & _BEFORE_A_READ))
    if reply is Reply.WRONG_MTIME:
        return wire.misleading_attributes(file)
    return wire.attributes(file, cache_seconds=wire.CACHE_SECONDS if reply is Reply.CACHED else 0)


async def _attributes_after_writes(job: Job) -> Attributes:
    """Flush a file's writes and return its attributes.

    They may reflect a `write` in progress, so they are delayed until the kernel has processed its reply.
    """
    opened = job.open_files.find(job.inode)
    calls = None if opened is None else opened.write_calls
    answered = 0 if calls is None else calls.answered
    await job.open_files.flush(job.inode)
    file = _just_opened(job, opened) or await job.ask(op.GetAttributes(job.inode))
    if calls is not None and calls.begun > answered:
        await job.wait_for(calls.until_taken_in)
    return file


def _just_opened(job: Job, opened: OpenFile | None) -> Attributes | None:
    if opened is None or opened.at_open is None or job.lease.lockers(job.inode):  # a lock may be lost
        return None
    file, changes, uptime = opened.at_open
    return file if changes == job.lease.changes and job.lease.clock.uptime() < uptime + JUST_OPENED else None


async def set_attributes(job: Job) -> bytes:
    if job.kernel.is_notifier(job.request.pid):  # a no-op SETATTR, sent only to refresh the kernel's size
        async with job.open_files.turn(job.inode):
            return wire.misleading_attributes(await job.ask(op.GetAttributes(job.inode)))
    wanted = _wanted(job)
    change = await job.open_files.change(job.inode, wanted, job.author)
    file = change.after
    job.root.note(file)
    job.open_files.special.note(file)
    job.open_files.note_owner(file)
    if file.uid != change.before.uid:
        job.room.forget(file.uid)
    if wanted.size == 0:  # truncation makes earlier failed writes irrelevant
        job.open_files.untold.pop(job.inode, None)
    # The kernel takes this mtime without checking its cached contents, and so would miss another mount's write.
    return wire.misleading_attributes(file)


def _wanted(job: Job) -> op.SetAttributes:
    valid, size, atime, mtime, atime_rest, mtime_rest, mode, uid, gid = _SETATTR.unpack_from(job.request.body)
    return op.SetAttributes(
        job.inode,
        mode=mode & 0o7777 if valid & _Set.MODE else None,
        uid=uid if valid & _Set.UID else None,
        gid=gid if valid & _Set.GID else None,
        size=size if valid & _Set.SIZE else None,
        atime=_time(valid & _Set.ATIME_NOW, atime, atime_rest) if valid & _Set.ATIME else None,
        mtime=_time(valid & _Set.MTIME_NOW, mtime, mtime_rest) if valid & _Set.MTIME else None,
        opened=op.Opened.YES if valid & _Set.HANDLE else op.Opened.NO,
    )


def _time(is_now: int, seconds: int, nanoseconds: int) -> int | Literal["now"]:
    """Convert a SETATTR timestamp to nanoseconds, clamped to the storable range as on a local disk."""
    return op.NOW if is_now else max(-(2**63), min(seconds * wire.SECOND + nanoseconds, 2**63 - 1))


async def get_space(job: Job) -> bytes:
    return wire.space(await job.root.space())


async def get_xattr(job: Job) -> bytes:
    [name] = job.request.names(_GETXATTR.size)
    _need_namespace(name)
    return _fitted(job, (await job.ask(op.GetXattr(job.inode, name))).data)


def _need_namespace(name: bytes) -> None:
    """Reject unsupported xattr namespaces locally, since the kernel, `ls` and `cp -a` probe them constantly."""
    if not name.startswith(_NAMESPACES):
        raise refusal(errno.EOPNOTSUPP)


async def list_xattrs(job: Job) -> bytes:
    names = (await job.ask(op.ListXattrs(job.inode))).names
    return _fitted(job, b"".join(name + b"\0" for name in names))


def _fitted(job: Job, value: bytes) -> bytes:
    """Return an xattr reply: *value*, or its size if the buffer size is 0. Raises ERANGE if it does not fit."""
    [room] = _GETXATTR.unpack_from(job.request.body)
    if 0 < room < len(value):
        raise refusal(errno.ERANGE)
    return value if room else wire.size(len(value))


async def set_xattr(job: Job) -> bytes:
    [flags] = _SETXATTR.unpack_from(job.request.body)
    name, _, value = job.request.body[_SETXATTR.size :].partition(b"\0")
    _need_namespace(name)
    conditions: list[bool | None] = [must_exist for flag, must_exist in _MUST_EXIST.items() if flags & flag]
    *first, last = (op.SetXattr(job.inode, name, value, must_exist) for must_exist in conditions or [None])
    await job.lease.change(last, job.author, first)
    return b""


async def remove_xattr(job: Job) -> bytes:
    [name] = job.request.names()
    _need_namespace(name)
    await job.change(op.RemoveXattr(job.inode, name))
    return b""
