"""What operations return. Times are nanoseconds since 1970."""

from __future__ import annotations

from msgspec import Struct


class Result(Struct, frozen=True, array_like=True, tag=True):
    """The base of all results."""


class Done(Result, frozen=True):
    """There is nothing to tell."""


class Attributes(Result, frozen=True):
    """What `stat` tells."""

    inode: int
    """It is never used for another file."""
    volume: int
    """The inode of the volume's root."""
    mode: int
    links: int
    uid: int
    gid: int
    size: int
    """For a directory, the number of its entries."""
    used: int
    """The bytes that count against quotas."""
    device: tuple[int, int]
    atime: int
    """Reading does not change it."""
    mtime: int
    ctime: int
    """It grows with every change, so it tells versions apart."""


class Change(Result, frozen=True):
    """A file or directory just before and just after an operation."""

    before: Attributes
    after: Attributes


class Found(Result, frozen=True):
    """What a name stands for."""

    file: Attributes
    directory: Attributes


class Rights(Result, frozen=True):
    """What the caller may do with a file."""

    file: Attributes
    granted: int
    """A sum of `os.R_OK`, `os.W_OK` and `os.X_OK`."""


class Named(Result, frozen=True):
    """A file that has got or lost a name."""

    file: Attributes
    directory: Change


class Renamed(Result, frozen=True):
    """The directories of a rename, which may be one."""

    source: Change
    target: Change
    file: Attributes
    other: Attributes | None
    """The file that had the new name."""


class Data(Result, frozen=True):
    """Contents of a file, the target of a link, or the value of an extended attribute."""

    file: Attributes
    data: bytes


class Digests(Result, frozen=True):
    """Each block has its number in the store, and its digest (`Store.digest_of`). A hole is an empty block 0."""

    file: Attributes
    blocks: tuple[tuple[int, bytes], ...]


class Blocks(Result, frozen=True):
    """What a block lacks of its full size are zeros."""

    blocks: tuple[bytes, ...]


class Written(Result, frozen=True):
    """All bytes were written."""

    file: Change
    offset: int


class Entry(Struct, frozen=True, array_like=True):
    """A name in a directory."""

    cookie: int
    """A listing goes on after this entry with it, even if the entry is gone by then."""
    name: bytes
    inode: int
    kind: int
    """The type bits of the mode."""
    file: Attributes | None = None


class Listing(Result, frozen=True):
    """A part of a directory, in the order of the cookies."""

    directory: Attributes
    entries: list[Entry]
    is_complete: bool
    last_cookie: int
    """No entry of this listing has a higher one."""


class Names(Result, frozen=True):
    """Names of extended attributes or volumes, sorted."""

    names: list[bytes]


class Space(Result, frozen=True):
    """What a volume or a user has, and may have. A further hard link counts as a file."""

    bytes_used: int
    bytes_max: int
    files_used: int
    files_max: int

    @property
    def bytes_free(self) -> int:
        """Never below zero, though a limit may have been lowered below what is used."""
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
    """None: the volume was removed."""
    inode: int
    locks: list[HeldLock]


class ClaimList(Result, frozen=True):
    """A part of a lease's files."""

    claims: list[Claim]
    next: int | None
    """The `first` of the next part; None: this is the last."""


class Conflict(Result, frozen=True):
    """A lock that is in the way, if there is one."""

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
