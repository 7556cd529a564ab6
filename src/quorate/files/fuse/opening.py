"""Opens files whose names may be changing concurrently.

The kernel looks up a name, then opens the inode. If the inode is gone by then, it gets ESTALE and retries the whole
path, but only once. To keep the retry from losing the same race, its file is held from the lookup on.
"""

from __future__ import annotations

import errno
import os
from typing import Final

from quorate.files.client import refusal
from quorate.files.fuse.job import Job
from quorate.files.fuse.open_files import Handle
from quorate.files.protocol import operations as op
from quorate.files.protocol.results import Attributes

TRIES: Final = 64
"""Maximum attempts to open or create a contended name. Each failure means that another process made progress."""


def new_handle(job: Job, inode: int, flags: int) -> Handle:
    """Create a handle with the access mode in the `open` flags."""
    return job.open_files.add(inode, may_write=flags & os.O_ACCMODE != os.O_RDONLY)


async def open_inode(job: Job, inode: int, flags: int) -> tuple[Handle, Attributes]:
    """Open and hold an inode, and return its handle and attributes. Raises ESTALE if it is gone."""
    job.open_files.need_room()
    handle = new_handle(job, inode, flags)
    try:
        async with job.open_files.turn(inode):
            file = await job.lease.hold(inode)
        if not file.links and len(handle.file.handles) == 1:  # else it may be opened again through /proc
            raise refusal(errno.ESTALE)
    except OSError:
        await job.open_files.remove(handle)
        raise
    return handle, file


async def open_name(job: Job, name: bytes, flags: int) -> tuple[Handle, Attributes]:
    """Look up *name* in the job's directory and open it, retrying if it is replaced meanwhile."""
    for _ in range(TRIES):
        inode = (await job.ask(op.Lookup(job.inode, name))).file.inode
        try:
            return await open_inode(job, inode, flags)
        except OSError as error:
            if error.errno != errno.ESTALE:
                raise
    raise refusal(errno.ESTALE)
