"""Writes a server's output from a thread, so that a stalled reader cannot block the server.

The streams are replaced, and not the log handler, so that log lines, error messages and tracebacks stay in order.
"""

from __future__ import annotations

import atexit
import io
import logging
import os
import select
import stat
import sys
from collections import defaultdict, deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from threading import Condition, Thread
from time import monotonic
from typing import Any, Final

_BYTES_MAX: Final = 4 << 20
_ENTRY_BYTES: Final = 256
"""Approximate memory overhead of a queued line."""
_WRITE_SECONDS: Final = 0.01
"""How long a caller waits for its line to be written, so that a crash right afterwards does not lose it."""
_NO_WAIT_SECONDS: Final = 1.0
"""How long callers skip the `_WRITE_SECONDS` wait after it has timed out."""
_STALL_SECONDS: Final = 5.0
"""Time without progress after which an exiting process abandons its output."""


class _Queue:
    """The pending writes to one destination. When full it drops the oldest, as the last lines explain an exit."""

    def __init__(self) -> None:
        self.dropped = self._reported = self._size = 0
        self._writes: deque[tuple[Callable[[], object], int]] = deque()
        self._changed = Condition()
        self._no_wait_until = 0.0
        Thread(target=self._run, name="output", daemon=True).start()

    def put(self, write: Callable[[], object], size: int) -> None:
        with self._changed:
            while self._writes and self._size + size > _BYTES_MAX:
                self._size -= self._writes.popleft()[1]
                self.dropped += 1
            waits = not self._size and monotonic() >= self._no_wait_until
            self._writes.append((write, size))
            self._size += size
            self._changed.notify_all()
            if waits and not self._changed.wait_for(lambda: not self._size, _WRITE_SECONDS):
                self._no_wait_until = monotonic() + _NO_WAIT_SECONDS

    def drain(self) -> None:
        with self._changed:
            while self._size and self._changed.wait(_STALL_SECONDS):
                pass

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._writes)
                write, size = self._writes.popleft()
            with suppress(OSError, MemoryError):  # there is nowhere to report it
                write()
                if not self._writes and (lines := self.dropped - self._reported):
                    self._reported += lines
                    logging.getLogger("quorate").warning("output-dropped", extra={"fields": {"lines": lines}})
            with self._changed:
                self._size -= size
                self._changed.notify_all()


_queues: Final[defaultdict[object, _Queue]] = defaultdict(_Queue)


def enqueue(destination: object, write: Callable[[], object], size: int) -> None:
    """Call *write*, which outputs *size* bytes, in the thread of *destination*."""
    try:
        queue = _queues[destination]
    except RuntimeError:  # no thread can be started
        write()
    else:
        queue.put(write, size + _ENTRY_BYTES)


class _QueuedFile(io.FileIO):
    def write(self, data: Any) -> int:
        if data and not sys.is_finalizing():
            status = os.fstat(self.fileno())  # both streams share a queue if they lead to the same pipe
            enqueue((status.st_dev, status.st_ino), partial(_write_all, self.fileno(), bytes(data)), len(data))
        elif data and select.select([], [self], [], 0)[1]:  # other threads run no more
            super().write(data)
        return len(data)


def _write_all(descriptor: int, data: bytes) -> None:
    while data:
        try:
            data = data[os.write(descriptor, data) :]
        except BlockingIOError:
            select.select([], [descriptor], [])


def queue_standard_streams() -> None:
    """Queue standard output and standard error, if they depend on a reader: a pipe, a socket or a terminal."""
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name)
        if stream is None or stream is not getattr(sys, f"__{name}__"):
            continue
        if stream.isatty() or stat.S_IFMT(os.fstat(stream.fileno()).st_mode) in (stat.S_IFIFO, stat.S_IFSOCK):
            stream.flush()
            file = _QueuedFile(stream.fileno(), "w", closefd=False)
            setattr(sys, name, io.TextIOWrapper(file, stream.encoding, stream.errors, line_buffering=True))


def drain_output() -> None:
    """Wait until all output is written, or its reader has stalled."""
    for stream in filter(None, (sys.stdout, sys.stderr) if _queues else ()):
        with suppress(OSError, ValueError):
            stream.flush()
    for queue in list(_queues.values()):
        queue.drain()


def dropped_lines() -> int:
    """Return the number of lines that this process has dropped."""
    return sum(queue.dropped for queue in list(_queues.values()))


atexit.register(drain_output)
os.register_at_fork(after_in_child=_queues.clear)
