"""POSIX permission checks. Where POSIX leaves a choice, they follow Linux."""

from __future__ import annotations

from stat import S_ISGID, S_ISUID, S_ISVTX, S_IXGRP
from typing import Final

from quorate.files.engine.inodes import Inode
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.errors import Errno, need
from quorate.files.protocol.operations import Opened

READ: Final = 4
WRITE: Final = 2
EXECUTE: Final = 1


def is_root(caller: Caller) -> bool:
    """Whether the caller is the superuser."""
    return caller.uid == 0


def acts_as_owner(caller: Caller, inode: Inode) -> bool:
    """Whether the caller is the owner, or the superuser."""
    return is_root(caller) or caller.uid == inode.uid


def acts_in_group(caller: Caller, gid: int) -> bool:
    """Whether the caller is in the group, or is the superuser."""
    return is_root(caller) or gid == caller.gid or gid in caller.groups


def rights(caller: Caller, inode: Inode) -> int:
    """Return the caller's permission bits for an inode."""
    return caller.rights(inode.mode, inode.uid, inode.gid)


def need_rights(caller: Caller, inode: Inode, wanted: int, opened: Opened = Opened.NO) -> None:
    """Refuse with EACCES unless the caller has all the *wanted* rights."""
    granted = rights(caller, inode)
    if opened is Opened.PERHAPS and not inode.is_directory:
        granted |= READ | WRITE if caller.uid == inode.uid else READ if granted & EXECUTE else 0
    need(opened is Opened.YES or granted & wanted == wanted, Errno.EACCES)


def need_right_to_remove(caller: Caller, directory: Inode, inode: Inode) -> None:
    """Check permission to remove an entry. In a sticky directory, the caller must own the directory or the file."""
    need_rights(caller, directory, WRITE | EXECUTE)
    if directory.mode & S_ISVTX:
        need(acts_as_owner(caller, directory) or acts_as_owner(caller, inode), Errno.EPERM)


def without_privileges(caller: Caller, inode: Inode) -> int:
    """Return the mode with the setuid and setgid bits cleared, as Linux does after a write or `chown`."""
    keeps_group = not inode.mode & S_IXGRP and acts_in_group(caller, inode.gid)
    return inode.mode & ~(S_ISUID if keeps_group else S_ISUID | S_ISGID)


def mode_after_writing(caller: Caller, inode: Inode) -> int:
    """Return the mode after a write, which clears the set-id bits unless the caller is root."""
    return inode.mode if is_root(caller) else without_privileges(caller, inode)
