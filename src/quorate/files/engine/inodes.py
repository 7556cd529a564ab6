"""Inodes and their lives. Every change goes through `save`, which keeps the accounts."""

from __future__ import annotations

from stat import S_ISDIR
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from quorate.files.engine import accounts, trees
from quorate.files.engine.blocks import Pointer
from quorate.files.engine.transaction import Table, Transaction
from quorate.files.protocol.results import Attributes, Change, HeldLock

DELEGATED_OWNER: Final = -1
"""Owns the exclusive lock that stands for all locks that the holder of a delegation grants. No client can name it."""


class Inode(Struct, frozen=True, array_like=True):
    """A file of any type. `Attributes` explains most fields."""

    number: int
    volume: int
    mode: int
    uid: int
    gid: int
    links: int = 1
    size: int = 0
    atime: int = 0
    mtime: int = 0
    ctime: int = 0
    contents: Pointer | None = None
    xattr_bytes: int = 0
    parent: int = 0
    """Of a directory. A root is its own parent."""
    last_cookie: int = 2
    """Of a directory. `.` and `..` have the first two."""
    target: bytes = b""
    device: tuple[int, int] = (0, 0)
    verifier: bytes = b""

    @property
    def is_directory(self) -> bool:
        """Whether it is a directory."""
        return S_ISDIR(self.mode)

    @property
    def used(self) -> int:
        """The bytes that count against quotas."""
        return (self.contents.used if self.contents else 0) + self.xattr_bytes + len(self.target)

    @property
    def attributes(self) -> Attributes:
        """What clients see."""
        identity = (self.number, self.volume, self.mode, self.links, self.uid, self.gid)
        return Attributes(*identity, self.size, self.used, self.device, self.atime, self.mtime, self.ctime)


class Claims(Struct, frozen=True, array_like=True):
    """What leases have on a file. Any claim keeps it alive."""

    holders: tuple[int, ...] = ()
    locks: tuple[HeldLock, ...] = ()

    @property
    def delegated_to(self) -> int | None:
        """The lease that grants the file's `fcntl` locks itself."""
        return next((lock.lease for lock in self.locks if lock.owner == DELEGATED_OWNER), None)


INODES: Final = Table("inode", Inode)
CLAIMS: Final = Table("claims", Claims, Claims())
XATTRS: Final = Table("xattrs", dict[bytes, bytes], {})
_SECOND: Final = 1_000_000_000


def changed(inode: Inode, now: int) -> Inode:
    """With a new ctime. All calls of a batch have one time, but caches tell versions apart by the ctime."""
    return replace(inode, ctime=max(now, inode.ctime + 1))


def modified(inode: Inode, now: int) -> Inode:
    """With a new ctime and mtime. After the agreed time was set back, only the ctime stays in the future."""
    time = max(now, inode.ctime + 1)
    return replace(inode, mtime=time if time < now + _SECOND else now, ctime=time)


def change(before: Inode, after: Inode) -> Change:
    """What clients see of a change."""
    return Change(before.attributes, after.attributes)


def save(tx: Transaction, inode: Inode) -> Inode:
    """Store an inode, or erase it if neither a name nor a claim keeps it. Refuses what a quota has no room for."""
    before = INODES.find(tx, inode.number)
    if inode != before:
        tx.conflicts.add(inode.volume)
    after = inode if inode.links or CLAIMS.find(tx, inode.number) else None
    if after is None:
        trees.drop(tx, inode.contents)
        if inode.xattr_bytes:
            XATTRS.put(tx, None, inode.number)
    INODES.put(tx, after, inode.number)

    (old_size, old_files), (size, files) = _cost(before), _cost(after)
    accounts.charge_volume(tx, inode.volume, size - old_size, files - old_files)
    if before is None or before.uid == inode.uid:
        accounts.charge_user(tx, inode.volume, inode.uid, size - old_size, files - old_files)
    else:
        accounts.charge_user(tx, inode.volume, before.uid, -old_size, -old_files)
        accounts.charge_user(tx, inode.volume, inode.uid, size, files)
    return inode


def _cost(inode: Inode | None) -> tuple[int, int]:
    """Bytes and files. Every name has a row, so every hard link counts as a file."""
    if inode is None:
        return 0, 0
    return inode.used, 1 if inode.is_directory else max(inode.links, 1)
