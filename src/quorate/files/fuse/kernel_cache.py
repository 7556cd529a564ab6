"""Makes the kernel drop a file's cached pages or refresh its size, through child processes (`notifier`).

The kernel blocks the requesting process, unkillably, until the mount has answered the file's reads and writes. If the
mount did this itself and was killed meanwhile, it would keep its device open and deadlock.
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from quorate.files.client import refusal
from quorate.files.fuse import device, notifier, wire

_NOTIFIERS_MAX: Final = 4
"""Maximum number of helper processes. With only one, writing back a large mapping would delay other files' locks."""
_LOCKED_PAGE_SECONDS: Final = 1.5
"""Timeout after which a page that has not been dropped is assumed to be locked. A write-back takes less."""
_ENDING_SECONDS: Final = 5
_MOUNTS: Final = "/proc/self/mountinfo"
_PYTHON: Final = os.path.realpath(sys.executable)


class _Notifier:
    """A process that runs `notifier`. It has a session of its own, so that it outlives the mount's process group."""

    def __init__(self, mounted: int, source: int) -> None:
        self.is_abandoned: Callable[[], bool] = bool
        """A callback that tells whether the FUSE request for which this process works has been interrupted."""
        self._channel, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self._channel.setblocking(False)
        with theirs, device.clone(mounted) as clone:
            self.process: Final = subprocess.Popen(
                [_PYTHON, "-I", "-S", f"/proc/self/fd/{source}", "notifier"],
                stdin=theirs.fileno(),
                stdout=clone,
                pass_fds=[source],
                cwd="/",
                start_new_session=True,
            )

    async def send(self, order: bytes) -> bytes:
        """Send a command and return its reply, or empty bytes if the process has exited."""
        with suppress(ConnectionError):
            self._channel.send(order)
            return await asyncio.get_running_loop().sock_recv(self._channel, 1)
        return b""

    def hang_up(self) -> None:
        """Make the process exit after its current command."""
        self._channel.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        """Kill and reap the process, which must be idle."""
        self._channel.close()
        self.process.kill()
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(_ENDING_SECONDS)


class KernelCache:
    """Invalidates the kernel's caches for the mount on *folder*, whose open device is *mounted*."""

    def __init__(self, mounted: int, folder: Path) -> None:
        self._mounted = mounted
        self._source = os.open(notifier.__file__, os.O_RDONLY)
        """The notifier's source file, kept open because Quorate may be upgraded or removed while the mount runs."""
        self._folder = bytes(folder)
        devices = [one for one, place in notifier.mounts_of(_MOUNTS) if place == self._folder]
        self._device = devices[-1] if devices else 0
        self._idle: list[_Notifier] = []
        self._busy: dict[int, _Notifier] = {}
        """Busy notifiers, keyed by pid."""
        self._dropping: set[asyncio.Future[Any]] = set()
        self._room = asyncio.Semaphore(_NOTIFIERS_MAX)
        self._is_closed = False

    def find_folder(self) -> Path:
        """Return the current mount point, which changes if a parent directory is renamed."""
        places = [place for one, place in notifier.mounts_of(_MOUNTS) if one == self._device]
        return Path(os.fsdecode(self._folder if self._folder in places or not places else places[0]))

    async def drop_pages(self, node: int, offset: int = 0, size: int = 0) -> None:
        """Drop the pages of a range; size 0: to the end. Changed pages are written back first."""
        await self._order(notifier.NOTIFY + wire.encode_expiry(node, offset, size), bool)

    async def try_to_drop_page(self, node: int, offset: int) -> None:
        """Drop a page, unless the caller's own request keeps it locked. That can only be detected by a timeout."""
        self._dropping.add(task := asyncio.gather(self.drop_pages(node, offset, 1), return_exceptions=True))
        task.add_done_callback(self._dropping.discard)
        await asyncio.wait([task], timeout=_LOCKED_PAGE_SECONDS)

    async def renew_size(self, node: int, pid: int, is_abandoned: Callable[[], bool]) -> bool:
        """Force the kernel to refresh the size of a file used by process *pid*. Return False if it is unreachable.

        The kernel ignores an answer to GETATTR if a notice or a write to the file has come while it waited, and then
        reads and seeks by the old size. But it always takes the answer to SETATTR, so a notifier makes it send one."""
        whereabouts = b"%d %d %d %b" % (node, self._device, pid, self._folder)
        return await self._order(notifier.TOUCH + whereabouts, is_abandoned)

    def is_notifier(self, pid: int) -> bool:
        """Whether a request comes from `renew_size`, and not from a program."""
        return pid in self._busy

    def is_abandoned(self, pid: int) -> bool:
        """Whether *pid* is a helper process working for an interrupted request. Left waiting, it would block
        unmounting.
        """
        return pid in self._busy and self._busy[pid].is_abandoned()

    def inode_named(self, pid: int, name: bytes) -> int | None:
        """Return the inode number in a notifier's special lookup name, or None for an ordinary lookup."""
        is_special = pid in self._busy and name.startswith(notifier.PREFIX)
        return int(name.removeprefix(notifier.PREFIX)) if is_special else None

    async def _order(self, order: bytes, is_abandoned: Callable[[], bool]) -> bool:
        async with self._room:
            for _ in range(_NOTIFIERS_MAX + 1):  # all idle notifiers may have been killed
                if answer := await self._try(order, is_abandoned):
                    return answer == notifier.DONE
        raise refusal(errno.ENOLCK)

    async def _try(self, order: bytes, is_abandoned: Callable[[], bool]) -> bytes:
        if self._is_closed:
            raise refusal(errno.ENOTCONN)
        child = self._idle.pop() if self._idle else _Notifier(self._mounted, self._source)
        self._busy[child.process.pid], child.is_abandoned = child, is_abandoned
        answer = b""
        try:
            answer = await child.send(order)
        finally:
            del self._busy[child.process.pid]
            if answer and not self._is_closed:
                self._idle.append(child)
            else:
                child.close()
        return answer

    def close_device(self) -> None:
        """Close the device and stop the notifiers. Fail their pending requests, as a killed one cannot do so itself."""
        self._is_closed = True
        os.close(self._source)
        while self._idle:
            self._idle.pop().close()
        try:
            clone = device.clone(self._mounted)
        except OSError:  # the folder is unmounted
            clone = None
        os.close(self._mounted)
        for child in self._busy.values():
            child.hang_up()
        if clone is not None:
            with clone:
                end, processes = time.monotonic() + _ENDING_SECONDS, [child.process for child in self._busy.values()]
                notifier.fail_requests(
                    clone.fileno(), lambda: time.monotonic() < end and any(one.poll() is None for one in processes)
                )
