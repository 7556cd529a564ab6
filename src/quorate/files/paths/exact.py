"""Copies a tree to the same path in another volume, with all that the service stores but inode numbers and ctimes.

It first looks for newer files, and changes nothing if there is one: an old journal would corrupt a newer database.
Each file appears complete or not at all, and one that is already right is left alone. So the copy can be repeated.
"""

from __future__ import annotations

import errno
import posixpath
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from fnmatch import fnmatchcase
from functools import partial
from itertools import zip_longest
from stat import S_IFMT, S_IMODE, S_ISREG
from typing import Final

from quorate.files.calling import Steps
from quorate.files.client import refusal
from quorate.files.paths import streams
from quorate.files.paths.connection import about
from quorate.files.paths.copying import SMALL_BYTES, Copy, Leaf, Task
from quorate.files.paths.packing import bytes_written, packed
from quorate.files.paths.places import Visit
from quorate.files.paths.remote import Remote, Volume
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import AnyOperation
from quorate.files.protocol.limits import STEPS_MAX
from quorate.files.protocol.operations import FOUND
from quorate.files.protocol.results import Named

_NEWER: Final = "The target has a newer version; --overwrite it, or --exclude it along with any journal or lock file"
_NAMES_A_CALL: Final = (STEPS_MAX - 1) // 2


class ExactCopy(Copy[Remote]):
    """A copy of *path* from *source* to *target*, whose connections act as the superuser. Raises OSError for a wrong
    path. With *overwrites*, it replaces newer files too. It leaves out what matches a pattern in *excluded*."""

    def __init__(
        self, source: Volume, target: Volume, path: bytes, *, overwrites: bool, excluded: Sequence[bytes] = ()
    ) -> None:
        super().__init__()
        self._source, self._target, self._overwrites, self._excluded = source, target, overwrites, excluded
        self._only_child: dict[int, Remote] = {}
        """For each directory above *path*, the entry that leads there."""
        self._paths: dict[int, list[bytes]] | None = None
        """The paths of each of the source's inodes that has several, once one is met."""
        self._links: dict[int, int] = {}
        """The target's inode for each of those."""
        self._taken: set[int] = set()
        """The values of `_links`."""
        self._twins: dict[tuple[int, int], list[Remote]] = defaultdict(list)
        """The target's names that are one file on both sides, by the two inodes."""
        self._replaced: set[int] = set()
        """The target's inodes with several names that have lost one here, which does not make the others newer."""
        place = source.locate(b"/")
        self.task = Task(place, target.locate(b"/"), is_merged=False)
        """Begins at *path*, or at the first directory above it that the target lacks."""
        for name in filter(None, posixpath.normpath(b"/" + path).split(b"/")):
            self._only_child[place.existing.inode] = place.child(name)
            place = self._only_child[place.existing.inode]
            if self.task.target.file is not None:
                self.task = Task(place, self.task.target.child(name), is_merged=False)
        if place.file is None:
            raise place.error(errno.ENOENT)

    def _all(self, tasks: list[Task[Remote]]) -> Visit:
        yield self._survey(self.task.source, self.task.target.found_again)
        self._wait(until=0)
        if not self.tally.failures:
            yield super()._all(tasks)

    def _survey(self, source: Remote, find_target: Callable[[], Remote]) -> Visit:
        """Report all that must not be replaced, without a change."""
        with self._or_report():
            if (target := find_target()).file is None:
                return
            self.surveyed += 1
            self._submit(partial(self._or_report()(self._need_replaceable), source, target))
            if source.is_directory and target.is_directory:
                for child in self._children_of(source):
                    yield self._survey(child, partial(target.child, child.name))
            elif source.existing.links > 1 and target.file.links > 1:
                self._twins[source.existing.inode, target.file.inode].append(target)

    def _children_of(self, source: Remote) -> Iterable[Remote]:
        only = self._only_child.get(source.existing.inode)
        for child in source.children() if only is None else [only]:
            if not any(fnmatchcase(child.path if b"/" in one else child.name, one) for one in self._excluded):
                yield child

    def _open_directory(self, source: Remote, target: Remote) -> Remote:
        if target.file is None:
            self._copy_now(source, target)
            return target.found_again()
        if not target.is_directory:
            raise target.error(errno.ENOTDIR)
        with self._or_report(), about(target.path):
            if not _are_equal(source, target):
                inode = target.file.inode
                _run_all(target, (op.RemoveXattr(inode, name) for name in target.xattr_names()))
                _run_all(target, _contents(source, inode))
                target.connection.run(_attributes(source, inode))
        return target

    def _close_directory(self, source: Remote, target: Remote) -> None:
        like, present = source.existing, target.found_again().existing
        # With further names it has changed since, and programs that watch its mtime must see that.
        if present.size <= like.size and (present.atime, present.mtime) != (like.atime, like.mtime):
            target.change(op.SetAttributes(FOUND, atime=like.atime, mtime=like.mtime))

    def _add_leaf(self, leaf: Leaf[Remote]) -> None:
        """Copy a file with several names at once, since the next name needs its inode."""
        source = leaf.source
        if source.existing.links == 1:
            super()._add_leaf(leaf)
            return
        target = leaf.find_target()
        inode = self._links.get(source.existing.inode) or self._survivor(source)
        if target.file is not None and target.file.inode == inode:
            self._count_unchanged()
        else:
            self._begin_replacing(source, target)
            if inode is None:
                self._count(source, self._copy_now(source, target))
                inode = target.found_again().existing.inode
            else:
                link = op.Link(inode, target.directory, target.name)
                with about(target.path):
                    target.connection.run(link, self._vacating(source, target, inode))
                self._count(source, 0)
        self._links[source.existing.inode] = inode
        self._taken.add(inode)

    def _survivor(self, source: Remote) -> int | None:
        """Return the inode of an equal file that the target has under one of the paths of *source*, even outside the
        copied tree. Inode numbers say nothing about identity in another cluster."""
        if self._paths is None:
            self._paths, is_complete = _hard_links(self.task.source)
            if not is_complete:
                self._paths, _ = _hard_links(self._source.locate(b"/"))
        for path in self._paths.pop(source.existing.inode, ()):
            with suppress(OSError):
                found = self._target.locate(path, follow=False)
                if found.existing.inode not in self._taken and _are_equal(source, found):
                    return found.existing.inode
        return None

    def _vacating(self, source: Remote, target: Remote, inode: int) -> Steps:
        """Return the steps that free the name *target*, and give its twins to *inode*. The removal raises their ctime,
        so after an interruption they would pass for newer."""
        steps = list(_removal(target))
        twins = self._twins.get((source.existing.inode, target.file.inode), []) if target.file else []
        for twin in twins[:_NAMES_A_CALL]:
            if twin.path != target.path:
                steps += twin.removal, op.Link(inode, twin.directory, twin.name)
        del twins[:_NAMES_A_CALL]
        return steps

    def _is_due(self, source: Remote, target: Remote) -> bool:
        if target.file is not None and _are_equal(source, target):
            self._count_unchanged()
            return False
        self._begin_replacing(source, target)
        return True

    def _count_unchanged(self) -> None:
        with self._lock:
            self.tally.unchanged += 1

    def _begin_replacing(self, source: Remote, target: Remote) -> None:
        if target.file is not None:
            self._need_replaceable(source, target)  # it may have changed since the survey
            if target.file.links > 1:
                self._replaced.add(target.file.inode)

    def _need_replaceable(self, source: Remote, target: Remote) -> None:
        present = target.existing
        if target.is_directory != source.is_directory:
            raise target.error(errno.EISDIR if target.is_directory else errno.ENOTDIR)
        if self._overwrites or (present.inode == self._target.root and not present.size):  # a new volume
            return
        # The ctime also shows `chmod`, and a replacement by a file with an old mtime.
        is_changed = present.ctime > source.existing.ctime and present.inode not in self._replaced
        if (is_changed or present.mtime > source.existing.mtime) and not _are_equal(source, target):
            raise refusal(errno.EEXIST, target.path, _NEWER)

    def _as_steps(self, source: Remote, target: Remote) -> Steps | None:
        if source.existing.used > min(SMALL_BYTES, target.connection.write_bytes):
            return None
        creation = _creation(source, target)
        steps = [*_removal(target), creation, *_contents(source, FOUND), _attributes(source, FOUND)]
        return steps if len(steps) <= STEPS_MAX + 1 else None

    def _copy_now(self, source: Remote, target: Remote) -> int:
        if target.file is not None or (steps := self._as_steps(source, target)) is None:
            return self._copy_alone(source, target)
        with about(target.path):
            target.connection.run(steps[-1], steps[:-1])
        return self._advance(bytes_written(steps))

    def _copy_alone(self, source: Remote, target: Remote) -> int:
        """Copy in several calls, under a name that a later run knows too, so that it can remove what is left."""
        size = 0

        def counted(step: AnyOperation) -> AnyOperation:
            nonlocal size
            size += self._advance(bytes_written([step]))
            return step

        draft = replace(target, name=streams.draft_name(target.name)).found_again()
        if draft.file is not None:
            draft.remove()
        rename = op.Rename(target.directory, draft.name, target.directory, target.name, op.RenameFlag.NO_REPLACE)
        with about(target.path):
            draft = replace(draft, file=target.connection.run(_creation(source, draft)).file)
            inode = draft.existing.inode
            try:
                _run_all(target, map(counted, _contents(source, inode)))
                target.connection.run(rename, [*self._vacating(source, target, inode), _attributes(source, inode)])
            except BaseException:
                streams.tidy(target.connection, draft.removal)
                raise
        return size

    def _losses(self, source: Remote) -> list[str]:
        return []


def _hard_links(top: Remote) -> tuple[dict[int, list[bytes]], bool]:
    """Return the paths in a tree of each file with several names, and whether these are all their names."""
    paths, missing, stack = defaultdict(list), 0, [top]
    while stack:
        place = stack.pop()
        if place.is_directory:
            with suppress(FileNotFoundError):
                stack += (one for one in place.children() if one.existing.links > 1 or one.is_directory)
        else:
            missing += -1 if place.existing.inode in paths else place.existing.links - 1
            paths[place.existing.inode].append(place.path)
    return paths, not missing


def _creation(source: Remote, target: Remote) -> op.Operation[Named]:
    file, where = source.existing, (target.directory, target.name)
    if source.is_directory:
        return op.MakeDirectory(*where, 0)
    if source.is_link:
        return op.MakeSymlink(*where, source.link_target())
    if S_ISREG(file.mode):
        return op.Create(*where, 0, is_exclusive=True)
    return op.MakeSpecial(*where, S_IFMT(file.mode), 0, file.device)


def _contents(source: Remote, inode: int) -> Iterator[AnyOperation]:
    """Yield the steps that give *inode* the extended attributes and blocks of *source*. Their order does not matter."""
    file = source.existing
    with about(source.path):
        for name in source.xattr_names():
            yield op.SetXattr(inode, name, source.connection.run(op.GetXattr(file.inode, name)).data)
        for offset, block in streams.stored_blocks(source.connection, file) if S_ISREG(file.mode) else ():
            yield op.Write(inode, offset, block)


def _attributes(source: Remote, inode: int) -> op.SetAttributes:
    file = source.existing
    mode, size = None if source.is_link else S_IMODE(file.mode), file.size if S_ISREG(file.mode) else None
    return op.SetAttributes(inode, mode, file.uid, file.gid, size, file.atime, file.mtime)


def _removal(target: Remote) -> Steps:
    """Return the steps that free the name. They fail if its file has changed since it was judged."""
    if target.file is None:
        return []
    return [op.SetAttributes(target.file.inode, if_ctime=target.file.ctime), target.removal]


def _are_equal(one: Remote, other: Remote) -> bool:
    """Whether a copy would change nothing. The entries and times of directories are not compared."""

    def facts(place: Remote) -> Iterator[object]:
        file = place.existing
        yield file.mode, file.uid, file.gid, place.is_directory or (file.size, file.mtime)
        yield _creation(place, one)
        yield from _contents(place, FOUND)

    return all(first == second for first, second in zip_longest(facts(one), facts(other)))


def _run_all(target: Remote, steps: Iterable[AnyOperation]) -> None:
    """Run *steps* in any order."""
    packs = packed(steps, lambda step: [step], target.connection.write_bytes)
    for _ in streams.pipelined((target.connection.start(pack[-1], pack[:-1]) for pack in packs), streams.WRITES_MAX):
        pass
