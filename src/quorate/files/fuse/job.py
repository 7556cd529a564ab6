"""The context of one FUSE request while it is being handled."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import cached_property
from typing import Final, NamedTuple, TypeVar

from quorate.files.client import R, refusal
from quorate.files.fuse import programs, wire
from quorate.files.fuse.cluster import Cluster
from quorate.files.fuse.gathering import Author
from quorate.files.fuse.kernel_cache import KernelCache
from quorate.files.fuse.kernel_inode import Invalidate
from quorate.files.fuse.lease import Lease
from quorate.files.fuse.open_files import OpenFile, OpenFiles
from quorate.files.fuse.room import Room
from quorate.files.fuse.root import Root
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.operations import GetAttributes, Operation, Query, Read

_T = TypeVar("_T")


class Volume(NamedTuple):
    """The shared state of a mounted volume."""

    root: Root
    cluster: Cluster
    lease: Lease
    open_files: OpenFiles
    room: Room


class Job:
    """The context passed to every FUSE handler. A handler returns its result as bytes, or raises OSError."""

    def __init__(
        self, request: wire.Request, volume: Volume, notify: Callable[[bytes], None], kernel: KernelCache
    ) -> None:
        self.request: Final = request
        self.root: Final = volume.root
        self.lease: Final = volume.lease
        self.open_files: Final = volume.open_files
        self.room: Final = volume.room
        self.kernel: Final = kernel
        self.second_tries: Final = volume.open_files.second_tries
        self._cluster = volume.cluster
        self._notify = notify
        self._epoch = volume.lease.epoch
        self._asking: asyncio.Task[object] | None = None
        self.is_interrupted = False
        """Whether the calling process has received a signal."""
        self.is_abandoned = False
        """Whether the request was answered with EINTR, so that nothing waits for its result."""

    @property
    def inode(self) -> int:
        """The file that the request is about."""
        return self.inode_of(self.request.node)

    @property
    def is_only_asking(self) -> bool:
        """Whether the request is waiting for read-only work, which is safe to cancel."""
        return self._asking is not None

    def inode_of(self, node: int) -> int:
        """Convert a FUSE node id to an inode number."""
        return self.root.inode if node == wire.ROOT_NODE else node

    @cached_property
    def author(self) -> Author:
        """The calling process's identity. Supplementary groups are not looked up for root."""
        request = self.request
        groups = programs.groups_of(request.pid) if request.uid else ()
        return Author(Caller(request.uid, request.gid, groups), self._epoch)

    async def ask(self, query: Query[R]) -> R:
        """Run a query. It is cancelled if the request is abandoned."""
        return await self.wait_for(lambda: self.ask_for_all(query))

    async def ask_for_all(self, query: Query[R]) -> R:
        """Run a query that may outlive this request, because other requests share its result."""
        if type(query) in (Read, GetAttributes):  # the kernel reads nothing beyond the size that it knows
            return await self.lease.ask(query, self.inode, self.author.caller)
        return await self._cluster.run(query, self.author.caller)

    async def wait_for(self, work: Callable[[], Awaitable[_T]]) -> _T:
        """Await read-only *work*, and cancel it if the request is abandoned."""
        if self.is_abandoned:
            raise refusal(errno.EINTR)
        self._asking = asyncio.current_task()
        try:
            return await work()
        finally:
            self._asking = None

    async def change(self, operation: Operation[R]) -> R:
        """Run a mutating operation, and return its result once it is committed."""
        return await self.lease.change(operation, self.author)

    async def invalidate(self, file: OpenFile, parts: Invalidate, ctime: int) -> None:
        """Invalidate *parts* of the kernel's cache for version *ctime*. The caller must not hold `file.turn`."""
        if Invalidate.SIZE in parts:
            await self._renew_size(file, ctime)
        if Invalidate.ATTRIBUTES in parts:
            self._notify(wire.encode_expiry(file.inode))
            file.kernel.invalidated(Invalidate.ATTRIBUTES, ctime)
        if Invalidate.PAGES in parts:
            await self.kernel.drop_pages(file.inode)
            file.kernel.invalidated(Invalidate.PAGES, ctime)

    async def _renew_size(self, file: OpenFile, ctime: int) -> None:
        """Force the kernel to refresh the file size.

        A failure raises only if the file has writers, because a read-only mount has none and rejects SETATTR.
        """
        async with file.renewing:
            if not file.kernel.outdated(Invalidate.SIZE, ctime) or self.is_abandoned:
                return
            with suppress(OSError):
                if await self.kernel.renew_size(file.inode, self.request.pid, lambda: self.is_abandoned):
                    file.kernel.invalidated(Invalidate.SIZE, ctime)
                    return
            if file.has_writers:
                raise refusal(errno.ENOLCK)

    async def drop_pages(self, offset: int = 0, size: int = 0) -> None:
        """Make the kernel drop the file's pages.

        It may wait for reads and writes meanwhile, so the event loop must keep running, and the caller must not hold
        the file's `turn` lock.
        """
        await self.kernel.drop_pages(self.request.node, offset, size)

    def abandon(self) -> None:
        """Abandon the request, cancelling any query.

        A change continues: it may be executed anyway, and later ones must not overtake it.
        """
        self.is_interrupted = self.is_abandoned = True
        if self._asking is not None:
            self._asking.cancel()
