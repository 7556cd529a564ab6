"""What operations return. Times are nanoseconds since 1970."""

from __future__ import annotations

from msgspec import Struct


class Result(Struct, frozen=True, array_like=True, tag=True):
    """The base of all results."""


class Done(Result, frozen=True):
    """Success, with no data."""


class Attributes(Result, frozen=True):
    """File attributes, as returned by `stat`."""

    inode: int
    """The inode number, which is never reused."""
    volume: int
    """The inode of the volume's root."""
    mode: int
    links: int
    uid: int
    gid: int
    size: int
    """The size in bytes, or the number of entries for a directory."""
    used: int
    """The bytes that count against quotas."""
    device: tuple[int, int]
    atime: int
    """Access time. Not updated by reads."""
    mtime: int
    ctime: int
    """Time of the last change. It strictly increases, so it serves as a version."""


class Change(Result, frozen=True):
    """The attributes of a file or directory before and after an operation."""

    before: Attributes
    after: Attributes


class Found(Result, frozen=True):
    """The result of a lookup: the attributes of the file and of its directory."""

    file: Attributes
    directory: Attributes


class Rights(Result, frozen=True):
    """What the caller may do with a file."""

    file: Attributes
    granted: int
    """A sum of `os.R_OK`, `os.W_OK` and `os.X_OK`."""


class Named(Result, frozen=True):
    """The result of adding or removing a directory entry."""

    file: Attributes
    directory: Change


class Renamed(Result, frozen=True):
    """The result of a rename. The source and target directories may be the same."""

    source: Change
    target: Change
    file: Attributes
    other: Attributes | None
    """The file previously at the target name."""


class Data(Result, frozen=True):
    """Contents of a file, the target of a link, or the value of an extended attribute."""

    file: Attributes
    data: bytes


class Digests(Result, frozen=True):
    """The store number and digest (`Store.digest_of`) of each block. A hole is reported as an empty block 0."""

    file: Attributes
    blocks: tuple[tuple[int, bytes], ...]


class Blocks(Result, frozen=True):
    """Raw file blocks. A short block is implicitly padded with zeros."""

    blocks: tuple[bytes, ...]


class Written(Result, frozen=True):
    """The result of a write: the change to the file, and the offset written at."""

    file: Change
    offset: int


class Entry(Struct, frozen=True, array_like=True):
    """A name in a directory."""

    cookie: int
    """The position from which to resume listing after this entry. It stays valid if the entry is removed."""
    name: bytes
    inode: int
    kind: int
    """The type bits of the mode."""
    file: Attributes | None = None


class Listing(Result, frozen=True):
    """One page of a directory's entries, in cookie order."""

    directory: Attributes
    entries: list[Entry]
    is_complete: bool
    last_cookie: int
    """Upper bound on the cookies of this listing. Pass it as `ReadDirectory.until` for later pages."""


class Names(Result, frozen=True):
    """Names of extended attributes or volumes, sorted."""

    names: list[bytes]


class Space(Result, frozen=True):
    """The usage and limits of a volume or a user. Each hard link counts as a file."""

    bytes_used: int
    bytes_max: int
    files_used: int
    files_max: int

    @property
    def bytes_free(self) -> int:
        """The remaining space, or 0 if the limit was lowered below the usage."""
        return max(self.bytes_max - self.bytes_used, 0)

    @property
    def files_free(self) -> int:
        return max(self.files_max - self.files_used, 0)


class Lease(Result, frozen=True):
    """A lease, and the agreed time at which it ends unless it is renewed."""

    number: int
    ends: int


class HeldLock(Struct, frozen=True, array_like=True):
    """A lock on the bytes from *first* to *last*, both included."""

    lease: int
    owner: int
    is_flock: bool
    is_exclusive: bool
    first: int
    last: int
    pid: int


class LeaseHolder(Struct, frozen=True, array_like=True):
    """A lease, with the public key of its client."""

    number: int
    client: bytes
    ends: int


class LeaseList(Result, frozen=True):
    """The leases that have not ended."""

    leases: list[LeaseHolder]


class Claim(Struct, frozen=True, array_like=True):
    """A file that a lease holds or locks."""

    volume: bytes | None
    """The volume's name, or None if removed."""
    inode: int
    locks: list[HeldLock]


class ClaimList(Result, frozen=True):
    """One page of the files that a lease holds or locks."""

    claims: list[Claim]
    next: int | None
    """The inode to pass as `ListClaims.first` for the next page, or None on the last page."""


class Conflict(Result, frozen=True):
    """The conflicting lock, if any."""

    lock: HeldLock | None


class Delegation(Result, frozen=True):
    """The agreed times at which a delegation was granted or renewed, and at which it expires."""

    begins: int
    ends: int
    is_unchanged: bool
    """Whether only this lease has changed the volume since its previous delegation began."""


class Holder(Struct, frozen=True, array_like=True):
    """A lease that has not returned its delegation, which may have expired."""

    lease: int
    client: bytes
    is_recalled: bool


class Delegations(Result, frozen=True):
    """Whether a volume grants delegations, and who has one."""

    is_enabled: bool
    holders: list[Holder]
    paused_until: int
    """No delegation is granted before this agreed time."""
