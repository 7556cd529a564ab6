"""The FUSE request loop: runs a task per request, and interrupts the requests of processes being terminated.

The kernel cannot kill a process once the mount has read its request. But programs do not expect EINTR from a disk, and
would repeat a change that is still in flight. So only a termination signal interrupts a request, and only a slow one.
If the program handles the signal, it may go on, so then only a query is interrupted.
"""

from __future__ import annotations

import asyncio
import errno
import os
import sys
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from quorate.files.fuse import attributes, contents, locks, names, programs, wire
from quorate.files.fuse.cluster import log
from quorate.files.fuse.job import Job, Volume
from quorate.files.fuse.kernel_cache import KernelCache
from quorate.files.fuse.wire import Opcode

HANDLERS: Final[dict[int, Callable[[Job], Awaitable[bytes]]]] = {
    Opcode.LOOKUP: names.lookup,
    Opcode.OPENDIR: names.open_directory,
    Opcode.READDIR: names.read_directory,
    Opcode.FSYNCDIR: names.do_nothing,
    Opcode.RELEASEDIR: names.release_directory,
    Opcode.READLINK: names.read_link,
    Opcode.MKDIR: names.make_directory,
    Opcode.SYMLINK: names.make_symlink,
    Opcode.MKNOD: names.make_node,
    Opcode.LINK: names.link,
    Opcode.UNLINK: names.unlink,
    Opcode.RMDIR: names.remove_directory,
    Opcode.RENAME: names.rename,
    Opcode.RENAME2: names.rename_with_flags,
    Opcode.GETATTR: attributes.get_attributes,
    Opcode.SETATTR: attributes.set_attributes,
    Opcode.STATFS: attributes.get_space,
    Opcode.GETXATTR: attributes.get_xattr,
    Opcode.LISTXATTR: attributes.list_xattrs,
    Opcode.SETXATTR: attributes.set_xattr,
    Opcode.REMOVEXATTR: attributes.remove_xattr,
    Opcode.OPEN: contents.open_file,
    Opcode.CREATE: contents.create,
    Opcode.READ: contents.read,
    Opcode.WRITE: contents.write,
    Opcode.FALLOCATE: contents.allocate,
    Opcode.FSYNC: contents.sync,
    Opcode.FLUSH: contents.close,
    Opcode.RELEASE: contents.release,
    Opcode.GETLK: locks.get_lock,
    Opcode.SETLK: locks.set_lock,
    Opcode.SETLKW: locks.wait_for_lock,
}

JOBS_MAX: Final = 65_536
"""Maximum number of requests in progress, each for a waiting or killed thread.

Further ones get ENOMEM, because leaving them unread would also leave interrupts unread.
"""
_CLOSING: Final = (Opcode.FLUSH, Opcode.RELEASE, Opcode.RELEASEDIR)
"""Requests that, like unlocks, are never retried, and so have reserved capacity."""
_CLOSING_JOBS_MAX: Final = 65_536
_ANSWERED_AT_ONCE: Final = (Opcode.RELEASE,)
"""Requests acknowledged before they are handled, as no process waits for them.

With 64 unanswered, the kernel would delay the next one, and the lock release that it implies.
"""
_REQUESTS_A_TURN: Final = 64
_PATIENCE_SECONDS: Final = 0.5
_LET_GO_MAX: Final = 256


class Server:
    """Serves *volume* on *device*, the open `/dev/fuse` of a mount."""

    def __init__(self, device: int, volume: Volume, kernel: KernelCache) -> None:
        self._device = device
        self._volume = volume
        self._kernel = kernel
        self._jobs: dict[int, Job] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._let_go: deque[int] = deque(maxlen=_LET_GO_MAX)
        """Threads that got EINTR. Their slow `close` calls are interrupted too, to save a Ctrl-C for each file.

        Any other request from such a thread removes it.
        """
        self._is_serving = True

    async def serve(self) -> None:
        """Serve until the folder is unmounted, or this is cancelled. The device is not used afterwards."""
        loop = asyncio.get_running_loop()
        os.set_blocking(self._device, False)
        loop.add_reader(self._device, self._read)
        try:
            while self._is_serving:
                earlier = set(self._jobs)
                await asyncio.sleep(_PATIENCE_SECONDS)
                self._read()  # the loop may stop watching a device that has an error, as after unmounting
                self._let_programs_go([job for unique, job in self._jobs.items() if unique in earlier])
        finally:
            self._is_serving = False
            loop.remove_reader(self._device)
            for job in self._jobs.values():
                job.abandon()

    async def finish(self) -> None:
        """After `serve`: wait for the changes that are under way."""
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _read(self) -> None:
        for _ in range(_REQUESTS_A_TURN):
            try:
                message = os.read(self._device, wire.REQUEST_BYTES_MAX)
            except (BlockingIOError, FileNotFoundError):  # the latter: a request was withdrawn
                return
            except OSError:
                self._is_serving = False
                asyncio.get_running_loop().remove_reader(self._device)
                return
            self._receive(wire.decode_request(message))

    def _receive(self, request: wire.Request) -> None:
        match request.opcode:
            case Opcode.FORGET | Opcode.BATCH_FORGET:
                pass  # the mount keeps nothing about a file that is not open
            case Opcode.INTERRUPT:
                if job := self._jobs.get(int.from_bytes(request.body, sys.byteorder)):
                    job.is_interrupted = True
            case Opcode.INIT:
                self._volume.open_files.are_direct = bool(wire.features(request) & wire.Feature.DIRECT_IO_ALLOW_MMAP)
                self._reply(request, wire.welcome(request))
            case opcode if opcode not in HANDLERS:
                self._reply(request, errno.ENOSYS)
            case _ if not self._has_room(request):
                self._reply(request, errno.ENOMEM)
            case _:
                self._start(Job(request, self._volume, self._send, self._kernel))

    def _has_room(self, request: wire.Request) -> bool:
        if contents.is_write_back(request) or self._kernel.is_notifier(request.pid):  # only a few are ever under way
            return True
        is_final = request.opcode in _CLOSING or locks.is_unlock(request)
        return len(self._jobs) < JOBS_MAX + (_CLOSING_JOBS_MAX if is_final else 0)

    def _start(self, job: Job) -> None:
        if job.request.opcode not in _CLOSING and job.request.pid in self._let_go:
            self._let_go.remove(job.request.pid)
        if job.request.opcode in _ANSWERED_AT_ONCE:
            self._reply(job.request, b"")
        self._jobs[job.request.unique] = job
        task = asyncio.create_task(self._run(job))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _run(self, job: Job) -> None:
        outcome: bytes | int = errno.EIO
        try:
            outcome = await HANDLERS[job.request.opcode](job)
        except OSError as error:
            outcome = error.errno or errno.EIO
            if outcome == errno.ESTALE:
                job.second_tries.begin(job.request.pid)
        except Exception:  # noqa: BLE001 (a defect must not leave a program waiting)
            log.exception("request-failed")
        finally:
            del self._jobs[job.request.unique]
            if not job.is_abandoned and job.request.opcode not in _ANSWERED_AT_ONCE:
                self._reply(job.request, outcome)

    def _let_programs_go(self, waiting: list[Job]) -> None:
        for job in waiting:
            if not job.is_abandoned and self._shall_end(job):
                job.abandon()
                if job.request.pid and job.request.pid not in self._let_go:
                    self._let_go.append(job.request.pid)
                self._reply(job.request, errno.EINTR)

    def _shall_end(self, job: Job) -> bool:
        pid = job.request.pid
        if job.request.opcode == Opcode.FLUSH and (pid in self._let_go or programs.was_killed(pid)):
            return True
        if not job.is_interrupted:
            return self._kernel.is_abandoned(pid)
        is_asked = programs.is_asked_to_end(pid, even_if_handled=job.is_only_asking)
        return job.is_only_asking if is_asked is None else is_asked  # the program may repeat the call

    def _reply(self, request: wire.Request, outcome: bytes | int) -> None:
        self._send(wire.encode_reply(request.unique, outcome))

    def _send(self, message: bytes) -> None:
        if self._is_serving:
            with suppress(FileNotFoundError):  # the kernel has forgotten the request or the file
                os.write(self._device, message)
