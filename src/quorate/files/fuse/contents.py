"""Requests that open, read, write and close regular files."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from mmap import PAGESIZE
from stat import S_IMODE, S_IRUSR, S_ISREG, S_IWUSR
from struct import Struct
from typing import Final

from quorate.files.client import refusal
from quorate.files.fuse import wal, wire
from quorate.files.fuse.job import Job
from quorate.files.fuse.lease import Locker
from quorate.files.fuse.open_files import Handle, OpenFile, Snapshot
from quorate.files.fuse.opening import TRIES, new_handle, open_inode, open_name
from quorate.files.fuse.room import cost_of
from quorate.files.protocol import operations as op
from quorate.files.protocol.limits import ALLOCATION_BYTES_MAX, SMALL_READ_BYTES, TRANSFER_BYTES_MAX
from quorate.files.protocol.results import Attributes, Data

_OPEN: Final = Struct("=I")
_CREATE: Final = Struct("=II8x")
_READ: Final = Struct("=QQII")
_WRITE: Final = Struct("=QQ4xI8xI4x")
_FLUSH: Final = Struct("=Q8xQ")
_FALLOCATE: Final = Struct("=QQQI")
_AT_ONCE: Final = os.O_APPEND | os.O_DSYNC | getattr(os, "O_DIRECT", 0)  # imported on all platforms
_DIRECT_IO: Final = 1
_FROM_MAPPED_MEMORY: Final = 1
_AROUND_THE_CACHE: Final = 2
"""FUSE's "lock owner is valid" flag. It identifies I/O that bypasses the page cache, as only that has it set."""
_PUNCH_HOLE_AND_KEEP_SIZE: Final = 3
_WRITE_BACK_SECONDS: Final = 1.0


async def open_file(job: Job) -> bytes:
    [flags] = _OPEN.unpack_from(job.request.body)
    changes = job.lease.changes
    handle, file = await open_inode(job, job.inode, flags)
    file = await wal.reserve(job, handle) or file
    opened = handle.file
    is_first = opened.kernel.attributes is None  # else the kernel's attributes may be newer
    opened.at_open = Snapshot(file, changes, job.lease.clock.uptime()) if is_first else None
    parts = opened.kernel.on_open(file, is_shared=len(opened.handles) > 1, has_writers=opened.has_writers)
    try:
        await job.invalidate(opened, parts, file.ctime)
    except OSError:
        await job.open_files.remove(handle)
        raise refusal(errno.EIO) from None
    return await _hand_over(job, handle, flags)


async def create(job: Job) -> bytes:
    (flags, mode), [name] = _CREATE.unpack_from(job.request.body), job.request.names(_CREATE.size)
    job.open_files.need_room()
    handle, file = await _create(job, name, S_IMODE(mode), flags)
    wal.note_name(job, name, file.inode)
    file = await wal.reserve(job, handle, is_new=True) or file
    handle.file.kernel.on_create(file)
    return wire.entry(file) + await _hand_over(job, handle, flags)


async def _create(job: Job, name: bytes, mode: int, flags: int) -> tuple[Handle, Attributes]:
    """Create and open a file. Creation is always exclusive, as the kernel skips permission checks for new files."""
    creation = op.Create(job.inode, name, mode, is_exclusive=True)
    is_last_try = job.second_tries.count(job.request.pid)
    for _ in range(TRIES):
        try:
            file = await job.lease.create(creation, job.author)
        except FileExistsError:
            if flags & os.O_EXCL or not is_last_try:
                raise refusal(errno.EEXIST if flags & os.O_EXCL else errno.ESTALE) from None
        else:
            return new_handle(job, file.inode, flags), file
        with suppress(FileNotFoundError):
            return await _open_as_if_new(job, name, flags)
    raise refusal(errno.ESTALE)


async def _open_as_if_new(job: Job, name: bytes, flags: int) -> tuple[Handle, Attributes]:
    """Open a file that another process has just created.

    The kernel will not check permissions, so it must be a regular file that the caller owns and may read and write.
    Raises ESTALE otherwise.
    """
    handle, file = await open_name(job, name, flags)
    try:
        if not S_ISREG(file.mode) or file.uid != job.request.uid or ~file.mode & (S_IRUSR | S_IWUSR):
            raise refusal(errno.ESTALE)
        if flags & os.O_TRUNC:
            async with job.open_files.turn(file.inode):
                file = (await job.change(op.SetAttributes(file.inode, size=0, opened=op.Opened.YES))).after
    except OSError:
        await job.open_files.remove(handle)
        raise
    return handle, file


async def _hand_over(job: Job, handle: Handle, flags: int) -> bytes:
    """Build the reply to `open`, which tells the kernel whether to use direct I/O.

    The page cache would split appends, guess their offsets, and give readers zeros (see `reading`). Also, writing back
    a mapped page zeroes it past the end of the file, even if a `write` has just put data there.
    """
    job.second_tries.end(job.request.pid)
    if job.is_abandoned:  # the kernel never releases a handle that it did not receive
        await job.open_files.remove(handle)
    is_direct = flags & os.O_APPEND or job.open_files.are_direct
    return wire.opened(handle.number, _DIRECT_IO if is_direct else 0)


async def read(job: Job) -> bytes:
    """Handle READ. A read that fills the page cache waits for any `write` in progress.

    The kernel copies a write into a page before sending it, and may have evicted the page since. If reread without
    those bytes, the page would stay stale, and a mapping would write it back.
    """

    async def ask(offset: int, count: int) -> Data:
        if (seen := file.kernel.attributes) is not None and seen.size - offset <= SMALL_READ_BYTES < count:
            rest = await job.ask_for_all(op.Read(job.inode, offset, SMALL_READ_BYTES, op.Opened.YES))
            if rest.file.size - offset <= SMALL_READ_BYTES:  # otherwise the file has grown
                return rest
        return await job.ask_for_all(op.Read(job.inode, offset, count, op.Opened.YES))

    async def read_after(write: asyncio.Event | None) -> bytes:
        if write is not None:
            await job.wait_for(write.wait)
        await job.open_files.flush(job.inode)
        return await job.wait_for(lambda: file.cache.read(offset, count, ask))

    number, offset, count, origin = _READ.unpack_from(job.request.body)
    file: OpenFile = job.open_files[number].file
    if origin & _AROUND_THE_CACHE:
        unsent = None if file.turn.locked() else file.gathered.within(offset, count)
        if unsent is None:
            return await read_after(None)
        sent = b"" if unsent.is_whole else await job.wait_for(lambda: file.cache.read(offset, count, ask))
        return unsent.over(sent)
    data = await read_after(known := file.latest_write)
    if file.latest_write is not known:  # once is enough: a later write to these pages waits for this answer
        data = await read_after(file.latest_write)
    file.pages.note_read(offset, count, len(data))
    return data


def is_write_back(request: wire.Request) -> bool:
    """Whether this is an mmap write-back. No process waits for it, so refusing it would silently lose data."""
    return request.opcode == wire.Opcode.WRITE and bool(_WRITE.unpack_from(request.body)[2] & _FROM_MAPPED_MEMORY)


async def write(job: Job) -> bytes:
    number, offset, origin, flags = _WRITE.unpack_from(job.request.body)
    handle, data = job.open_files[number], job.request.body[_WRITE.size :]
    if is_write_back(job.request):
        await _write_back(job, handle, offset, data)
    else:
        with handle.file.write_calls.one():
            await _write_beside_pages(job, handle, offset, data, flags, is_direct=bool(origin & _AROUND_THE_CACHE))
    return wire.size(len(data))


async def _write_beside_pages(
    job: Job, handle: Handle, offset: int, data: bytes, flags: int, *, is_direct: bool
) -> None:
    """Handle an application's write, ensuring that no stale cached page can overwrite it later."""
    file, is_cached = handle.file, not is_direct
    answered = file.latest_write = asyncio.Event()
    try:
        if flags & os.O_APPEND and await _are_pages_in_the_way(job, file, offset, is_cached=is_cached):
            answered.set()  # invalidation waits for reads, which wait for this event
            await _drop_pages(job, file, _held_page(offset, len(data)) if is_cached else None)
            answered, is_cached = asyncio.Event(), False
            file.latest_write = answered
        file.pages.note_write(offset, len(data), is_cached=is_cached)
        with file.pages.overtaken(offset, len(data)) as are_cached:
            await _write_for_program(job, handle, offset, data, flags)
            answered.set()
            if are_cached and is_direct:
                with suppress(OSError):  # the write is done, and newer kernels drop these pages by themselves
                    await job.drop_pages(offset, len(data))
    finally:
        answered.set()


async def _are_pages_in_the_way(job: Job, file: OpenFile, offset: int, *, is_cached: bool) -> bool:
    """Whether cached pages must be dropped before an append, to keep a mapping from writing them back over it.

    This applies to pages past the end of the file, and to pages into which the kernel copied the data at the wrong
    *offset*. It makes that copy if `O_APPEND` was set after `open`.
    """
    if not file.pages.until and not is_cached:
        return False
    await job.open_files.flush(job.inode)
    size = (await job.ask(op.GetAttributes(job.inode))).size
    return size < max(file.pages.until, offset) or (is_cached and size != offset)


def _held_page(offset: int, size: int) -> int | None:
    """Return the offset of the page that the kernel may keep locked during a cached write: the last page, if it is
    partly written and was not cached."""
    last = (offset + size - 1) // PAGESIZE * PAGESIZE
    return None if offset <= last and last + PAGESIZE == offset + size else last


async def _drop_pages(job: Job, file: OpenFile, held_page: int | None = None) -> None:
    """Make the kernel write back and drop the file's pages.

    This would deadlock during `truncate`, which blocks write-backs, and on a locked page. No mapping can use such a
    page (*held_page*), so it may stay.
    """
    read_until = file.pages.read_until
    try:
        with file.pages.dropping():
            if held_page != 0:
                await job.drop_pages(0, held_page or 0)
            if held_page is not None:
                await job.drop_pages(held_page + PAGESIZE)
                if held_page < read_until:
                    await job.kernel.try_to_drop_page(job.request.node, held_page)
    except OSError:
        raise refusal(errno.EIO) from None


async def _write_back(job: Job, handle: Handle, offset: int, data: bytes) -> None:
    """Buffer an mmap write-back.

    An exiting process waits for this and cannot be killed meanwhile, so the wait for the cluster is bounded unless the
    write buffer is full.
    """

    def patience() -> float | None:
        return None if job.open_files.is_overfull else _WRITE_BACK_SECONDS

    with handle.file.pages.writing_back(offset, data) as pieces:
        if not await _has_room(job, handle, len(data)):
            await asyncio.wait([asyncio.shield(job.open_files.flush_all())], timeout=patience())
        seconds = patience()
        for piece in pieces:
            job.open_files.gather(handle.file, job.author, *piece, op.Reach.WITHIN_FILE)
    await asyncio.wait([asyncio.shield(job.open_files.flush_if_full(handle.file))], timeout=seconds)


async def _write_for_program(job: Job, handle: Handle, offset: int, data: bytes, flags: int) -> None:
    has_room = await _has_room(job, handle, len(data))
    if has_room and not flags & _AT_ONCE:
        _refuse_write_after_failure(job, handle)
        await job.open_files.write(handle.file, job.author, offset, data)
    else:
        async with _turn_to_grow(job, len(data), has_room=has_room):
            _refuse_write_after_failure(job, handle)
            await job.change(op.Write(job.inode, None if flags & os.O_APPEND else offset, data, op.Opened.YES))


@asynccontextmanager
async def _turn_to_grow(job: Job, size: int, *, has_room: bool) -> AsyncIterator[None]:
    """Lock the file for an unbuffered change. If space is short, flush all buffered writes first, so they get
    priority.
    """
    with job.room.committing(size):
        if not has_room:
            await job.wait_for(lambda: asyncio.shield(job.open_files.flush_all()))
        async with job.open_files.turn(job.inode):
            yield


async def _has_room(job: Job, handle: Handle, size: int) -> bool:
    file, files = handle.file, job.open_files
    seen = job.request.uid if file.kernel.attributes is None else file.kernel.attributes.uid
    owner = seen if file.owner is None else file.owner
    has_room = await job.room.take(owner, size, cost_of(sum(files.unwritten.values()), files.unwritten_pieces))
    if job.is_abandoned:  # later requests may have overtaken it
        raise refusal(errno.EINTR)
    return has_room


async def allocate(job: Job) -> bytes:
    """Handle FALLOCATE. If it were unsupported, libc would emulate it by writing zeros, over concurrent writes too."""
    number, offset, count, mode = _FALLOCATE.unpack_from(job.request.body)
    if mode == _PUNCH_HOLE_AND_KEEP_SIZE:
        async with job.open_files.turn(job.inode):
            await job.change(op.PunchHole(job.inode, offset, count, op.Opened.YES))
    elif mode:
        raise refusal(errno.EOPNOTSUPP)
    else:
        await _reserve(job, job.open_files[number], offset, offset + count)
    return b""


async def _reserve(job: Job, handle: Handle, offset: int, end: int) -> None:
    """Allocate a range with sequential calls. If space runs out, the part already allocated remains, as on ext4."""
    await job.open_files.flush(job.inode)
    file, space = await job.ask(op.GetAttributes(job.inode)), await job.ask(op.GetSpace(job.inode))
    if file.size < handle.file.pages.until:  # or a mapping would bring back what another mount has truncated
        await _drop_pages(job, handle.file)
    if end - offset > file.used + space.bytes_free:
        raise refusal(errno.ENOSPC)
    step = ALLOCATION_BYTES_MAX
    for start in range(offset, end, TRANSFER_BYTES_MAX):
        stop = min(start + TRANSFER_BYTES_MAX, end)
        *first, last = (
            op.Allocate(job.inode, at, min(step, stop - at), op.Opened.YES) for at in range(start, stop, step)
        )
        async with _turn_to_grow(job, stop - start, has_room=await _has_room(job, handle, stop - start)):
            await job.lease.change(last, job.author, first)


async def sync(job: Job) -> bytes:
    """Handle FSYNC. As in Linux, a write error is reported once to each handle that was open when it occurred. If none
    of them saw it, it is reported to a later handle.
    """
    handle = job.open_files[wire.HANDLE.unpack_from(job.request.body)[0]]
    await job.open_files.flush(job.inode)
    if job.is_abandoned:
        return b""
    untold = job.open_files.untold.pop(job.inode, 0)
    if failure := handle.failure or untold:
        handle.failure = 0
        raise refusal(failure)
    return b""


async def close(job: Job) -> bytes:
    """Handle FLUSH: commit writes and release the owner's locks.

    It is sent for every `close`, even of a child's copy of the descriptor, so a write error is reported but not
    cleared.
    """
    number, owner = _FLUSH.unpack_from(job.request.body)
    handle = job.open_files[number]
    async with job.open_files.turn(job.inode):
        await job.lease.unlock(job.inode, Locker(owner, is_flock=False))
    if handle.may_write and handle.failure:
        raise refusal(handle.failure)
    return b""


async def release(job: Job) -> bytes:
    """Handle RELEASE, sent once a handle's last descriptor and mapping are gone. No process waits for it."""
    handle = job.open_files[wire.HANDLE.unpack_from(job.request.body)[0]]
    await wal.commit_before_release(job, handle)
    await job.open_files.remove(handle)
    return b""


def _refuse_write_after_failure(job: Job, handle: Handle) -> None:
    """Raise the error of an earlier buffered write, but only once.

    Otherwise a program that syncs only after successful writes could never recover.
    """
    if handle.failure and handle.fails_next_write:
        handle.fails_next_write = False
        job.open_files.untold.pop(job.inode, None)
        raise refusal(handle.failure)
