"""Copies a tree to the same path in another volume, with all that the service stores but inode numbers and ctimes.

It first looks for files that differ, and changes nothing if there is one. Times cannot tell which version is wanted: a
rename of a directory puts other files at their paths, and changes no time of theirs.
Each file appears complete or not at all, and one that is already right is left alone. So the copy can be repeated.
"""

from __future__ import annotations

import errno
import posixpath
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from itertools import zip_longest
from stat import S_IFMT, S_IMODE, S_ISDIR, S_ISREG
from typing import Final, ParamSpec

from quorate.files.calling import Steps
from quorate.files.client import refusal
from quorate.files.journals import SUFFIXES, database_of
from quorate.files.paths import streams
from quorate.files.paths.connection import about
from quorate.files.paths.copying import SMALL_BYTES, Copy, Leaf, Task
from quorate.files.paths.exclusions import Exclusions, database_beside
from quorate.files.paths.packing import bytes_written, packed
from quorate.files.paths.places import Visit
from quorate.files.paths.remote import Remote, Volume
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import AnyOperation
from quorate.files.protocol.limits import STEPS_MAX
from quorate.files.protocol.operations import FOUND
from quorate.files.protocol.results import Named

_Ps = ParamSpec("_Ps")

_DIFFERS: Final = "The target has another version; choose --overwrite, --keep-existing or --exclude"
_FOREIGN_JOURNAL: Final = "The target has a {} file that would corrupt this version; remove that, or --exclude this"
_FOREIGN_DATABASE: Final = "This journal would corrupt the target's database, which the source lacks; --exclude it"
_NO_DATABASE: Final = "The target lacks the version of the database that this journal belongs to; copy that first"
_NAMES_A_CALL: Final = (STEPS_MAX - 3) // 2
"""The other hard links that fit into the call that replaces a file: two steps each, and up to four for the file
itself."""


class OnConflict(Enum):
    """What becomes of a file that the target has in another version."""

    REFUSE = auto()
    OVERWRITE = auto()
    KEEP = auto()


class ExactCopy(Copy[Remote]):
    """A copy of *path* from *source* to *target*, whose connections act as the superuser. Raises OSError for a wrong
    path. It leaves out what matches a pattern in *excluded*."""

    def __init__(
        self, source: Volume, target: Volume, path: bytes, on_conflict: OnConflict, excluded: Sequence[bytes] = ()
    ) -> None:
        super().__init__()
        self._source, self._target, self._on_conflict = source, target, on_conflict
        self._kept: set[bytes] = set()
        """The paths at which the survey has found a version that stays, but for directories that are merged."""
        self._left_out: set[bytes] = set()
        """`_kept`, once the survey's threads have ended."""
        self._only_children: dict[int, list[Remote]] = {}
        """For each directory above *path*, the entry that leads there. A database has its journals with it."""
        self._paths: dict[int, list[bytes]] | None = None
        """The paths of each of the source's inodes that has several, once one is met."""
        self._links: dict[int, int] = {}
        """The target's inode for each of the source's that has several names on either side."""
        self._taken: set[int] = set()
        """The values of `_links`."""
        self._shared: set[bytes] = set()
        """The paths at which the survey has found a file with several names in the target."""
        self._other_links: dict[tuple[int, int], dict[tuple[int, bytes], Remote]] = defaultdict(dict)
        """The target's entries that are one file on both sides, by the two inodes."""
        source.locate(path, follow=False)  # `normpath` would hide the errors of `file/` and `missing/..`
        places = [source.locate(b"/")]
        self._parents = places[0], target.locate(b"/")
        """The directories in which `tasks` begin."""
        self.tasks = [Task(*self._parents, is_merged=False)]
        """They begin at *path*, or at the first directory above it that the target lacks."""
        for name in filter(None, posixpath.normpath(b"/" + path).split(b"/")):
            above, places = places[0], _with_journals(places[0], name)
            self._only_children[above.existing.inode] = places
            if (present := self.tasks[0].target).file is not None:
                self._parents = above, present
                self.tasks = [Task(one, present.child(one.name), is_merged=False) for one in places]
        self._exclusions = Exclusions(excluded, places)
        self.tasks = [task for task in self.tasks if not self._is_excluded(task.source)]

    def _all(self, tasks: list[Task[Remote]]) -> Visit:
        for source, target, _ in tasks:
            yield self._survey(source, target.found_again)
        if not tasks[0].source.is_directory:
            self._check(self._need_matching_journals, *self._parents, tasks[0].source.name)
        self._wait(until=0)
        if not self.tally.failures:
            self._left_out, self.tally.kept = self._kept, len(self._kept)
            yield super()._all([task for task in tasks if self._is_wanted(task.source)])

    def _survey(self, source: Remote, find_target: Callable[[], Remote]) -> Visit:
        """Report all that must not be replaced, without a change."""
        with self._or_report():
            if (target := find_target()).file is None:
                return
            self.surveyed += 1
            self._check(self._judge, source, target)
            if source.is_directory and target.is_directory:
                databases = {name for child in target.children() if (name := database_of(child.name))}
                for child in self._children_of(source):
                    databases.update(filter(None, [database_of(child.name)]))
                    yield self._survey(child, partial(target.child, child.name))
                for name in databases:
                    self._check(self._need_matching_journals, source, target, name)
            elif target.file.links > 1:
                self._shared.add(target.path)

    def _check(self, need: Callable[_Ps, None], *arguments: _Ps.args, **named: _Ps.kwargs) -> None:
        """Call *need* in a thread, and report its OSError."""
        self._submit(partial(self._or_report()(need), *arguments, **named))

    def _judge(self, source: Remote, target: Remote) -> None:
        if self._on_conflict is not OnConflict.KEEP:
            self._need_replaceable(source, target)
        elif not (source.is_directory and target.is_directory) and not _are_equal(source, target):
            self._kept.add(target.path)

    def _need_matching_journals(self, source_parent: Remote, target_parent: Remote, name: bytes) -> None:
        """Raise OSError if the copy would leave the file *name* beside a journal of another version."""
        source, target = source_parent.child(name), target_parent.child(name)
        if source.is_directory or target.is_directory:
            return
        pairs = {suffix: (source.sibling(name + suffix), target.sibling(name + suffix)) for suffix in SUFFIXES}
        journals_due = [pair for pair in pairs.values() if self._differs(*pair)]
        if source.file is None:
            if journals_due and target.file is not None:
                raise refusal(errno.EEXIST, journals_due[0][1].path, _FOREIGN_DATABASE)
            return
        if not journals_due and not self._differs(source, target):
            return
        keeps = self._on_conflict is OnConflict.KEEP
        if keeps and target.file is not None:
            self._kept.add(target.path)
            return
        for suffix, (ours, theirs) in pairs.items():
            if theirs.file is not None and (keeps or not self._is_wanted(ours)):
                raise refusal(errno.EEXIST, target.path, _FOREIGN_JOURNAL.format(suffix.decode()))
        # The removal of a journal commits, so an equal database with other journals is another version.
        if self._on_conflict is OnConflict.REFUSE and target.file is not None and _are_equal(source, target):
            raise refusal(errno.EEXIST, target.path, _DIFFERS)

    def _differs(self, source: Remote, target: Remote) -> bool:
        return self._is_wanted(source) and (target.file is None or not _are_equal(source, target))

    def _is_wanted(self, source: Remote) -> bool:
        return source.file is not None and not self._is_excluded(source)

    def _is_excluded(self, source: Remote) -> bool:
        if source.path in self._left_out or self._exclusions.covers(source.path, is_directory=source.is_directory):
            return True
        database = database_beside(source)
        return database is not None and self._is_excluded(database)

    def _children_of(self, source: Remote) -> Iterator[Remote]:
        """Yield the entries to copy, each journal after its database."""
        journals = []
        for child in filter(self._is_wanted, self._only_children.get(source.existing.inode) or source.children()):
            if database_of(child.name):
                journals.append(child)
            else:
                yield child
        yield from sorted(journals, key=lambda journal: journal.name)

    def _open_directory(self, source: Remote, target: Remote) -> Remote:
        if target.file is None:
            self._copy_now(source, target)
            return target.found_again()
        if not target.is_directory:
            raise target.error(errno.ENOTDIR)
        with self._or_report(), about(target.path):
            if self._on_conflict is OnConflict.KEEP and self._conflicts(source, target):
                self.tally.kept += 1
            elif not _are_equal(source, target):
                self._need_replaceable(source, target)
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
        """Copy a file at once if it has several names on either side. The next name needs its inode, or its ctime."""
        source = leaf.source
        if (database := database_beside(source)) is not None:
            self._await_database(database, leaf.find_target())
        if source.existing.links == 1 and source.path not in self._shared:
            super()._add_leaf(leaf)
            return
        target = leaf.find_target()
        inode = self._links.get(source.existing.inode) or self._survivor(source)
        if target.file is not None and target.file.inode == inode:
            self._count_unchanged()
        else:
            self._need_replaceable(source, target)
            if inode is None:
                self._count(source, self._copy_now(source, target))
                inode = target.found_again().existing.inode
            else:
                self._link(source, target, inode)
                self._count(source, 0)
            while others := self._other_links_of(source, target):  # more than one call takes
                if (other := others.popitem()[1].found_again()).existing.inode == target.existing.inode:
                    self._link(source, other, inode)
        self._links[source.existing.inode] = inode
        self._taken.add(inode)

    def _await_database(self, database: Remote, journal: Remote) -> None:
        """Finish the earlier files. Raise OSError unless the target then has *database* beside the place *journal*."""
        self._submit_group()
        self._wait(until=0)
        if self._differs(database, journal.sibling(database.name)):
            raise refusal(errno.EEXIST, journal.path, _NO_DATABASE)

    def _link(self, source: Remote, target: Remote, inode: int) -> None:
        with about(target.path):
            target.connection.run(op.Link(inode, target.directory, target.name), self._vacating(source, target, inode))

    def _survivor(self, source: Remote) -> int | None:
        """Return the inode of an equal file that the target has under one of the paths of *source*, even outside the
        copied tree, and note the hard links. Inode numbers say nothing about identity in another cluster."""
        found: dict[int, Remote] = {}
        for path in self._paths_of(source):
            with suppress(OSError):
                place = self._target.locate(path, follow=False)
                found[place.existing.inode] = place
                if not self._is_excluded(place):
                    self._other_links[source.existing.inode, place.existing.inode][place.directory, place.name] = place
        return next((key for key, one in found.items() if key not in self._taken and _are_equal(source, one)), None)

    def _paths_of(self, source: Remote) -> list[bytes]:
        if source.existing.links > 1 and self._paths is None:
            self._paths, is_complete = _hard_links(self.tasks[0].source)
            if not is_complete:
                self._paths, _ = _hard_links(self._source.locate(b"/"))
        return (self._paths or {}).pop(source.existing.inode, [source.path])

    def _other_links_of(self, source: Remote, target: Remote) -> dict[tuple[int, bytes], Remote]:
        return self._other_links.get((source.existing.inode, target.file.inode), {}) if target.file else {}

    def _vacating(self, source: Remote, target: Remote, inode: int) -> Steps:
        """Return the steps that free the name *target*, and relink its other hard links to *inode*, even outside the
        tree."""
        steps, others = list(_removal(target)), self._other_links_of(source, target)
        others.pop((target.directory, target.name), None)
        for _ in range(min(len(others), _NAMES_A_CALL)):
            _, other = others.popitem()
            steps += other.removal, op.Link(inode, other.directory, other.name)
        return steps

    def _is_due(self, source: Remote, target: Remote) -> bool:
        if target.file is not None and _are_equal(source, target):
            self._count_unchanged()
            return False
        self._need_replaceable(source, target)
        return True

    def _count_unchanged(self) -> None:
        with self._lock:
            self.tally.unchanged += 1

    def _need_replaceable(self, source: Remote, target: Remote) -> None:
        """Raise OSError if *target* has to stay. Each replacement asks again, as it may be newer than the survey."""
        if target.file is None:
            return
        if target.is_directory != source.is_directory:
            raise target.error(errno.EISDIR if target.is_directory else errno.ENOTDIR)
        if self._on_conflict is not OnConflict.OVERWRITE and self._conflicts(source, target):
            raise refusal(errno.EEXIST, target.path, _DIFFERS)

    def _conflicts(self, source: Remote, target: Remote) -> bool:
        is_new_volume = target.existing.inode == self._target.root and not target.existing.size
        return not is_new_volume and not _are_equal(source, target)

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


def _with_journals(directory: Remote, name: bytes) -> list[Remote]:
    """Return an entry that a path names, and any journals of it. Raises OSError if it is missing, or is a journal."""
    place = directory.child(name)
    if S_ISDIR(place.existing.mode):
        return [place]
    if database_beside(place) is not None:
        raise refusal(errno.EINVAL, place.path, "A journal is copied only with its database, so name that")
    journals = (place.sibling(name + suffix) for suffix in SUFFIXES)
    return [place, *(one for one in journals if one.file and not one.is_directory)]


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
