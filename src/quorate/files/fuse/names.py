"""Requests that look names up, list them, make them and remove them. The kernel has applied the umask."""

from __future__ import annotations

import errno
import os
from contextlib import suppress
from stat import S_IFMT, S_IMODE, S_ISDIR, S_ISREG
from struct import Struct
from typing import Final

from quorate.files.client import refusal
from quorate.files.fuse import wal, wire
from quorate.files.fuse.job import Job
from quorate.files.fuse.kernel_inode import Reply
from quorate.files.fuse.listings import page_query
from quorate.files.fuse.opening import open_name
from quorate.files.protocol import operations as op
from quorate.files.protocol.results import Attributes

_MKNOD: Final = Struct("=II8x")
_MKDIR: Final = Struct("=I4x")
_NODE: Final = Struct("=Q")
_RENAME2: Final = Struct("=QI4x")
_READDIR: Final = Struct("=QQI")


async def lookup(job: Job) -> bytes:
    [name] = job.request.names()
    unwritten = set(job.open_files.unwritten)
    inode = job.kernel.inode_named(job.request.pid, name)
    file = await job.ask(op.GetAttributes(inode)) if inode else await _find(job, name)
    if not S_ISDIR(file.mode) and job.second_tries.count(job.request.pid):
        handle, file = await open_name(job, name, os.O_RDONLY)
        job.open_files.remove_later(handle)
    elif file.inode in unwritten:  # the old size would look like a truncation
        await job.open_files.flush(file.inode)
        file = await job.ask(op.GetAttributes(file.inode))
    wal.note_name(job, name, file.inode)
    # A lock may be lost, and then its holder must not read up to this size.
    is_doubtful = job.open_files.note_attributes(file) is not Reply.CACHED or job.lease.lockers(file.inode)
    return wire.entry(job.open_files.special.note(file), cache_seconds=0 if is_doubtful else wire.CACHE_SECONDS)


async def _find(job: Job, name: bytes) -> Attributes:
    """Look up *name*, following a directory that is renamed during the lookup (see the module `moves`).

    The service checks permissions too, as the kernel may have a stale mode.
    """
    found: Attributes | FileNotFoundError
    with job.open_files.moves.looking_up((job.inode, name)) as race:
        try:
            found = (await job.ask(op.Lookup(job.inode, name))).file
        except FileNotFoundError as error:
            found = error
        if renamed := job.open_files.moves.rename_of((job.inode, name)):
            await job.wait_for(renamed.wait)
    if race.moved_to is not None:
        with suppress(OSError):
            moved = (await job.ask(op.Lookup(*race.moved_to))).file
            if S_ISDIR(moved.mode):
                return moved
    if isinstance(found, FileNotFoundError):
        raise found
    return found


async def open_directory(job: Job) -> bytes:
    return wire.opened(job.open_files.new_number())


async def release_directory(job: Job) -> bytes:
    job.open_files.listings.close(wire.HANDLE.unpack_from(job.request.body)[0])
    return b""


async def do_nothing(job: Job) -> bytes:
    """Handle FSYNCDIR as a no-op, since directory changes are committed before they are acknowledged."""
    return b""


async def read_directory(job: Job) -> bytes:
    """Handle READDIR, with cookies as offsets.

    Entries added during the listing are omitted, or a program that renames each entry would never finish.
    """
    handle, cookie, room = _READDIR.unpack_from(job.request.body)
    listings = job.open_files.listings
    entries = listings.buffered(handle, cookie)
    if entries is None:
        page = await job.ask(page_query(job.inode, cookie, listings.ends.get(handle) if cookie else None))
        listings.add(handle, cookie, page)
        entries = page.entries
    return wire.listing(entries, room)


async def read_link(job: Job) -> bytes:
    return (await job.ask(op.ReadLink(job.inode))).data


async def make_directory(job: Job) -> bytes:
    [mode], [name] = _MKDIR.unpack_from(job.request.body), job.request.names(_MKDIR.size)
    return wire.entry((await job.change(op.MakeDirectory(job.inode, name, S_IMODE(mode)))).file)


async def make_symlink(job: Job) -> bytes:
    name, target = job.request.names()
    return wire.entry((await job.change(op.MakeSymlink(job.inode, name, target))).file)


async def make_node(job: Job) -> bytes:
    (mode, device), [name] = _MKNOD.unpack_from(job.request.body), job.request.names(_MKNOD.size)
    if S_ISREG(mode):
        made = await job.change(op.Create(job.inode, name, S_IMODE(mode), is_exclusive=True))
    else:
        made = await job.change(
            op.MakeSpecial(job.inode, name, S_IFMT(mode), S_IMODE(mode), wire.decode_device(device))
        )
    return wire.entry(job.open_files.special.note(made.file))


async def link(job: Job) -> bytes:
    [node], [name] = _NODE.unpack_from(job.request.body), job.request.names(_NODE.size)
    await job.open_files.flush(node)
    return wire.entry((await job.change(op.Link(job.inode_of(node), job.inode, name))).file)


async def unlink(job: Job) -> bytes:
    await job.change(op.Unlink(job.inode, *job.request.names()))
    return b""


async def remove_directory(job: Job) -> bytes:
    await job.change(op.RemoveDirectory(job.inode, *job.request.names()))
    return b""


async def rename(job: Job) -> bytes:
    [node] = _NODE.unpack_from(job.request.body)
    return await _rename(job, node, job.request.names(_NODE.size), op.RenameFlag.REPLACE)


async def rename_with_flags(job: Job) -> bytes:
    node, flags = _RENAME2.unpack_from(job.request.body)
    if flags not in list(op.RenameFlag):
        raise refusal(errno.EINVAL)
    return await _rename(job, node, job.request.names(_RENAME2.size), op.RenameFlag(flags))


async def _rename(job: Job, node: int, names: list[bytes], flag: op.RenameFlag) -> bytes:
    old, new = (job.inode, names[0]), (job.inode_of(node), names[1])
    moved = {old: new, new: old} if flag is op.RenameFlag.EXCHANGE else {old: new}
    with job.open_files.moves.renaming(list(moved)):
        await job.change(op.Rename(*old, *new, flag))
        for name in () if job.is_abandoned else moved:  # else the kernel takes the rename for failed, and has no lock
            job.open_files.moves.note(name, moved[name])
    return b""
