"""Makes the kernel drop the cached pages of a file, from child processes.

The kernel lets whoever asks for that wait, unkillably, until the mount has answered the reads and writes of these
pages. A mount that asked itself, and was ended meanwhile, would keep its device open and wait for itself for ever.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import subprocess
import sys
from contextlib import suppress
from typing import Final

from quorate.files.client import refusal
from quorate.files.fuse import device, notifier, wire

_NOTIFIERS_MAX: Final = 4
"""More than one, so that a large mapping that is written back does not hold up the locks of other files."""


class _Notifier:
    """A process that runs `notifier`. It has a session of its own, so that it outlives the mount's process group."""

    def __init__(self, mounted: int) -> None:
        self._channel, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self._channel.setblocking(False)
        with theirs, device.clone(mounted) as clone:
            command = [sys.executable, "-I", "-S", notifier.__file__]
            self._process = subprocess.Popen(
                command, stdin=theirs.fileno(), stdout=clone, cwd="/", start_new_session=True
            )

    async def send(self, notice: bytes) -> bool:
        """Wait until the kernel has acted on a notice. False if the process has ended."""
        with suppress(ConnectionError):
            self._channel.send(notice)
            return bool(await asyncio.get_running_loop().sock_recv(self._channel, 1))
        return False

    def end(self) -> None:
        """A `send` that is under way returns."""
        self._channel.shutdown(socket.SHUT_WR)
        self._process.wait()

    def close(self) -> None:
        self.end()
        self._channel.close()


class Pages:
    """The kernel's cache of the mount whose open device is *mounted*."""

    def __init__(self, mounted: int) -> None:
        self._mounted = mounted
        self._idle: list[_Notifier] = []
        self._busy: set[_Notifier] = set()
        self._room = asyncio.Semaphore(_NOTIFIERS_MAX)
        self._is_closed = False

    async def drop(self, node: int) -> None:
        """Drop the pages of a file. Changed ones are written back first."""
        async with self._room:
            for _ in range(_NOTIFIERS_MAX + 1):  # somebody may have killed all that are idle
                if await self._send(wire.encode_expiry(node, with_pages=True)):
                    return
        raise refusal(errno.ENOLCK)

    async def _send(self, notice: bytes) -> bool:
        if self._is_closed:
            raise refusal(errno.ENOTCONN)
        child = self._idle.pop() if self._idle else _Notifier(self._mounted)
        self._busy.add(child)
        is_done = False
        try:
            is_done = await child.send(notice)
        finally:
            self._busy.remove(child)
            if is_done and not self._is_closed:
                self._idle.append(child)
            else:
                child.close()
        return is_done

    def close(self) -> None:
        """End the processes. The device must be closed first: that fails the requests that they may wait for."""
        self._is_closed = True
        for child in self._busy:
            child.end()
        while self._idle:
            self._idle.pop().close()
