"""Lets one mount at a time use a SQLite database in WAL mode.

Such connections coordinate through a shared mapping of `NAME-shm`. Mounts do not share memory, so each would overwrite
the other's commits. FUSE is not told of a mapping, but SQLite always opens `NAME-wal` first, while it holds a lock on
`NAME`. That open reserves the log for this mount. Programs that only copy the files hold no such lock.
"""

from __future__ import annotations

import asyncio
import errno
import os
from typing import Final

from quorate.files.client import refusal
from quorate.files.fuse.cluster import log
from quorate.files.fuse.job import Job
from quorate.files.fuse.lease import Locker
from quorate.files.fuse.locks import CLOSING_PAUSES_SECONDS
from quorate.files.fuse.open_files import HANDLES_MAX, WHOLE_MOUNT, Handle, OpenFile
from quorate.files.journals import WAL_SUFFIX
from quorate.files.protocol import operations as op
from quorate.files.protocol.results import Attributes

_RESERVATION: Final = op.LockRange(0, op.LockKind.EXCLUSIVE, is_flock=True)
"""A lock that cannot conflict with SQLite's own, which are those of `fcntl`."""
_RESERVER: Final = Locker(_RESERVATION.owner, _RESERVATION.is_flock)


def note_name(job: Job, name: bytes, inode: int) -> None:
    """Remember which database an entry of the job's directory would be the log of, because OPEN carries no name."""
    databases = job.open_files.databases
    databases.pop(inode, None)
    if name.endswith(WAL_SUFFIX) and name != WAL_SUFFIX:
        databases[inode] = job.inode, name.removesuffix(WAL_SUFFIX)
        if len(databases) > HANDLES_MAX:
            del databases[next(iter(databases))]


async def reserve(job: Job, handle: Handle, *, is_new: bool = False) -> Attributes | None:
    """Reserve a file that is being opened, if it is a log that this mount is about to use, and return its attributes.

    Raises EBUSY if another mount has it. After any error the handle is closed.
    """
    try:
        if (database := await _locked_database(job, handle.file.inode)) is None:
            return None
        file = await _lock(job, handle.file.inode)
        if file is not None and not is_new:  # its last user may have made a checkpoint since the database was locked
            async with job.open_files.turn(database.inode):
                current = await job.ask(op.GetAttributes(database.inode))
            await job.invalidate(database, database.kernel.on_lock(current), current.ctime)
    except (OSError, asyncio.CancelledError):
        await job.open_files.remove(handle)
        raise
    return file


async def commit_before_release(job: Job, handle: Handle) -> None:
    """Commit what SQLite has written to the database, as the mount that reserves its log next relies on that."""
    if _RESERVER in job.lease.lockers(handle.file.inode):
        await job.open_files.flush_all()


async def _locked_database(job: Job, inode: int) -> OpenFile | None:
    if (place := job.open_files.databases.get(inode)) is None:
        return None
    try:
        database = (await job.ask(op.Lookup(*place))).file.inode
    except FileNotFoundError:
        return None
    return job.open_files.find(database) if job.lease.lockers(database) else None


async def _lock(job: Job, inode: int) -> Attributes | None:
    """Return the file's attributes as of the reservation, or None if this mount had it already."""
    name = os.fsdecode(job.open_files.databases.get(inode, (0, b"?"))[1])
    for pause in CLOSING_PAUSES_SECONDS:
        await asyncio.sleep(pause)
        async with job.open_files.turn(inode):
            if _RESERVER in job.lease.lockers(inode):
                return None
            try:
                return await job.lease.lock(inode, _RESERVATION, WHOLE_MOUNT)
            except BlockingIOError:
                continue
    remedy = "another mount has it open in WAL mode; use that mount, or run PRAGMA journal_mode=DELETE there"
    log.warning("database-in-use", extra={"fields": {"database": name, "remedy": remedy}})
    raise refusal(errno.EBUSY)
