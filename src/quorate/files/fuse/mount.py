"""A mount's lifecycle: opening the volume, serving it, and shutting down cleanly."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from stat import S_ISDIR
from typing import Any, Final, NamedTuple

from quorate.client.aio import AsyncClient
from quorate.client.request_sizes import largest_operation
from quorate.errors import ConfigurationError, PermissionDenied, RequestFailed
from quorate.files.client import AsyncFiles, refusal
from quorate.files.fuse import device, wire
from quorate.files.fuse.cluster import SILENCE_SECONDS, Cluster, log
from quorate.files.fuse.job import Volume
from quorate.files.fuse.kernel_cache import KernelCache
from quorate.files.fuse.lease import Lease
from quorate.files.fuse.open_files import OpenFiles
from quorate.files.fuse.reading import STREAMS_MAX
from quorate.files.fuse.room import Room
from quorate.files.fuse.root import Root
from quorate.files.fuse.server import Server
from quorate.files.protocol.limits import TRANSFER_BYTES_MAX
from quorate.files.protocol.operations import GetRoot, GetSpace, ListVolumes, Lookup
from quorate.files.protocol.results import Attributes

_QUICK_SECONDS: Final = 0.2
"""A shutdown that takes longer than this is logged."""
_GATHERING_SECONDS: Final = 1
_CALL_OVERHEAD_BYTES: Final = 16 << 10
"""Upper bound on the size of a call excluding its data, with the longest group list."""


class Wanted(NamedTuple):
    """What to mount, and where."""

    folder: Path
    """The mount point, from `device.prepare`."""
    volume: str
    options: device.Options
    lease_seconds: int
    subdir: str = "/"
    """The directory of the volume that becomes the root of the mount."""


async def open_volume(client: AsyncClient, wanted: Wanted) -> Volume:
    """Find the volume, and begin a lease unless the client may only read."""
    batch_bytes = min(TRANSFER_BYTES_MAX, largest_operation(client.configuration) - _CALL_OVERHEAD_BYTES)
    if batch_bytes < wire.TRANSFER_BYTES:
        raise ConfigurationError("a mount needs a cluster whose request_bytes_max is 256 KiB or more")
    files = AsyncFiles(client)
    cluster, top = Cluster(files, client.configuration.settings.clock_skew_ms), await _find_subdir(files, wanted)
    root = Root(cluster, top, await files.run(GetSpace(top.inode)))
    lease = Lease(cluster, wanted.lease_seconds)
    try:
        await lease.begin()
    except OSError as error:
        if not isinstance(error.__cause__, PermissionDenied):
            raise RequestFailed(f"the cluster gives this mount no lease: {error.strerror}") from None
    fits_large_extents = client.configuration.settings.reply_bytes_max >= TRANSFER_BYTES_MAX + _CALL_OVERHEAD_BYTES
    open_files = OpenFiles(lease, batch_bytes, STREAMS_MAX if fits_large_extents else 0)
    return Volume(root, cluster, lease, open_files, Room(cluster, top.inode))


async def _find_root(files: AsyncFiles, name: str) -> Attributes:
    try:
        return await files.run(GetRoot(os.fsencode(name)))
    except (FileNotFoundError, PermissionError):
        others = b", ".join((await files.run(ListVolumes())).names).decode() or "none"
        raise ConfigurationError(f"this client has no volume {name!r}; with --volume it can mount: {others}") from None


async def _find_subdir(files: AsyncFiles, wanted: Wanted) -> Attributes:
    found = await _find_root(files, wanted.volume)
    try:
        for name in filter(None, os.fsencode(wanted.subdir).split(b"/")):
            found = (await files.run(Lookup(found.inode, name))).file
        if not S_ISDIR(found.mode):
            raise refusal(errno.ENOTDIR)
    except OSError as error:
        remedy = f"name a directory of the volume {wanted.volume}, without symbolic links"
        raise ConfigurationError(f"--subdir {wanted.subdir}: {error.strerror}; {remedy}") from None
    return found


async def serve(volume: Volume, wanted: Wanted, announce: Callable[[device.Options], None]) -> None:
    """Mount the volume until the folder is unmounted, or this is cancelled. Raises RequestFailed if writes are lost."""
    options = wanted.options if volume.lease.number else wanted.options._replace(is_read_only=True)
    chores = [asyncio.create_task(volume.lease.keep()), asyncio.create_task(_flush_now_and_then(volume.open_files))]
    chores.append(asyncio.create_task(volume.cluster.delegation.keep(volume.root.volume)))
    server = None
    try:
        opened = device.mount(wanted.folder, options)
        kernel = KernelCache(opened, wanted.folder)
        try:
            server = Server(opened, volume, kernel)
            announce(options)
            await _serve_until_cancelled(server, volume, kernel)
        finally:
            kernel.close_device()
            device.unmount_if_dead(kernel.find_folder())
    finally:
        try:
            await _say_farewell(volume, server)
        finally:
            for chore in chores:
                chore.cancel()


async def _serve_until_cancelled(server: Server, volume: Volume, kernel: KernelCache) -> None:
    """Serve the kernel's requests.

    On cancellation, continue until dirty mapped pages are written back. Raises RequestFailed if that fails or times
    out.
    """
    serving = asyncio.create_task(server.serve())
    try:
        await asyncio.shield(serving)
    except asyncio.CancelledError:
        failed_before = volume.open_files.failed_bytes
        writing = asyncio.gather(*map(kernel.drop_pages, volume.open_files.open_for_writing()), return_exceptions=True)
        await _wait_while_answered(writing, volume.cluster)  # a notifier in the kernel ends only with the device
        if not writing.done() or any(writing.result()) or volume.open_files.failed_bytes > failed_before:
            raise RequestFailed("unmounted, but the cluster has not confirmed all stores to mapped files") from None
        raise
    finally:
        serving.cancel()
        await asyncio.wait([serving])


async def _flush_now_and_then(open_files: OpenFiles) -> None:
    """Flush buffered writes periodically, so that other mounts see them even without an `fsync`."""
    while True:
        await asyncio.sleep(_GATHERING_SECONDS)
        await open_files.flush_all()


async def _say_farewell(volume: Volume, server: Server | None) -> None:
    async def commit() -> None:
        if server is not None:
            await server.finish()
        await volume.open_files.flush_all()
        await volume.lease.end()

    failed_before = volume.open_files.failed_bytes
    await _wait_while_answered(committing := asyncio.create_task(commit()), volume.cluster)
    committing.cancel()
    if lost := sum(volume.open_files.unwritten.values()) + volume.open_files.failed_bytes - failed_before:
        raise RequestFailed(f"unmounted, but the cluster has not confirmed {lost} bytes that were never synced")


async def _wait_while_answered(work: asyncio.Future[Any], cluster: Cluster) -> None:
    """Wait until *work* is done, the cluster stops responding, or the user interrupts. *work* is not cancelled."""
    with suppress(asyncio.CancelledError):
        await asyncio.wait([work], timeout=_QUICK_SECONDS)
        if not work.done():
            log.warning("committing-before-the-end", extra={"fields": {"remedy": "wait: another signal loses data"}})
        answers = None
        while not work.done() and answers != cluster.answers:
            answers = cluster.answers
            await asyncio.wait([work], timeout=SILENCE_SECONDS)
