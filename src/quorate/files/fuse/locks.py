"""Requests about the locks of `fcntl` and `flock`.

A lock hands a file over from one mount to the next: gathered writes are committed before it changes, and whoever gets
it sees them.
"""

from __future__ import annotations

import asyncio
import errno
from contextlib import suppress
from struct import Struct
from typing import Final

from quorate.files.client import refusal
from quorate.files.fuse.job import Job
from quorate.files.fuse.lease import Locker
from quorate.files.fuse.open_files import OpenFile
from quorate.files.fuse.wire import Opcode, Request
from quorate.files.protocol.limits import FILE_BYTES_MAX
from quorate.files.protocol.operations import GetLock, LockKind, LockRange

WAITERS_MAX: Final = 4096
"""So many programs may wait for locks. That leaves the server room for the requests of those who hold them."""
_LOCK_IN: Final = Struct("=QQQQIII")
_LOCK_OUT: Final = Struct("=QQII")
_IS_FLOCK: Final = 1
_FIRST_PAUSE_SECONDS: Final = 0.005
_LONGEST_PAUSE_SECONDS: Final = 0.2
_CLOSING_PAUSES_SECONDS: Final = (0.0, 0.02, 0.08)


def is_unlock(request: Request) -> bool:
    """Whether a program gives a lock up."""
    return request.opcode in (Opcode.SETLK, Opcode.SETLKW) and _LOCK_IN.unpack_from(request.body)[4] == LockKind.UNLOCK


async def get_lock(job: Job) -> bytes:
    _, wanted = _decode(job)
    held = (await job.ask(GetLock(job.inode, wanted))).lock
    if held is None:
        return _LOCK_OUT.pack(0, 0, LockKind.UNLOCK, 0)
    pid = held.pid if held.lease == job.lease.number else 0  # that of another machine would mislead
    return _LOCK_OUT.pack(held.first, held.last, LockKind.EXCLUSIVE if held.is_exclusive else LockKind.SHARED, pid)


async def set_lock(job: Job) -> bytes:
    """The kernel tells a mount that a `flock` or an open file's lock has ended only after `close` has returned. So a
    lock on a whole file is not refused at once. One on a range is: databases are refused those all the time."""
    wanted = _decode(job)[1]
    try:
        return await _set_at_once(job)
    except BlockingIOError:
        if (wanted.first, wanted.last) != (0, FILE_BYTES_MAX):
            raise
    for pause in _CLOSING_PAUSES_SECONDS:
        await asyncio.sleep(pause)
        is_closing = job.open_files.closing > 0
        async with job.open_files.turn(job.inode):
            held = (await job.ask(GetLock(job.inode, wanted))).lock
        if held is None:
            return await _set_at_once(job)
        if held.lease == job.lease.number and not is_closing:  # the kernel holds no `close` back then
            break
    raise refusal(errno.EAGAIN)


async def _set_at_once(job: Job) -> bytes:
    handle, lock = _decode(job)
    if lock.kind is LockKind.UNLOCK:
        async with job.open_files.turn(job.inode):
            await job.lease.unlock(job.inode, Locker(lock.owner, lock.is_flock), lock.first, lock.last)
    else:
        async with job.open_files[handle].file.locking:
            await _take(job)
    return b""


async def wait_for_lock(job: Job) -> bytes:
    if is_unlock(job.request):
        return await _set_at_once(job)
    if job.open_files.waiters >= WAITERS_MAX:
        raise refusal(errno.ENOLCK)
    job.open_files.waiters += 1
    try:
        with suppress(BlockingIOError):
            return await _set_at_once(job)
        return await _take_when_free(job)
    finally:
        job.open_files.waiters -= 1


async def _take_when_free(job: Job) -> bytes:
    """The service keeps no waiters, so ask it again and again. Any signal ends the wait, as on a local disk."""
    handle, wanted = _decode(job)
    pause = _FIRST_PAUSE_SECONDS
    while not job.is_interrupted:
        async with job.open_files[handle].file.locking:
            with suppress(BlockingIOError):
                if not job.is_interrupted and (await job.ask(GetLock(job.inode, wanted))).lock is None:
                    await _take(job)
                    return b""
        await asyncio.sleep(pause)
        pause = min(2 * pause, _LONGEST_PAUSE_SECONDS)
    raise refusal(errno.EINTR)


async def _take(job: Job) -> None:
    """Take the lock, or raise EAGAIN."""
    if job.is_abandoned:  # its file may be closed by now
        raise refusal(errno.EINTR)
    handle, lock = _decode(job)
    opened, locker = job.open_files[handle].file, Locker(lock.owner, lock.is_flock)
    async with job.open_files.turn(job.inode):
        had_locks = locker in job.lease.lockers(job.inode)
        try:
            file = await job.lease.lock(job.inode, lock, handle)
        except BlockingIOError:
            if lock.is_flock:  # as in Linux; else two who share a lock, and both want it alone, would wait for ever
                await job.lease.unlock(job.inode, locker)
            raise
    try:
        await _show_changes(job, opened, file.ctime)
    except OSError:
        if not had_locks:
            async with job.open_files.turn(job.inode):
                await job.lease.unlock(job.inode, locker)
        raise refusal(errno.ENOLCK) from None


async def _show_changes(job: Job, file: OpenFile, ctime: int) -> None:
    await job.renew_size(file, ctime)
    job.expire_cache()
    if file.pages_since != ctime:
        await job.drop_pages()  # mappings and `sendfile` use them without asking for the attributes
        file.pages_since = ctime


def _decode(job: Job) -> tuple[int, LockRange]:
    handle, owner, first, last, kind, pid, flags = _LOCK_IN.unpack_from(job.request.body)
    return handle, LockRange(owner, LockKind(kind), first, last, bool(flags & _IS_FLOCK), pid)
