"""The operations of the file service. Each is one call of NFS or FUSE, on inode numbers.

An operation's base class names its result. Fields go over the wire by position, so a new one comes last.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, Final, Generic, Literal, TypeVar

from msgspec import Meta, Struct

from quorate.files.protocol import limits, results

R = TypeVar("R", bound=results.Result, covariant=True)

Number = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Id = Annotated[int, Meta(ge=0, le=2**32 - 1)]
Mode = Annotated[int, Meta(ge=0, le=0o7777)]
Time = Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)]
Seconds = Annotated[int, Meta(ge=1, le=limits.LEASE_SECONDS_MAX)]

DEFAULT_VOLUME: Final = b"default"
ROOT: Final = 1
"""The root directory of the default volume."""
FOUND: Final = 0
"""Placeholder for the inode most recently looked up or created by an earlier step of the same call."""
NOW: Final = "now"
"""Placeholder for the current agreed time."""


class Operation(Struct, Generic[R], frozen=True, array_like=True, tag=True, forbid_unknown_fields=True):
    """The base of all operations."""


class Query(Operation[R], frozen=True):
    """An operation that changes nothing."""


class Opened(IntEnum):
    """Whether the caller has the file open. POSIX checks permissions only at `open`."""

    NO = 0
    """Permissions are checked."""
    PERHAPS = 1
    """For NFS, which has no open: the owner may read and write, and whoever may execute may read."""
    YES = 2
    """Permissions are not checked."""


# Volumes


class GetRoot(Query[results.Attributes], frozen=True):
    """Get the attributes of a volume's root directory."""

    volume: bytes = DEFAULT_VOLUME


class ListVolumes(Query[results.Names], frozen=True):
    """List the volumes that the client may use."""


class GetSpace(Query[results.Space], frozen=True):
    """Get the usage and limits of an inode's volume, or of the user *uid* in it."""

    inode: Number
    uid: Id | None = None


class SetVolume(Operation[results.Space], frozen=True):
    """Make a volume, or change its size. For administrators."""

    volume: bytes
    bytes_max: Number
    files_max: Number


class RemoveVolume(Operation[results.Done], frozen=True):
    """Remove a volume other than the default one, with all its files. For administrators, from state format 4 on."""

    volume: bytes


class ListLeases(Query[results.LeaseList], frozen=True):
    """The leases of all clients. For administrators, from state format 4 on."""


class ListClaims(Query[results.ClaimList], frozen=True):
    """The files that a lease holds or locks, from the inode *first* on. For administrators, from state format 4 on."""

    lease: Number
    first: Number = 0


class SetQuota(Operation[results.Space], frozen=True):
    """Set a user's quota in an inode's volume. None means no limit. For administrators."""

    inode: Number
    uid: Id
    bytes_max: Number | None
    files_max: Number | None


class SetQuotaLimit(Operation[results.Space], frozen=True):
    """Like `SetQuota` for one of the two limits. The other stays as it is."""

    inode: Number
    uid: Id
    limit: Literal["bytes_max", "files_max"]
    value: Number | None


# Attributes


class GetAttributes(Query[results.Attributes], frozen=True):
    """Get a file's attributes, like `stat`."""

    inode: Number


class Access(Query[results.Rights], frozen=True):
    """Get the caller's read, write and execute permissions on a file, like `access`."""

    inode: Number


class SetAttributes(Operation[results.Change], frozen=True):
    """`chmod`, `chown`, `truncate` and `utimensat` at once. None leaves an attribute as it is."""

    inode: Number
    mode: Mode | None = None
    uid: Id | None = None
    gid: Id | None = None
    size: Number | None = None
    atime: Time | Literal["now"] | None = None
    mtime: Time | Literal["now"] | None = None
    if_ctime: Time | None = None
    """If given, the operation fails with ECANCELED unless the file has this ctime."""
    opened: Opened = Opened.NO


class GetXattr(Query[results.Data], frozen=True):
    """Get the value of an extended attribute, like `getxattr`."""

    inode: Number
    name: bytes


class ListXattrs(Query[results.Names], frozen=True):
    """List the names of a file's extended attributes, like `listxattr`."""

    inode: Number


class SetXattr(Operation[results.Change], frozen=True):
    """Set an extended attribute in the `user.` or `trusted.` namespace, like `setxattr`."""

    inode: Number
    name: bytes
    value: bytes
    must_exist: bool | None = None
    """Whether the attribute must exist (True, XATTR_REPLACE) or must not (False, XATTR_CREATE). None allows both."""


class RemoveXattr(Operation[results.Change], frozen=True):
    """Remove an extended attribute, like `removexattr`."""

    inode: Number
    name: bytes


# Names. The caller applies the umask to modes.


class Lookup(Query[results.Found], frozen=True):
    """Look up a name in a directory, including `.` and `..`. Symbolic links are not followed."""

    directory: Number
    name: bytes


class ReadDirectory(Query[results.Listing], frozen=True):
    """List the directory entries after a cookie. Cookie 0 starts with `.` and `..`."""

    directory: Number
    after: Number = 0
    count: Annotated[int, Meta(ge=1)] = limits.ENTRIES_MAX
    with_attributes: bool = False
    """Whether to include each entry's attributes. Ignored if the caller may not search the directory."""
    opened: Opened = Opened.NO
    until: Number | None = None
    """The `last_cookie` of the first page. Newer entries are omitted, so that the listing terminates."""


class ReadLink(Query[results.Data], frozen=True):
    """Get the target of a symbolic link, like `readlink`."""

    inode: Number


class Create(Operation[results.Named], frozen=True):
    """Create a regular file. Unless *is_exclusive* is set, an existing file of that name is returned unchanged."""

    directory: Number
    name: bytes
    mode: Mode = 0o644
    is_exclusive: bool = False
    verifier: Annotated[bytes, Meta(max_length=8)] = b""
    """For NFS: an exclusive creation succeeds again with the same verifier."""


class MakeDirectory(Operation[results.Named], frozen=True):
    """Create a directory, like `mkdir`."""

    directory: Number
    name: bytes
    mode: Mode = 0o755


class MakeSymlink(Operation[results.Named], frozen=True):
    """Create a symbolic link to *target*, like `symlink`."""

    directory: Number
    name: bytes
    target: bytes


class MakeSpecial(Operation[results.Named], frozen=True):
    """`mknod` for a FIFO, a socket or a device."""

    directory: Number
    name: bytes
    kind: Id
    """`stat.S_IFIFO`, `S_IFSOCK`, `S_IFCHR` or `S_IFBLK`."""
    mode: Mode = 0o644
    device: tuple[Id, Id] = (0, 0)


class Link(Operation[results.Named], frozen=True):
    """Create a hard link to *inode*, like `link`."""

    inode: Number
    directory: Number
    name: bytes


class Unlink(Operation[results.Named], frozen=True):
    """Remove a file's directory entry, like `unlink`."""

    directory: Number
    name: bytes


class RemoveDirectory(Operation[results.Named], frozen=True):
    """Remove an empty directory, like `rmdir`."""

    directory: Number
    name: bytes


class RenameFlag(IntEnum):
    """The flags of `renameat2`, with its numbers."""

    REPLACE = 0
    NO_REPLACE = 1
    EXCHANGE = 2


class Rename(Operation[results.Renamed], frozen=True):
    """Move or exchange directory entries atomically, like `renameat2`."""

    directory: Number
    name: bytes
    new_directory: Number
    new_name: bytes
    flag: RenameFlag = RenameFlag.REPLACE


# Contents


class Read(Query[results.Data], frozen=True):
    """`pread`. It returns fewer bytes only at the end of the file, or above `TRANSFER_BYTES_MAX`."""

    inode: Number
    offset: Number = 0
    count: Number = limits.TRANSFER_BYTES_MAX
    opened: Opened = Opened.NO


class GetDigests(Query[results.Digests], frozen=True):
    """Get the digests of the blocks that cover a byte range."""

    inode: Number
    offset: Number = 0
    count: Number = limits.TRANSFER_BYTES_MAX
    opened: Opened = Opened.NO


class ReadBlocks(Query[results.Blocks], frozen=True):
    """Read *count* raw blocks of a file, starting at block index *first*."""

    inode: Number
    first: Number = 0
    count: Annotated[int, Meta(ge=0, le=limits.BLOCKS_MAX)] = 1
    opened: Opened = Opened.NO


class CheckSize(Query[results.Done], frozen=True):
    """Fail with ECANCELED if the file is shorter than *at_least*. Since state format 4.

    As a step before a `Write`, it keeps that write from overtaking an earlier one and leaving a hole.
    """

    inode: Number
    at_least: Number


class Reach(IntEnum):
    """Which bytes of a write are stored. The others are left out without an error."""

    ALL = 0
    WITHIN_FILE = 1
    """Only bytes before the end of the file. Used for mmap write-back, which must not extend the file."""
    ALLOCATED = 2
    """Only bytes before the end of the file for which space is already allocated."""


class Write(Operation[results.Written], frozen=True):
    """Write to a file like `pwrite`, but atomically: there are no short writes."""

    inode: Number
    offset: Number | None
    """The write offset, or None to append."""
    data: Annotated[bytes, Meta(max_length=limits.TRANSFER_BYTES_MAX)]
    opened: Opened = Opened.NO
    time: Time | None = None
    """When the application made a write that the client buffered.

    It is used as the mtime, but is capped at the agreed time, and never moves the mtime back before that of another
    write.
    """
    reach: Reach = Reach.ALL


class Allocate(Operation[results.Change], frozen=True):
    """`fallocate`: fill a range's holes with zeros, so that writes to it need no more space. May extend the file."""

    inode: Number
    offset: Number
    count: Annotated[int, Meta(ge=1, le=limits.ALLOCATION_BYTES_MAX)]
    opened: Opened = Opened.NO


class PunchHole(Operation[results.Change], frozen=True):
    """Zero a range and free its blocks, without changing the file size."""

    inode: Number
    offset: Number
    count: Annotated[int, Meta(ge=1, le=limits.FILE_BYTES_MAX)]
    opened: Opened = Opened.NO


# Leases. All but the first are about the lease that the call names.


class BeginLease(Operation[results.Lease], frozen=True):
    """Begin a lease, under which the client may hold files and locks."""

    seconds: Seconds = 30


class RenewLease(Operation[results.Lease], frozen=True):
    """Set the lease to expire *seconds* from now."""

    seconds: Seconds = 30


class EndLease(Operation[results.Done], frozen=True):
    """End the lease, releasing its holds and locks."""


class Hold(Operation[results.Attributes], frozen=True):
    """Keep a file alive even if its last link is removed. Holds are not counted: one `Release` ends them."""

    inode: Number


class Release(Operation[results.Done], frozen=True):
    """Release the hold on a file. Any locks remain, and also keep the file alive."""

    inode: Number


class LockKind(IntEnum):
    """The types of `fcntl`'s locks, with the numbers of Linux."""

    SHARED = 0
    EXCLUSIVE = 1
    UNLOCK = 2


class LockRange(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An advisory lock on the bytes from *first* to *last*, both included."""

    owner: Annotated[int, Meta(ge=0)]
    """Tells apart the processes or open files of one lease."""
    kind: LockKind
    first: Number = 0
    last: Number = limits.FILE_BYTES_MAX
    is_flock: bool = False
    """Whether this is a `flock` lock rather than an `fcntl` lock. As in Linux, the two never conflict."""
    pid: Id = 0


class SetLock(Operation[results.Done], frozen=True):
    """Acquire, convert or release a lock without blocking. A conflicting lock or earlier waiter gives EAGAIN."""

    inode: Number
    lock: LockRange


class GetLock(Query[results.Conflict], frozen=True):
    """Find a lock that would conflict with *lock*, like F_GETLK."""

    inode: Number
    lock: LockRange


class WaitForLock(Operation[results.Done], frozen=True):
    """Join, stay in or leave the wait queue for a lock.

    Returns at once: repeat it every second until `SetLock` succeeds with an equal *lock*. Fails with EINVAL before
    state format 4.
    """

    inode: Number
    lock: LockRange
    is_waiting: bool = True


# Delegations. Before state format 4 these are EINVAL.


class GetDelegations(Query[results.Delegations], frozen=True):
    """The delegations of the volume of an inode."""

    inode: Number


class SetDelegations(Operation[results.Delegations], frozen=True):
    """Turn delegations on or off for the volume of an inode. For administrators."""

    inode: Number
    is_enabled: bool


class Delegate(Operation[results.Delegation], frozen=True):
    """Acquire or renew the right to cache an inode's volume.

    Fails with EAGAIN if unavailable now, and with EOPNOTSUPP if delegations are disabled.
    """

    inode: Number


class CheckDelegation(Query[results.Done], frozen=True):
    """Fail with EAGAIN unless the lease has a delegation for the inode's volume that has not been recalled."""

    inode: Number


class ReturnDelegation(Operation[results.Done], frozen=True):
    """Give up the lease's delegation, if any. First send `Hold` for open files, and `ReturnLocks` for local locks."""

    inode: Number


class DelegateLocks(Operation[results.Done], frozen=True):
    """Let the volume's only delegation holder grant a file's `fcntl` locks locally. EAGAIN if others use the file."""

    inode: Number


class ReturnLocks(Operation[results.Done], frozen=True):
    """End local locking of a file (`DelegateLocks`), and apply the locally granted requests *locks* in order."""

    inode: Number
    locks: Annotated[tuple[LockRange, ...], Meta(max_length=limits.RETURNED_LOCKS_MAX)] = ()
