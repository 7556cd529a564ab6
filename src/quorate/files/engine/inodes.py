"""Inodes and their lifecycle. Every change goes through `save`, which updates the quota accounts."""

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
"""Owner of the placeholder lock that covers all locks granted by a delegation holder. Clients cannot use this id."""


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
    """A directory's parent. A root is its own parent."""
    last_cookie: int = 2
    """The last cookie assigned in a directory. `.` and `..` have the first two."""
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
        """The attributes reported to clients."""
        identity = (self.number, self.volume, self.mode, self.links, self.uid, self.gid)
        return Attributes(*identity, self.size, self.used, self.device, self.atime, self.mtime, self.ctime)


class Claims(Struct, frozen=True, array_like=True):
    """The leases that hold a file open, and the locks on it. Any of them keeps an unlinked file alive."""

    holders: tuple[int, ...] = ()
    locks: tuple[HeldLock, ...] = ()

    @property
    def delegated_to(self) -> int | None:
        """The lease whose client may grant this file's `fcntl` locks locally, or None."""
        return next((lock.lease for lock in self.locks if lock.owner == DELEGATED_OWNER), None)


INODES: Final = Table("inode", Inode)
CLAIMS: Final = Table("claims", Claims, Claims())
XATTRS: Final = Table("xattrs", dict[bytes, bytes], {})
_SECOND: Final = 1_000_000_000


def changed(inode: Inode, now: int) -> Inode:
    """Return a copy with a strictly later ctime. A batch shares one time, but caches use the ctime as a version."""
    return replace(inode, ctime=max(now, inode.ctime + 1))


def modified(inode: Inode, now: int) -> Inode:
    """Return a copy with a new ctime and mtime. After a clock reset the ctime still increases; the mtime is *now*."""
    time = max(now, inode.ctime + 1)
    return replace(inode, mtime=time if time < now + _SECOND else now, ctime=time)


def change(before: Inode, after: Inode) -> Change:
    """Build the `Change` result for two versions of an inode."""
    return Change(before.attributes, after.attributes)


def save(tx: Transaction, inode: Inode) -> Inode:
    """Store an inode, or delete it if it has no links or claims. Raises Refused if a quota would be exceeded."""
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
    """Return the bytes and files charged to quotas. Each hard link takes a row, so it counts as a file."""
    if inode is None:
        return 0, 0
    return inode.used, 1 if inode.is_directory else max(inode.links, 1)
