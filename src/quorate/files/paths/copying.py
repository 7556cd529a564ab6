"""Copies a tree from one file system to another, with modes, times and symbolic links."""

from __future__ import annotations

import errno
import posixpath
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, CancelledError, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from stat import S_ISDIR, S_ISLNK, S_ISREG
from typing import Final, NamedTuple

from quorate.files.client import refusal
from quorate.files.paths.places import Place, Status, Visit, descend
from quorate.files.paths.streams import TIDYING_SECONDS

_FILES_AT_ONCE: Final = 8
"""Number of files copied concurrently. A small file takes one call, and concurrent calls share a batch."""
_SIGNAL_POLL_SECONDS: Final = 0.1
"""Timeout of one wait. Without it, a signal that another thread receives would stay unhandled until a copy ends."""
NO_ROOM: Final = frozenset({errno.ENOSPC, errno.EDQUOT})


@dataclass
class Tally:
    """Progress counters of a copy."""

    files: int = 0
    directories: int = 0
    links: int = 0
    bytes: int = 0
    failures: int = 0


class Task(NamedTuple):
    """One of the copies that a user has asked for."""

    source: Place
    target: Place
    is_merged: bool
    """Whether only the children of the source are copied, so that the target keeps its mode."""


def plan(sources: list[Place], target: Place) -> list[Task]:
    """Pair each source with its destination, as `cp -r` would. Raises OSError for invalid arguments."""
    for source in sources:
        if source.file is None:
            raise refusal(errno.ENOENT, source.path)
    if not _is_directory(target):
        if len(sources) > 1 or (target.path.endswith((b"/", b"/.")) and not _is_directory(sources[0])):
            raise refusal(errno.ENOENT if target.file is None else errno.ENOTDIR, target.path)
        return [Task(sources[0], target, is_merged=False)]
    tasks: dict[bytes, Task] = {}
    for source in sources:
        name = posixpath.basename(source.path.rstrip(b"/"))  # as typed, even for a symlink
        if name in (b"", b".", b".."):
            if len(sources) > 1:  # its children could replace the other copies
                raise refusal(errno.EINVAL, source.path, "This has no name of its own, so copy it alone")
            return [Task(source, target, is_merged=True)]
        if name in tasks:
            raise refusal(errno.EEXIST, source.path, "Another source has the same name, and one would be lost")
        tasks[name] = Task(source, target.child(name), is_merged=False)
    return list(tasks.values())


class Copy:
    """A recursive copy. Failed files are reported and skipped; only lack of space or a cluster failure aborts it."""

    def __init__(self) -> None:
        self.tally: Final = Tally()
        self.bytes_moved = 0
        """Bytes copied so far, including those of incomplete files."""
        self._report: Callable[[OSError], None]
        self._lock = threading.Lock()
        self._is_over = False
        self._pool = ThreadPoolExecutor(_FILES_AT_ONCE)
        self._running: set[Future[None]] = set()

    def run(self, tasks: list[Task], report: Callable[[OSError], None]) -> None:
        """Run *tasks*, passing per-file errors to *report*. Raises RequestFailed, or OSError for `NO_ROOM`."""
        self._report = report
        try:
            descend(self._all(tasks))
        except OSError:
            with self._lock:
                self.tally.failures += 1
            raise
        finally:
            self._is_over = True
            self._pool.shutdown(wait=False)
            wait(self._running, TIDYING_SECONDS)

    def _all(self, tasks: list[Task]) -> Visit:
        for source, target, is_merged in tasks:
            yield self._children(source, target) if is_merged else self._visit(source, partial(_same, target))
        self._wait(until=0)

    def _visit(self, source: Place, find_target: Callable[[], Place]) -> Visit:
        with self._or_report():
            like = source.file
            if like is None:
                raise refusal(errno.ENOENT, source.path)
            if S_ISDIR(like.mode):
                target = _made_or_merged(find_target(), like)
                yield self._children(source, target)
                target.stamp(like)  # last, as each child changes the times, and the mode may forbid children
                self.tally.directories += 1
            else:
                self._wait(until=2 * _FILES_AT_ONCE)
                self._running.add(self._pool.submit(self._copy_leaf, source, like, find_target))

    def _children(self, source: Place, target: Place) -> Visit:
        with self._or_report():
            for child in source.children():
                yield self._visit(child, partial(target.child, child.name))
        self._wait(until=0)

    def _copy_leaf(self, source: Place, like: Status, find_target: Callable[[], Place]) -> None:
        if self._is_over:
            return
        with self._or_report():
            if not S_ISREG(like.mode) and not S_ISLNK(like.mode):
                raise refusal(errno.EINVAL, source.path, "FIFOs, sockets and devices are not copied")
            target = _replaceable(find_target(), like)
            sizes: list[int] = []  # `stat` is wrong about a file that grows, and about those of /proc
            if S_ISLNK(like.mode):
                target.make_link(source.link_target(), like)
            else:
                target.make_file(self._counted(source.blocks(), sizes.append), like)
            with self._lock:
                self.tally.links += S_ISLNK(like.mode)
                self.tally.files += S_ISREG(like.mode)
                self.tally.bytes += sum(sizes)

    def _counted(self, blocks: Iterator[bytes], note_size: Callable[[int], None]) -> Iterator[bytes]:
        for block in blocks:
            if self._is_over:
                raise CancelledError
            yield block
            note_size(len(block))
            with self._lock:
                self.bytes_moved += len(block)

    def _wait(self, until: int) -> None:
        while len(self._running) > until:
            done, self._running = wait(self._running, _SIGNAL_POLL_SECONDS, return_when=FIRST_COMPLETED)
            for future in done:
                future.result()

    @contextmanager
    def _or_report(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if error.errno in NO_ROOM:
                raise
            with self._lock:
                self.tally.failures += 1
                self._report(error)


def _made_or_merged(target: Place, like: Status) -> Place:
    try:
        return _replaceable(target, like).make_directory()
    except FileExistsError:  # another program has taken the name meanwhile
        return _replaceable(target.found_again(), like).make_directory()


def _replaceable(target: Place, like: Status) -> Place:
    """Return *target* if a file of the type of *like* may be copied there, or raise OSError.

    Directories merge only with directories, never through a link. Files and links replace each other.
    """
    if target.file is None:
        return target
    mode = target.file.mode
    if S_ISDIR(mode) != S_ISDIR(like.mode):
        raise refusal(errno.EISDIR if S_ISDIR(mode) else errno.ENOTDIR, target.path)
    if not (S_ISDIR(mode) or S_ISREG(mode) or S_ISLNK(mode)):
        raise refusal(errno.EEXIST, target.path, "FIFOs, sockets and devices are not replaced")
    return target


def _is_directory(place: Place) -> bool:
    return place.file is not None and S_ISDIR(place.file.mode)


def _same(place: Place) -> Place:
    return place
