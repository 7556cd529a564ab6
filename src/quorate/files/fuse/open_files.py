"""The files that programs have open, and their writes on the way to the cluster."""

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
from quorate.files.fuse.gathering import Author, Batch, Gathered
from quorate.files.fuse.kernel_inode import KernelInode, Reply
from quorate.files.fuse.lease import Lease
from quorate.files.fuse.listings import Listings
from quorate.files.fuse.moves import Moves
from quorate.files.fuse.pages import CachedPages
from quorate.files.fuse.reading import STREAMS_MAX, Cache, Extents
from quorate.files.fuse.second_tries import SecondTries
from quorate.files.fuse.special_files import SpecialFiles
from quorate.files.fuse.wire import SECOND
from quorate.files.fuse.write_calls import WriteCalls
from quorate.files.protocol.operations import CheckSize, Opened, Operation, Reach, Write
from quorate.files.protocol.results import Attributes

HANDLES_MAX: Final = 65_536
GATHERED_BYTES_MAX: Final = 32 << 20
"""Above this, in all files together, each write waits for the cluster."""
_KEPT_SECONDS: Final = 5.0
"""So long a file is held after a lookup, for the `open` that may follow."""
_SERIAL_TIME: Final = 60 * SECOND
"""How long writes are sent one at a time after the cluster has refused `CheckSize`, which needs state format 4."""


class Snapshot(NamedTuple):
    """Attributes that the cluster has just returned."""

    file: Attributes
    changes: int
    """`Lease.changes` before they were asked for."""
    uptime: int


@dataclass(eq=False)
class OpenFile:
    """What all handles of one file share."""

    inode: int
    gathered: Gathered
    cache: Cache
    handles: set[Handle] = field(default_factory=set)
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    """The cluster executes concurrent calls in any order. So whoever changes the file, its hold or its locks takes
    turns."""
    locking: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Those who want a lock ask one at a time. Otherwise all would find it free, and queue for turns before the writes
    of the one who got it."""
    kernel: KernelInode = field(default_factory=KernelInode)
    at_open: Snapshot | None = None
    """For the `fstat` with which most programs follow `open`."""
    owner: int | None = None
    """Whom this mount has given it to since the kernel last asked for its attributes."""
    renewing: asyncio.Lock = field(default_factory=asyncio.Lock)
    """The kernel is made to learn the size once for all who wait."""
    pages: CachedPages = field(default_factory=CachedPages)
    write_calls: WriteCalls = field(default_factory=WriteCalls)
    latest_write: asyncio.Event | None = None
    """It is set once the latest `write` of a program is answered."""

    @property
    def has_writers(self) -> bool:
        """Whether it is open for writing."""
        return any(handle.may_write for handle in self.handles)


@dataclass(eq=False)
class Handle:
    """One `open`."""

    number: int
    file: OpenFile
    may_write: bool
    failure: int = 0
    """The errno of a gathered write to the file that failed, until `fsync` has told it."""
    fails_next_write: bool = False


class OpenFiles:
    """The table of handles. A call carries up to *batch_bytes* of gathered writes."""

    def __init__(self, lease: Lease, batch_bytes: int, streams_max: int = STREAMS_MAX) -> None:
        self._lease = lease
        self._batch_bytes = batch_bytes
        self._numbers: Iterator[int] = count(1)
        self._handles: dict[int, Handle] = {}
        self._files: dict[int, OpenFile] = {}
        self._extents = Extents(streams_max)
        self._serial_until = 0
        self.unwritten: Final[dict[int, int]] = {}
        """By inode: the bytes that programs have written and the cluster has not answered."""
        self.unwritten_pieces = 0
        self.failed_bytes = 0
        self.untold: Final[dict[int, int]] = {}
        """By inode, the oldest first: the errno of a failed write that no `write` or `fsync` has told. It outlasts the
        handles, so that `sync FILE` finds what a shell's `>` has ignored."""
        self.listings: Final = Listings()
        self.second_tries: Final = SecondTries()
        self.moves: Final = Moves()
        self.special: Final = SpecialFiles()
        self._removing: set[asyncio.Task[None]] = set()
        self.waiters = 0
        """How many requests wait for a lock."""
        self.closing = 0
        """How many handles are being removed."""
        self.are_direct = False
        """Whether `read` and `write` go around the kernel's cache. Before Linux 6.6 that forbids mappings."""

    def __getitem__(self, number: int) -> Handle:
        return self._handles[number]

    @property
    def is_overfull(self) -> bool:
        """Whether all files together have gathered too much."""
        return sum(self.unwritten.values()) > GATHERED_BYTES_MAX

    def find(self, inode: int) -> OpenFile | None:
        """None: the file is not open."""
        return self._files.get(inode)

    def open_for_writing(self) -> list[int]:
        """The files that programs may change, also through a mapping."""
        return [inode for inode, file in self._files.items() if file.has_writers]

    def need_room(self) -> None:
        """Refuse with ENFILE unless one more file may be opened."""
        if len(self._handles) >= HANDLES_MAX:
            raise refusal(errno.ENFILE)

    def new_number(self) -> int:
        """For a handle of a file or a directory."""
        return next(self._numbers)

    def add(self, inode: int, *, may_write: bool) -> Handle:
        """A new handle."""
        if inode not in self._files:
            self._files[inode] = OpenFile(inode, Gathered(self._batch_bytes), Cache(self._extents))
        handle = Handle(self.new_number(), self._files[inode], may_write)
        self._handles[handle.number] = handle
        handle.file.handles.add(handle)
        return handle

    async def remove(self, handle: Handle) -> None:
        """End a handle with the locks that were taken through it. The hold ends with the file's last handle."""
        file = handle.file
        self.closing += 1
        async with self.turn(file.inode):
            try:
                for locker, through in self._lease.lockers(file.inode).items():
                    if through == handle.number:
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
        """End a handle that the kernel does not know."""

        async def remove() -> None:
            await asyncio.sleep(_KEPT_SECONDS)
            await self.remove(handle)

        self._removing.add(task := asyncio.create_task(remove()))
        task.add_done_callback(self._removing.discard)

    def note_owner(self, now: Attributes) -> None:
        """A file has a new owner."""
        if (file := self._files.get(now.inode)) is not None:
            file.owner = now.uid

    def note_attributes(self, now: Attributes, *, is_for_read: bool = False) -> Reply:
        """The kernel is about to learn these attributes. Returns how to give them to it."""
        file = self._files.get(now.inode)
        if file is None:
            return Reply.CACHED
        if file.kernel.attributes != now:  # a read shows at least what `stat` has shown
            file.cache.doubt()
        file.at_open = file.owner = None
        return file.kernel.on_attributes(now, is_for_read=is_for_read)

    async def write(self, file: OpenFile, author: Author, offset: int, data: bytes) -> None:
        """Gather a write. It waits for the cluster only if enough has been gathered."""
        self.gather(file, author, offset, data, Reach.ALL)
        await self.flush_if_full(file)

    def gather(self, file: OpenFile, author: Author, offset: int, data: bytes, reach: Reach) -> None:
        """Add a write after all earlier ones."""
        self.unwritten_pieces += file.gathered.add(author, offset, data, self._lease.clock.now(), reach)
        self.unwritten[file.inode] = self.unwritten.get(file.inode, 0) + len(data)

    async def flush_if_full(self, file: OpenFile) -> None:
        """Send a file's writes if enough has been gathered."""
        if file.gathered.is_full or self.is_overfull:
            await self.flush(file.inode)

    async def flush(self, inode: int) -> None:
        """Wait until the cluster has answered all writes to a file so far. Its handles learn of a failure."""
        if inode in self.unwritten:
            async with self.turn(inode):
                pass

    async def flush_all(self) -> None:
        """The same for all files."""
        await asyncio.gather(*map(self.flush, list(self.unwritten)))

    @asynccontextmanager
    async def turn(self, inode: int) -> AsyncIterator[None]:
        """Do something to a file after all that was asked of it before, gathered writes included.

        The next read asks the cluster again. So it shows this change, and after `open` or a lock those of other mounts.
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
        """Change a file in its turn, if possible in one call with its gathered writes."""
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
            if rest and self._lease.clock.uptime() >= self._serial_until:
                left = await asyncio.gather(self._send(file, first), *(self._send_early(file, one) for one in rest))
            else:
                left = [first, *rest]
            for batch in filter(None, left):
                await self._send(file, batch)

    async def _send_early(self, file: OpenFile, batch: Batch) -> Batch | None:
        """Send a batch while the one before it is in flight. Returns it if it has to be sent again after that one.

        If it ran first, other mounts would read zeros in between, and a crash would leave them there."""
        [write] = _writes(file.inode, batch, batch.reach)
        try:
            await self._lease.change(write, batch.author, [CheckSize(file.inode, batch.pieces[0][0])])
        except OSError as error:
            if error.errno == errno.EINVAL:
                self._serial_until = self._lease.clock.uptime() + _SERIAL_TIME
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
