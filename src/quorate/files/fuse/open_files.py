"""Open file handles and their buffered writes."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from typing import Final, NamedTuple

from quorate.files.client import R, refusal
from quorate.files.fuse.cluster import log
from quorate.files.fuse.gathering import Author, Batch, WriteBuffer
from quorate.files.fuse.kernel_inode import KernelInode, Reply
from quorate.files.fuse.lease import Lease
from quorate.files.fuse.listings import Listings
from quorate.files.fuse.moves import Moves
from quorate.files.fuse.pages import CachedPages
from quorate.files.fuse.reading import STREAMS_MAX, Cache, Extents
from quorate.files.fuse.second_tries import StaleRetries
from quorate.files.fuse.special_files import SpecialFiles
from quorate.files.fuse.write_calls import WriteCalls
from quorate.files.protocol.operations import CheckSize, Opened, Operation, Reach, Write
from quorate.files.protocol.results import Attributes

HANDLES_MAX: Final = 65_536
WHOLE_MOUNT: Final = 0
"""In place of a handle's number, for a lock that lasts until the file's last handle is closed."""
GATHERED_BYTES_MAX: Final = 32 << 20
"""Limit on buffered bytes across all files. Above it, each write waits for the cluster."""
_KEPT_SECONDS: Final = 5.0
"""How long a file stays held after a lookup, in case an `open` follows."""


class Snapshot(NamedTuple):
    """A file's attributes as fetched at `open`, with what is needed to tell whether they are still fresh."""

    file: Attributes
    changes: int
    """The mount's change counter (`Lease.changes`) just before the attributes were requested."""
    uptime: int


@dataclass(eq=False)
class OpenFile:
    """The state shared by all handles of one file."""

    inode: int
    gathered: WriteBuffer
    cache: Cache
    handles: set[Handle] = field(default_factory=set)
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Serializes changes to the file, its hold and its locks, as the cluster runs concurrent calls in any order."""
    locking: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Serializes lock attempts.

    Otherwise all waiters would see the lock free, and queue on `turn` ahead of the winner's writes.
    """
    kernel: KernelInode = field(default_factory=KernelInode)
    at_open: Snapshot | None = None
    """The attributes at `open`, reused for the `fstat` that usually follows."""
    owner: int | None = None
    """The new owner's uid, if this mount has changed it since the kernel last requested the attributes."""
    renewing: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Serializes size refreshes, so that one serves all waiters."""
    pages: CachedPages = field(default_factory=CachedPages)
    write_calls: WriteCalls = field(default_factory=WriteCalls)
    latest_write: asyncio.Event | None = None
    """An event that is set once the latest `write` is answered."""

    @property
    def has_writers(self) -> bool:
        """Whether it is open for writing."""
        return any(handle.may_write for handle in self.handles)


@dataclass(eq=False)
class Handle:
    """A file handle, created by one `open`."""

    number: int
    file: OpenFile
    may_write: bool
    failure: int = 0
    """The errno of a failed buffered write, until `fsync` has reported it."""
    fails_next_write: bool = False


class OpenFiles:
    """The table of open handles. A call carries up to *batch_bytes* of buffered writes."""

    def __init__(self, lease: Lease, batch_bytes: int, streams_max: int = STREAMS_MAX) -> None:
        self._lease = lease
        self._batch_bytes = batch_bytes
        self._numbers: Iterator[int] = count(1)
        self._handles: dict[int, Handle] = {}
        self._files: dict[int, OpenFile] = {}
        self._extents = Extents(streams_max)
        self.unwritten: Final[dict[int, int]] = {}
        """By inode: the number of written bytes that the cluster has not yet acknowledged."""
        self.unwritten_pieces = 0
        self.failed_bytes = 0
        self.untold: Final[dict[int, int]] = {}
        """By inode, oldest first: the errno of a failed write that no `write` or `fsync` has reported.

        It outlives the handles, so that `sync FILE` reports an error that a shell's `>` ignored.
        """
        self.databases: Final[dict[int, tuple[int, bytes]]] = {}
        """By inode, oldest first: the directory and name of the database that a file is named as the log of (`wal`)."""
        self.listings: Final = Listings()
        self.second_tries: Final = StaleRetries()
        self.moves: Final = Moves()
        self.special: Final = SpecialFiles()
        self._removing: set[asyncio.Task[None]] = set()
        self.waiters = 0
        """How many requests wait for a lock."""
        self.closing = 0
        """How many handles are being removed."""
        self.are_direct = False
        """Whether `read` and `write` bypass the page cache. Before Linux 6.6 that rules out mappings."""

    def __getitem__(self, number: int) -> Handle:
        return self._handles[number]

    @property
    def is_overfull(self) -> bool:
        """Whether the buffered writes of all files exceed `GATHERED_BYTES_MAX`."""
        return sum(self.unwritten.values()) > GATHERED_BYTES_MAX

    def find(self, inode: int) -> OpenFile | None:
        """Return the state of an open file, or None if it is not open."""
        return self._files.get(inode)

    def open_for_writing(self) -> list[int]:
        """The files that programs may change, also through a mapping."""
        return [inode for inode, file in self._files.items() if file.has_writers]

    def need_room(self) -> None:
        """Raise ENFILE if the open file limit is reached."""
        if len(self._handles) >= HANDLES_MAX:
            raise refusal(errno.ENFILE)

    def new_number(self) -> int:
        """Allocate a file or directory handle number."""
        return next(self._numbers)

    def add(self, inode: int, *, may_write: bool) -> Handle:
        """Create and register a handle for *inode*."""
        if inode not in self._files:
            self._files[inode] = OpenFile(inode, WriteBuffer(self._batch_bytes), Cache(self._extents))
        handle = Handle(self.new_number(), self._files[inode], may_write)
        self._handles[handle.number] = handle
        handle.file.handles.add(handle)
        return handle

    async def remove(self, handle: Handle) -> None:
        """Close a handle and release the locks taken through it. The file's last handle also releases its hold."""
        file = handle.file
        self.closing += 1
        async with self.turn(file.inode):
            try:
                for locker, through in self._lease.lockers(file.inode).items():
                    if through == handle.number or (through == WHOLE_MOUNT and file.handles == {handle}):
                        await self._lease.unlock(file.inode, locker)
                if file.handles == {handle}:
                    await self._lease.release(file.inode)
            finally:
                self.closing -= 1
                file.handles.remove(self._handles.pop(handle.number))
                if not file.handles:
                    del self._files[file.inode]
                    file.cache.clear()

    def remove_later(self, handle: Handle) -> None:
        """Close an internal handle, which the kernel will not release, after `_KEPT_SECONDS`."""

        async def remove() -> None:
            await asyncio.sleep(_KEPT_SECONDS)
            await self.remove(handle)

        self._removing.add(task := asyncio.create_task(remove()))
        task.add_done_callback(self._removing.discard)

    def note_owner(self, now: Attributes) -> None:
        """Record a file's owner after SETATTR."""
        if (file := self._files.get(now.inode)) is not None:
            file.owner = now.uid

    def note_attributes(self, now: Attributes, *, is_for_read: bool = False) -> Reply:
        """Record attributes that are about to be sent to the kernel, and return how to report them."""
        file = self._files.get(now.inode)
        if file is None:
            return Reply.CACHED
        if file.kernel.attributes != now:  # later reads must be at least as recent as `stat`
            file.cache.doubt()
        file.at_open = file.owner = None
        return file.kernel.on_attributes(now, is_for_read=is_for_read)

    async def write(self, file: OpenFile, author: Author, offset: int, data: bytes) -> None:
        """Buffer a write, and flush if the buffer is full."""
        self.gather(file, author, offset, data, Reach.ALL)
        await self.flush_if_full(file)

    def gather(self, file: OpenFile, author: Author, offset: int, data: bytes, reach: Reach) -> None:
        """Append a write to the file's buffer."""
        self.unwritten_pieces += file.gathered.add(author, offset, data, self._lease.clock.now(), reach)
        self.unwritten[file.inode] = self.unwritten.get(file.inode, 0) + len(data)

    async def flush_if_full(self, file: OpenFile) -> None:
        """Flush a file if its buffer, or the total of all buffers, is full."""
        if file.gathered.is_full or self.is_overfull:
            await self.flush(file.inode)

    async def flush(self, inode: int) -> None:
        """Send a file's buffered writes and wait for the replies. Errors are recorded on its handles."""
        if inode in self.unwritten:
            async with self.turn(inode):
                pass

    async def flush_all(self) -> None:
        """Flush every file with buffered writes."""
        await asyncio.gather(*map(self.flush, list(self.unwritten)))

    @asynccontextmanager
    async def turn(self, inode: int) -> AsyncIterator[None]:
        """Lock a file and flush its buffered writes, so that the block runs after all earlier operations on it.

        The next read revalidates with the cluster. It therefore sees this change and, after `open` or a lock, those of
        other mounts.
        """
        file = self._files.get(inode)
        if file is None:
            yield
            return
        async with file.turn:
            try:
                await self._send_gathered(file)
                yield
            finally:
                file.cache.doubt()

    async def change(self, inode: int, operation: Operation[R], author: Author) -> R:
        """Run *operation* under the file's lock, in the same call as its buffered writes if possible."""
        file = self._files.get(inode)
        if file is None:
            return await self._lease.change(operation, author)
        async with file.turn:
            try:
                if file.gathered.can_precede(author):
                    return await self._send_with(file, operation)
                await self._send_gathered(file)
                return await self._lease.change(operation, author)
            finally:
                file.cache.doubt()

    async def _send_with(self, file: OpenFile, operation: Operation[R]) -> R:
        [[batch]] = file.gathered.take()
        try:
            result = await self._lease.change(operation, batch.author, _writes(file.inode, batch, batch.reach))
        except OSError as error:
            if error.errno != errno.EIO:  # nothing has changed, and each part needs its own outcome
                await self._send(file, batch)
                return await self._lease.change(operation, batch.author)
            self._keep_failure(file, batch, error)
            self._note_answered(file, batch)
            raise
        self._note_answered(file, batch)
        return result

    async def _send_gathered(self, file: OpenFile) -> None:
        for first, *rest in file.gathered.take():
            if rest:
                left = await asyncio.gather(self._send(file, first), *(self._send_early(file, one) for one in rest))
            else:
                left = [first, *rest]
            for batch in filter(None, left):
                await self._send(file, batch)

    async def _send_early(self, file: OpenFile, batch: Batch) -> Batch | None:
        """Send a batch while its predecessor is in flight. Return the batch if it must be resent afterwards. If it ran
        first, other mounts would read zeros in the gap, and a crash would leave them there."""
        [write] = _writes(file.inode, batch, batch.reach)
        try:
            await self._lease.change(write, batch.author, [CheckSize(file.inode, batch.pieces[0][0])])
        except OSError as error:
            if error.errno != errno.EIO:  # nothing has changed
                return batch
            self._keep_failure(file, batch, error)
        self._note_answered(file, batch)
        return None

    async def _send(self, file: OpenFile, batch: Batch) -> None:
        try:
            await self._commit(file.inode, batch, batch.reach)
        except OSError as error:
            self._keep_failure(file, batch, error)
            if error.errno in (errno.ENOSPC, errno.EDQUOT):  # `fallocate` has promised that its room can be written
                with suppress(OSError):
                    await self._commit(file.inode, batch, Reach.ALLOCATED)
        self._note_answered(file, batch)

    def _note_answered(self, file: OpenFile, batch: Batch) -> None:
        file.cache.doubt()  # reads may go on from here, though the turn is not over
        self.unwritten_pieces -= len(batch.pieces)
        self.unwritten[file.inode] -= batch.size
        if not self.unwritten[file.inode]:
            del self.unwritten[file.inode]

    async def _commit(self, inode: int, batch: Batch, reach: Reach) -> None:
        *first, last = _writes(inode, batch, reach)
        await self._lease.change(last, batch.author, first)

    def _keep_failure(self, file: OpenFile, batch: Batch, error: OSError) -> None:
        log.warning("write-failed", extra={"fields": {"inode": file.inode, "reason": error.strerror}})
        self.failed_bytes += batch.size
        failure = error.errno or errno.EIO
        for handle in file.handles:
            handle.failure, handle.fails_next_write = failure, True
        self.untold[file.inode] = failure
        if len(self.untold) > HANDLES_MAX:
            del self.untold[next(iter(self.untold))]


def _writes(inode: int, batch: Batch, reach: Reach) -> list[Write]:
    return [Write(inode, at, bytes(data), Opened.YES, batch.time, reach) for at, data in batch.pieces]
