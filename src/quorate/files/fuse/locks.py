"""Requests about the locks of `fcntl` and `flock`.

A lock hands a file over from one mount to the next: gathered writes are committed before it changes, and whoever gets
it sees them.
"""

from __future__ import annotations

import asyncio
import errno
from struct import Struct
from typing import Final

from quorate.files.client import refusal
from quorate.files.fuse.job import Job
from quorate.files.fuse.lease import Locker
from quorate.files.protocol.operations import GetLock, LockKind, LockRange

_LOCK_IN: Final = Struct("=QQQQIII")
_LOCK_OUT: Final = Struct("=QQII")
_IS_FLOCK: Final = 1
_FIRST_PAUSE_SECONDS: Final = 0.005
_LONGEST_PAUSE_SECONDS: Final = 0.2


async def get_lock(job: Job) -> bytes:
    _, wanted = _decode(job)
    held = (await job.ask(GetLock(job.inode, wanted))).lock
    if held is None:
        return _LOCK_OUT.pack(0, 0, LockKind.UNLOCK, 0)
    pid = held.pid if held.lease == job.lease.number else 0  # that of another machine would mislead
    return _LOCK_OUT.pack(held.first, held.last, LockKind.EXCLUSIVE if held.is_exclusive else LockKind.SHARED, pid)


async def set_lock(job: Job) -> bytes:
    handle, lock = _decode(job)
    locker, opened = Locker(lock.owner, lock.is_flock), job.open_files[handle].file
    async with job.open_files.turn(job.inode):
        if lock.kind is LockKind.UNLOCK:
            await job.lease.unlock(job.inode, locker, lock.first, lock.last)
            return b""
        try:
            file = await job.lease.lock(job.inode, lock, handle)
        except BlockingIOError:
            if lock.is_flock:  # as in Linux; else two who share a lock, and both want it alone, would wait for ever
                await job.lease.unlock(job.inode, locker)
            raise
    job.expire_cache()
    if opened.pages_since != file.ctime:
        await job.drop_pages()  # mappings and `sendfile` use them without asking for the attributes
        opened.pages_since = file.ctime
    return b""


async def wait_for_lock(job: Job) -> bytes:
    while True:
        try:
            return await set_lock(job)
        except BlockingIOError:
            await _until_free(job)


async def _until_free(job: Job) -> None:
    """The service keeps no waiters, so ask it again and again. Any signal ends the wait, as on a local disk."""
    _, wanted = _decode(job)
    pause, is_taken = _FIRST_PAUSE_SECONDS, True
    while is_taken:
        await asyncio.sleep(pause)
        pause = min(2 * pause, _LONGEST_PAUSE_SECONDS)
        is_taken = (await job.ask(GetLock(job.inode, wanted))).lock is not None
        if job.is_interrupted:
            raise refusal(errno.EINTR)


def _decode(job: Job) -> tuple[int, LockRange]:
    handle, owner, first, last, kind, pid, flags = _LOCK_IN.unpack_from(job.request.body)
    return handle, LockRange(owner, LockKind(kind), first, last, bool(flags & _IS_FLOCK), pid)
