"""Operations that look up, create and remove directory entries. Errors are checked in the same order as in Linux."""

from __future__ import annotations

from itertools import islice, takewhile
from stat import S_IFBLK, S_IFCHR, S_IFDIR, S_IFIFO, S_IFLNK, S_IFREG, S_IFSOCK, S_ISGID, S_ISLNK, S_ISREG, S_IXGRP
from typing import Final

from msgspec.structs import replace

from quorate.files.engine import delegations, directories, inodes, permissions
from quorate.files.engine.execution import OperationContext
from quorate.files.engine.inodes import INODES, Inode
from quorate.files.engine.permissions import EXECUTE, READ, WRITE, need_rights
from quorate.files.engine.transaction import next_number
from quorate.files.protocol import limits, operations
from quorate.files.protocol.errors import Errno, need
from quorate.files.protocol.results import Data, Found, Listing, Named

_ENTRY_WORK: Final = 4000
"""Work units charged per listed directory entry, in addition to the store's once-per-call charge for each row."""


def lookup(run: OperationContext, operation: operations.Lookup) -> Found:
    directory = directories.searched(run, operation.directory)
    inode = directories.get(run.tx, directory, operation.name)
    run.found = inode.number
    return Found(inode.attributes, directory.attributes)


def read_directory(run: OperationContext, operation: operations.ReadDirectory) -> Listing:
    directory = run.inode(operation.directory)
    need(directory.is_directory, Errno.ENOTDIR)
    need_rights(run.caller, directory, READ, operation.opened)
    need(directory.links, Errno.ENOENT)
    last = directory.last_cookie if operation.until is None else operation.until
    following = takewhile(
        lambda entry: entry.cookie <= last, directories.entries_after(run.tx, directory, operation.after)
    )
    entries = list(islice(following, min(operation.count, limits.ENTRIES_MAX)))
    run.tx.store.budget[0] -= _ENTRY_WORK * len(entries)
    if operation.with_attributes and permissions.rights(run.caller, directory) & EXECUTE:
        entries = [replace(entry, file=INODES.get(run.tx, entry.inode).attributes) for entry in entries]
    return Listing(directory.attributes, entries, is_complete=next(following, None) is None, last_cookie=last)


def read_link(run: OperationContext, operation: operations.ReadLink) -> Data:
    inode = run.inode(operation.inode)
    need(S_ISLNK(inode.mode), Errno.EINVAL)
    return Data(inode.attributes, inode.target)


def create(run: OperationContext, operation: operations.Create) -> Named:
    directory = directories.searched(run, operation.directory)
    present = directories.find(run.tx, directory, operation.name)
    if present is None:
        need_rights(run.caller, directory, WRITE)
        inode = _new_inode(run, directory, S_IFREG | operation.mode)
        return _enter(run, directory, operation.name, replace(inode, verifier=operation.verifier))
    is_repeated = operation.verifier and (operation.verifier, run.caller.uid) == (present.verifier, present.uid)
    need(is_repeated or not operation.is_exclusive, Errno.EEXIST)
    need(S_ISREG(present.mode), Errno.EISDIR if present.is_directory else Errno.EEXIST)
    run.found = present.number
    return Named(present.attributes, inodes.change(directory, directory))


def make_directory(run: OperationContext, operation: operations.MakeDirectory) -> Named:
    directory = _with_room_for(run, operation.directory, operation.name)
    inode = _new_inode(run, directory, S_IFDIR | operation.mode & 0o1777)
    inode = replace(inode, mode=inode.mode | directory.mode & S_ISGID, links=2, parent=directory.number)
    return _enter(run, directory, operation.name, inode)


def make_symlink(run: OperationContext, operation: operations.MakeSymlink) -> Named:
    target = operation.target
    need(target, Errno.ENOENT)
    need(len(target) <= limits.TARGET_BYTES_MAX, Errno.ENAMETOOLONG)
    need(b"\0" not in target, Errno.EINVAL)
    directory = _with_room_for(run, operation.directory, operation.name)
    inode = _new_inode(run, directory, S_IFLNK | 0o777)
    return _enter(run, directory, operation.name, replace(inode, target=target, size=len(target)))


def make_special(run: OperationContext, operation: operations.MakeSpecial) -> Named:
    is_device = operation.kind in (S_IFCHR, S_IFBLK)
    need(is_device or operation.kind in (S_IFIFO, S_IFSOCK), Errno.EINVAL)
    directory = _with_room_for(run, operation.directory, operation.name)
    need(not is_device or permissions.is_root(run.caller), Errno.EPERM)
    inode = _new_inode(run, directory, operation.kind | operation.mode)
    return _enter(run, directory, operation.name, replace(inode, device=operation.device) if is_device else inode)


def link(run: OperationContext, operation: operations.Link) -> Named:
    inode = run.inode(operation.inode)
    directory = _with_room_for(run, operation.directory, operation.name)
    need(inode.volume == directory.volume, Errno.EXDEV)
    need(not inode.is_directory, Errno.EPERM)
    need(inode.links, Errno.ENOENT)
    need(inode.links < limits.LINKS_MAX, Errno.EMLINK)
    return _enter(run, directory, operation.name, inodes.changed(replace(inode, links=inode.links + 1), run.now))


def unlink(run: OperationContext, operation: operations.Unlink) -> Named:
    directory = directories.searched(run, operation.directory)
    need(operation.name not in directories.DOTS, Errno.EISDIR)
    return _remove(run, directory, operation.name, is_directory=False)


def remove_directory(run: OperationContext, operation: operations.RemoveDirectory) -> Named:
    directory = directories.searched(run, operation.directory)
    need(operation.name != b".", Errno.EINVAL)
    need(operation.name != b"..", Errno.ENOTEMPTY)
    return _remove(run, directory, operation.name, is_directory=True)


def need_type(inode: Inode, *, is_directory: bool) -> None:
    """Fail with ENOTDIR or EISDIR unless the inode to be removed or replaced has the expected type."""
    need(inode.is_directory == is_directory, Errno.ENOTDIR if is_directory else Errno.EISDIR)


def lose_name(run: OperationContext, inode: Inode) -> Inode:
    """Decrement the link count and save the inode. A directory must be empty."""
    need(not inode.is_directory or inode.size == 0, Errno.ENOTEMPTY)
    links = 0 if inode.is_directory else inode.links - 1
    if not links and not inode.is_directory:
        delegations.keep_for_holders(run, inode)
    return inodes.save(run.tx, inodes.changed(replace(inode, links=links), run.now))


def _with_room_for(run: OperationContext, number: int, name: bytes) -> Inode:
    directory = directories.searched(run, number)
    need(directories.find(run.tx, directory, name) is None, Errno.EEXIST)
    need_rights(run.caller, directory, WRITE)
    return directory


def _new_inode(run: OperationContext, directory: Inode, mode: int) -> Inode:
    gid = directory.gid if directory.mode & S_ISGID else run.caller.gid
    if mode & S_IXGRP and not permissions.acts_in_group(run.caller, gid):
        mode &= ~S_ISGID
    number = next_number(run.tx, b"inodes")
    return Inode(number, directory.volume, mode, run.caller.uid, gid, atime=run.now, mtime=run.now, ctime=run.now)


def _enter(run: OperationContext, directory: Inode, name: bytes, inode: Inode) -> Named:
    run.found = inodes.save(run.tx, inode).number
    return Named(inode.attributes, inodes.change(directory, directories.set_name(run, directory.number, name, inode)))


def _remove(run: OperationContext, directory: Inode, name: bytes, *, is_directory: bool) -> Named:
    inode = directories.get(run.tx, directory, name)
    permissions.need_right_to_remove(run.caller, directory, inode)
    need_type(inode, is_directory=is_directory)
    inode = lose_name(run, inode)
    return Named(inode.attributes, inodes.change(directory, directories.set_name(run, directory.number, name, None)))
