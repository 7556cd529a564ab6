"""Copies a tree from one file system to another, with modes, times and symbolic links."""

from __future__ import annotations

import errno
import os
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, CancelledError, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass
from stat import S_ISDIR, S_ISLNK, S_ISREG
from typing import Final

from quorate.files.paths.places import Place, Status, Visit, descend
from quorate.files.paths.streams import TIDYING_SECONDS

_FILES_AT_ONCE: Final = 8
"""A small file is one call, and calls that wait together are ordered together."""
_NO_ROOM: Final = frozenset({errno.ENOSPC, errno.EDQUOT})


@dataclass
class Tally:
    """What was copied so far."""

    files: int = 0
    directories: int = 0
    links: int = 0
    bytes: int = 0
    failures: int = 0


class Copy:
    """One copy. What cannot be copied is reported and left out. Only a lack of room or of the cluster ends it."""

    def __init__(self, report: Callable[[OSError], None]) -> None:
        self.tally: Final = Tally()
        self._report = report
        self._lock = threading.Lock()
        self._is_over = False
        self._pool = ThreadPoolExecutor(_FILES_AT_ONCE)
        self._running: set[Future[None]] = set()

    def run(self, source: Place, directory: Place, name: bytes | None) -> None:
        """Copy *source* to a name in a directory; None: copy its children there."""
        try:
            descend(self._children(source, directory) if name is None else self._visit(source, directory, name))
        except OSError as error:
            self._fail(error)
        finally:
            self._is_over = True
            self._pool.shutdown(wait=False)
            wait(self._running, TIDYING_SECONDS)

    def _visit(self, source: Place, directory: Place, name: bytes) -> Visit:
        with self._or_report():
            like = source.file
            if like is None:
                raise _error(errno.ENOENT, source)
            if S_ISDIR(like.mode):
                target = _replaceable(directory.child(name), like).make_directory()
                yield self._children(source, target)
                target.stamp(like)  # last, as each child changes the times, and the mode may forbid children
                self.tally.directories += 1
            else:
                self._wait(until=2 * _FILES_AT_ONCE)
                self._running.add(self._pool.submit(self._copy_leaf, source, like, directory, name))

    def _children(self, source: Place, target: Place) -> Visit:
        with self._or_report():
            for child in source.children():
                yield self._visit(child, target, child.name)
        self._wait(until=0)

    def _copy_leaf(self, source: Place, like: Status, directory: Place, name: bytes) -> None:
        if self._is_over:
            return
        with self._or_report():
            if not S_ISREG(like.mode) and not S_ISLNK(like.mode):
                raise _error(errno.EINVAL, source, "FIFOs, sockets and devices are not copied")
            target = _replaceable(directory.child(name), like)
            if S_ISLNK(like.mode):
                target.make_link(source.link_target(), like)
            else:
                target.make_file(self._counted(source.blocks()), like)
            with self._lock:
                self.tally.links += S_ISLNK(like.mode)
                self.tally.files += S_ISREG(like.mode)

    def _counted(self, blocks: Iterator[bytes]) -> Iterator[bytes]:
        for block in blocks:
            if self._is_over:
                raise CancelledError
            yield block
            with self._lock:
                self.tally.bytes += len(block)

    def _wait(self, until: int) -> None:
        while len(self._running) > until:
            done, self._running = wait(self._running, return_when=FIRST_COMPLETED)
            for future in done:
                future.result()

    @contextmanager
    def _or_report(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if error.errno in _NO_ROOM:
                raise
            self._fail(error)

    def _fail(self, error: OSError) -> None:
        with self._lock:
            self.tally.failures += 1
            self._report(error)


def _replaceable(target: Place, like: Status) -> Place:
    """A directory is merged only with a directory, never through a link. Files and links replace each other."""
    if target.file is None:
        return target
    mode = target.file.mode
    if S_ISDIR(mode) != S_ISDIR(like.mode):
        raise _error(errno.EISDIR if S_ISDIR(mode) else errno.ENOTDIR, target)
    if not (S_ISDIR(mode) or S_ISREG(mode) or S_ISLNK(mode)):
        raise _error(errno.EEXIST, target, "FIFOs, sockets and devices are not replaced")
    return target


def _error(number: int, place: Place, reason: str | None = None) -> OSError:
    return OSError(number, reason or os.strerror(number), os.fsdecode(place.path))
