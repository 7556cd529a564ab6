"""Requests about the locks of `fcntl` and `flock`.

A lock hands a file over from one mount to the next: gathered writes are committed before it changes, and whoever gets
it sees them.
"""

from __future__ import annotations

import asyncio
import errno
import time
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from struct import Struct
from typing import Final

from msgspec.structs import replace

from quorate.client.local_queue import local_queue
from quorate.files.client import refusal
from quorate.files.fuse.job import Job
from quorate.files.fuse.lease import Locker
from quorate.files.fuse.open_files import OpenFile
from quorate.files.fuse.wire import Opcode, Request
from quorate.files.protocol.limits import FILE_BYTES_MAX
from quorate.files.protocol.operations import LockKind, LockRange
from quorate.files.protocol.results import HeldLock
from quorate.locks.waiters import LEAVE_SECONDS, RENEWAL_SECONDS

WAITERS_MAX: Final = 4096
"""Maximum number of requests waiting for locks. This leaves capacity for the requests of the lock holders."""
_LOCK_IN: Final = Struct("=QQQQIII")
_LOCK_OUT: Final = Struct("=QQII")
_IS_FLOCK: Final = 1
_FIRST_PAUSE_SECONDS: Final = 0.005
_LONGEST_PAUSE_SECONDS: Final = 0.2
CLOSING_PAUSES_SECONDS: Final = (0.0, 0.02, 0.08)


def is_unlock(request: Request) -> bool:
    """Whether the request releases a lock."""
    return request.opcode in (Opcode.SETLK, Opcode.SETLKW) and _LOCK_IN.unpack_from(request.body)[4] == LockKind.UNLOCK


async def get_lock(job: Job) -> bytes:
    _, wanted = _decode(job)
    held = await _conflict(job, wanted)
    if held is None:
        return _LOCK_OUT.pack(0, 0, LockKind.UNLOCK, 0)
    pid = held.pid if held.lease == job.lease.number else 0  # a pid from another machine would mislead
    return _LOCK_OUT.pack(held.first, held.last, LockKind.EXCLUSIVE if held.is_exclusive else LockKind.SHARED, pid)


async def _conflict(job: Job, wanted: LockRange) -> HeldLock | None:
    return await job.wait_for(lambda: job.lease.conflict(job.inode, wanted, job.author.caller))


async def set_lock(job: Job) -> bytes:
    """Handle SETLK, briefly retrying a conflict on a whole-file lock.

    The kernel reports the release of a `flock` or an open file description lock only after `close` has returned. Range
    locks fail at once, because databases hit such conflicts constantly.
    """
    wanted = _decode(job)[1]
    try:
        return await _set_at_once(job)
    except BlockingIOError:
        if (wanted.first, wanted.last) != (0, FILE_BYTES_MAX):
            raise
    for pause in CLOSING_PAUSES_SECONDS:
        await asyncio.sleep(pause)
        is_closing = job.open_files.closing > 0
        async with job.open_files.turn(job.inode):
            held = await _conflict(job, wanted)
        if held is None:
            return await _set_at_once(job)
        if held.lease == job.lease.number and not is_closing:  # no delayed `close` can be pending in the kernel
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
    handle, wanted = _decode(job)
    job.open_files.waiters += 1
    try:
        with local_queue((job.lease, job.inode, replace(wanted, owner=0, pid=0))) as admitted:
            if Locker(wanted.owner, wanted.is_flock) not in job.lease.lockers(job.inode):  # others may wait for it
                await _until_admitted(job, admitted)
            with suppress(BlockingIOError):
                return await _set_at_once(job)
            try:
                return await _take_in_turn(job, job.open_files[handle].file, wanted)
            except (OSError, asyncio.CancelledError):
                with suppress(TimeoutError):  # the queue entry expires anyway
                    await asyncio.wait_for(job.lease.wait(job.inode, wanted, is_waiting=False), LEAVE_SECONDS)
                raise
    finally:
        job.open_files.waiters -= 1


async def _until_admitted(job: Job, admitted: Future[None]) -> None:
    awaitable = asyncio.wrap_future(admitted)
    while not admitted.done():
        if job.is_interrupted:
            raise refusal(errno.EINTR)
        await asyncio.wait([awaitable], timeout=_LONGEST_PAUSE_SECONDS)


async def _take_in_turn(job: Job, file: OpenFile, wanted: LockRange) -> bytes:
    """Wait in the lock's queue and poll, faster while it changes hands. Any signal interrupts, as on a local disk."""
    keep_place = partial(job.lease.wait, job.inode, wanted, is_waiting=True)
    async with file.locking:  # so that programs join in the order in which they asked
        await job.wait_for(keep_place)
    pause, renewed, previous = _FIRST_PAUSE_SECONDS, time.monotonic(), None
    while True:
        if time.monotonic() >= renewed + RENEWAL_SECONDS:
            renewed = time.monotonic()
            await job.wait_for(keep_place)
        async with file.locking:
            if job.is_interrupted:
                raise refusal(errno.EINTR)
            blocker = await job.wait_for(lambda: job.lease.blocker(job.inode, wanted))
            if blocker is None:
                with suppress(BlockingIOError):
                    await _take(job)
                    return b""
        pause = min(1.5 * pause, _LONGEST_PAUSE_SECONDS) if blocker == previous else _FIRST_PAUSE_SECONDS
        previous = blocker
        await asyncio.sleep(pause)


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
            if lock.is_flock:  # as in Linux; otherwise two holders that both upgrade would deadlock
                await job.lease.unlock(job.inode, locker)
            raise
    try:
        await job.invalidate(opened, opened.kernel.on_lock(file), file.ctime)
    except OSError:
        if not had_locks:
            async with job.open_files.turn(job.inode):
                await job.lease.unlock(job.inode, locker)
        raise refusal(errno.ENOLCK) from None


def _decode(job: Job) -> tuple[int, LockRange]:
    handle, owner, first, last, kind, pid, flags = _LOCK_IN.unpack_from(job.request.body)
    return handle, LockRange(owner, LockKind(kind), first, last, bool(flags & _IS_FLOCK), pid)
