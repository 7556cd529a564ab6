"""Copies a tree from one file system to another, with modes, times and symbolic links."""

from __future__ import annotations

import errno
import os
import posixpath
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, CancelledError, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from stat import S_IMODE, S_ISDIR, S_ISLNK, S_ISREG
from typing import Final, Generic, NamedTuple, TypeVar

from quorate.files.calling import Steps
from quorate.files.client import refusal
from quorate.files.paths.connection import Connection
from quorate.files.paths.packing import bytes_written, packed
from quorate.files.paths.places import Place, Status, Visit, copied_mode, descend
from quorate.files.paths.remote import Remote
from quorate.files.paths.streams import TIDYING_SECONDS
from quorate.files.protocol.limits import STEPS_MAX

P = TypeVar("P", bound=Place)

_THREADS: Final = 8
"""Number of groups of files that are copied concurrently. Concurrent calls share a batch."""
_FILES_A_GROUP: Final = (STEPS_MAX + 1) // 3
"""As many new files as fit into a call."""
SMALL_BYTES: Final = 128 << 10
"""Size of the largest file that shares a call with others."""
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
    unchanged: int = 0
    """The files and links that the target had already."""
    kept: int = 0
    """The paths at which the target keeps another version."""
    dropped: dict[str, int] = field(default_factory=dict)
    """How many of the copies lack their `owners`, `set_id_bits`, `hard_links` or `extended_attributes`."""


class Task(NamedTuple, Generic[P]):
    """One of the copies that a user has asked for."""

    source: P
    target: P
    is_merged: bool
    """Whether only the children of the source are copied, so that the target keeps its mode."""


class Leaf(NamedTuple, Generic[P]):
    """A file that is no directory, and the lookup of its target, which a thread makes."""

    source: P
    find_target: Callable[[], P]


class _Small(NamedTuple, Generic[P]):
    """A leaf whose copy can share a call."""

    source: P
    target: P
    steps: Steps


def plan(sources: list[Place], target: Place) -> list[Task[Place]]:
    """Pair each source with its destination, as `cp -r` would. Raises OSError for invalid arguments."""
    for source in sources:
        if source.file is None:
            raise refusal(errno.ENOENT, source.path)
    if not _is_directory(target):
        if len(sources) > 1 or (target.path.endswith((b"/", b"/.")) and not _is_directory(sources[0])):
            raise refusal(errno.ENOENT if target.file is None else errno.ENOTDIR, target.path)
        return [Task(sources[0], target, is_merged=False)]
    tasks: dict[bytes, Task[Place]] = {}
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


class Copy(Generic[P]):
    """A recursive copy. Failed files are reported and skipped; only lack of space or a cluster failure aborts it.

    It copies as `cp -r` does. `exact.ExactCopy` overrides `_all`, and the methods at the end."""

    def __init__(self) -> None:
        self.tally: Final = Tally()
        self.bytes_moved = 0
        """Bytes copied so far, including those of incomplete files."""
        self.surveyed = 0
        """Paths that were looked at before the first change."""
        self._report: Callable[[OSError], None]
        self._lock = threading.Lock()
        self._is_over = False
        self._pool = ThreadPoolExecutor(_THREADS)
        self._running: set[Future[None]] = set()
        self._group: list[Leaf[P]] = []

    def run(self, tasks: list[Task[P]], report: Callable[[OSError], None]) -> None:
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

    def _all(self, tasks: list[Task[P]]) -> Visit:
        for source, target, is_merged in tasks:
            yield self._children(source, target) if is_merged else self._visit(source, partial(_same, target))
        self._submit_group()
        self._wait(until=0)

    def _visit(self, source: P, find_target: Callable[[], P]) -> Visit:
        with self._or_report():
            if not S_ISDIR(_status(source).mode):
                self._add_leaf(Leaf(source, find_target))
                return
            target = self._open_directory(source, find_target())
            yield self._children(source, target)
            self._submit_group()
            self._submit(partial(self._close_after, set(self._running), source, target))

    def _children(self, source: P, target: P) -> Visit:
        with self._or_report():
            for child in self._children_of(source):
                yield self._visit(child, partial(target.child, child.name))

    def _close_after(self, earlier: set[Future[None]], source: P, target: P) -> None:
        """Each child changes a directory's times, and its mode may forbid children. The *earlier* work has threads
        already, as the pool keeps the order."""
        wait(earlier)
        if not self._is_over:
            with self._or_report():
                self._close_directory(source, target)
                self._count(source, 0)

    def _submit_group(self) -> None:
        group, self._group = self._group, []
        if group:
            self._submit(partial(self._copy_group, group))

    def _submit(self, work: Callable[[], None]) -> None:
        self._wait(until=2 * _THREADS)
        self._running.add(self._pool.submit(work))

    def _copy_group(self, group: list[Leaf[P]]) -> None:
        small: list[_Small[P]] = []
        for source, find_target in group:
            if self._is_over:
                return
            with self._or_report():
                if not self._is_due(source, target := find_target()):
                    continue
                if (steps := self._as_steps(source, target)) is None:
                    self._count(source, self._copy_alone(source, target))
                else:
                    small.append(_Small(source, target, steps))
        if small and isinstance(place := small[0].target, Remote):
            for pack in packed(small, lambda one: one.steps, place.connection.write_bytes):
                self._copy_pack(place.connection, pack)

    def _copy_pack(self, connection: Connection, pack: list[_Small[P]]) -> None:
        """Copy in one call. If that fails, copy the files singly, so that an error names and stops only its own."""
        *steps, last = (step for one in pack for step in one.steps)
        try:
            connection.run(last, steps)
        except OSError:
            for source, target, _ in pack:
                with self._or_report():
                    if self._is_due(source, present := target.found_again()):
                        self._count(source, self._copy_alone(source, present))
        else:
            for one in pack:
                self._count(one.source, self._advance(bytes_written(one.steps)))

    def _advance(self, size: int) -> int:
        """Count *size* bytes as progress, and return that number. Ends the thread's work if the copy is over."""
        if self._is_over:
            raise CancelledError
        with self._lock:
            self.bytes_moved += size
        return size

    def _count(self, source: P, size: int) -> None:
        mode, losses, tally = _status(source).mode, self._losses(source), self.tally
        with self._lock:
            tally.directories += S_ISDIR(mode)
            tally.links += S_ISLNK(mode)
            tally.files += not S_ISDIR(mode) and not S_ISLNK(mode)
            tally.bytes += size
            tally.dropped.update({loss: tally.dropped.get(loss, 0) + 1 for loss in losses})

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

    # What is copied, and how

    def _children_of(self, source: P) -> Iterable[P]:
        return source.children()

    def _open_directory(self, source: P, target: P) -> P:
        """Create the directory *target*, or prepare to merge into it, and return it."""
        try:
            return _replaceable(target, _status(source)).make_directory()
        except FileExistsError:  # another program has taken the name meanwhile
            return _replaceable(target.found_again(), _status(source)).make_directory()

    def _close_directory(self, source: P, target: P) -> None:
        target.stamp(_status(source))

    def _add_leaf(self, leaf: Leaf[P]) -> None:
        self._group.append(leaf)
        if len(self._group) == _FILES_A_GROUP or _status(leaf.source).size > SMALL_BYTES:
            self._submit_group()

    def _is_due(self, source: P, target: P) -> bool:
        """Whether a leaf has to be copied. Raises OSError if it must not be."""
        like = _status(source)
        if not S_ISREG(like.mode) and not S_ISLNK(like.mode):
            raise refusal(errno.EINVAL, source.path, "FIFOs, sockets and devices are not copied")
        _replaceable(target, like)
        return True

    def _as_steps(self, source: P, target: P) -> Steps | None:
        """Return the steps that copy a leaf as part of a call, or None if it needs `_copy_alone`."""
        like = _status(source)
        if not isinstance(target, Remote) or like.size > min(SMALL_BYTES, target.connection.write_bytes):
            return None
        if S_ISLNK(like.mode):
            return target.steps_to_make(source.link_target(), like)
        data = b"".join(islice(source.blocks(), 2))  # a second block shows that the size is wrong
        return target.steps_to_make(data, like) if len(data) == like.size else None

    def _copy_alone(self, source: P, target: P) -> int:
        """Copy a leaf, and return how many bytes it had. `stat` is wrong about a file that grows, or is in /proc."""
        like, size = _status(source), 0

        def blocks() -> Iterator[bytes]:
            nonlocal size
            for block in source.blocks():
                size += self._advance(len(block))
                yield block

        if S_ISLNK(like.mode):
            target.make_link(source.link_target(), like)
        else:
            target.make_file(blocks(), like)
        return size

    def _losses(self, source: P) -> list[str]:
        """Name what the copy of *source* lacks, for `Tally.dropped`."""
        like, has_xattrs = _status(source), False
        with suppress(OSError):  # it was removed after its copy
            has_xattrs = source.has_xattrs()
        losses = {
            "owners": (like.uid, like.gid) != (os.geteuid(), os.getegid()),
            "set_id_bits": copied_mode(like) != S_IMODE(like.mode),
            "hard_links": like.links > 1 and not S_ISDIR(like.mode),
            "extended_attributes": has_xattrs,
        }
        return [name for name, is_lost in losses.items() if is_lost]


def _status(place: Place) -> Status:
    if place.file is None:
        raise refusal(errno.ENOENT, place.path)
    return place.file


def _replaceable(target: P, like: Status) -> P:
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


def _same(place: P) -> P:
    return place
