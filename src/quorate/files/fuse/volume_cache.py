"""Answers queries as the cluster would, provided that only this mount changes the volume. Pure.

The cluster executes concurrent calls in any order. So an inode is not served while a change to it is in flight, and a
result is not cached for an inode that another call may have changed meanwhile.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from stat import S_ISDIR, S_ISREG, S_IXOTH
from typing import Final

from msgspec.structs import replace

from quorate.files.fuse.cached_inode import CachedInode
from quorate.files.fuse.listings import PAGE_ENTRIES
from quorate.files.protocol import operations as op
from quorate.files.protocol import results
from quorate.files.protocol.calls import Call, Caller
from quorate.files.protocol.effects import CREATIONS, REMOVALS, changed_names
from quorate.files.protocol.errors import Errno
from quorate.files.protocol.limits import NAME_BYTES_MAX
from quorate.files.protocol.results import Attributes, Result

BYTES_MAX: Final = 128 << 20
QUERIES: Final = (op.GetAttributes, op.Lookup, op.ReadDirectory, op.Read, op.ReadLink, op.ListXattrs)
"""The cacheable query types."""
ANY: Final = -1
"""A wildcard in a set of inodes, for one whose number is unknown."""
_DOTS: Final = (b".", b"..")
_UPDATES: Final = (op.SetAttributes, op.Write, op.Allocate, op.PunchHole, op.SetXattr, op.RemoveXattr)


@dataclass(eq=False)
class Pending:
    """A call in flight."""

    call: Call
    changes: set[int]
    """Inodes that the call may change."""
    raced: set[int] = field(default_factory=set)
    """The inodes that concurrent calls may change."""

    def is_current(self, inode: int) -> bool:
        """Whether the result shows the latest version of an inode."""
        return inode not in self.raced and ANY not in self.raced


class VolumeCache:
    """An LRU cache of a volume's inodes, limited to `BYTES_MAX`."""

    def __init__(self) -> None:
        self.bytes_used = 0
        self._inodes: OrderedDict[int, CachedInode] = OrderedDict()
        self._pending: set[Pending] = set()

    def clear(self) -> None:
        """Empty the cache, and keep the results of calls in flight from being cached."""
        self._inodes.clear()
        self.bytes_used = 0
        for pending in self._pending:
            pending.raced.add(ANY)
            if pending.changes:
                pending.changes.add(ANY)

    def attributes(self, inode: int) -> Attributes | None:
        """Return an inode's cached attributes, or None on a miss."""
        return None if (cached := self._get(inode)) is None else cached.attributes

    def answer(self, query: op.Operation[Result], caller: Caller) -> Result | Errno | None:
        """Return a query's result or errno from the cache, or None on a miss."""
        match query:
            case op.GetAttributes(inode):
                return self.attributes(inode)
            case op.Lookup(inode, name) if (cached := self._get(inode)) and _may_look_up(cached, name, caller):
                if cached.lacks(name):
                    return Errno.ENOENT
                file = self.attributes(cached.names[name]) if name in cached.names else None
                return None if file is None else results.Found(file, cached.attributes)
            case op.Read(inode, offset, count, op.Opened.YES) if cached := self._get(inode):
                data = cached.read(offset, count) if S_ISREG(cached.attributes.mode) else None
                return None if data is None else results.Data(cached.attributes, data)
            case op.ReadDirectory(inode, opened=op.Opened.YES) | op.ReadLink(inode) | op.ListXattrs(inode):
                return None if (cached := self._get(inode)) is None else cached.answers.get(_key(query, caller))
        return None

    def start_prefetch(self, directory: int) -> bool:
        """Whether to prefetch the directory after a lookup miss: only once, and only if one call lists it."""
        cached = self._get(directory)
        if cached is None or cached.was_listed:
            return False
        cached.was_listed = True
        return len(cached.names) < cached.attributes.size <= PAGE_ENTRIES - len(_DOTS)

    def named(self, directory: int, name: bytes) -> set[int]:
        """Return a set with the inode of *name*: `ANY` if it is unknown, and empty if the name does not exist."""
        if (cached := self._get(directory)) is None:
            return {ANY}
        return set() if cached.lacks(name) else {cached.names.get(name, ANY)}

    @contextmanager
    def sending(self, call: Call) -> Iterator[Pending]:
        """Register a call as in flight during the block, to detect races. Every change must be sent this way."""
        pending = Pending(call, {inode for step in (*call.after, call.operation) for inode in self._changed_by(step)})
        for other in self._pending:
            if ANY in pending.changes and pending.changes & other.changes:  # its names may get other inodes first
                other.changes.add(ANY)
            other.raced |= pending.changes
            pending.raced |= other.changes
        self._pending.add(pending)
        try:
            yield pending
        finally:
            self._pending.remove(pending)
            while self.bytes_used > BYTES_MAX:
                self._evict(next(iter(self._inodes)))

    def fill(self, pending: Pending, result: Result) -> None:
        """Cache the result of a query."""
        match query := pending.call.operation, result:
            case op.GetAttributes(), Attributes() as file:
                self._add(pending, file)
            case op.Lookup(inode, name), results.Found(file, directory) if name not in _DOTS:
                self._add(pending, directory, file)
                for cached in self._editing(pending, inode):
                    cached.set_name(name, file.inode)
            case op.ReadDirectory(), results.Listing() as listing:
                self._fill_listing(pending, listing)
            case op.Read(inode, offset), results.Data(file, data):
                self._add(pending, file)
                for cached in self._editing(pending, inode):
                    cached.fill(offset, data)
            case op.ReadLink(inode) | op.ListXattrs(inode), _:
                for cached in self._editing(pending, inode):
                    cached.remember(_key(query, pending.call.caller), result)

    def fill_missing(self, pending: Pending) -> None:
        """Cache that a call was refused with ENOENT."""
        if isinstance(query := pending.call.operation, op.Lookup):
            for cached in self._editing(pending, query.directory):
                cached.remember(query.name, None)

    def update(self, pending: Pending, result: Result) -> None:
        """Apply a committed change. Earlier steps of its call may only create a file, or write to the same one."""
        call, files = pending.call, _changed_files(result)
        if isinstance(call.operation, _UPDATES):
            for cached in self._editing(pending, call.operation.inode):
                cached.apply((*call.after, call.operation))
        for directory, name, inode in changed_names(call.operation, result):
            for cached in self._editing(pending, directory):
                cached.set_name(name, inode)
        for inode in pending.changes | files.keys():
            if inode not in files or not files[inode].links or not pending.is_current(inode):
                self._evict(inode)
            for cached in self._editing(pending, inode):
                cached.advance(files[inode])
        if self._inodes:  # without a delegation the cache stays empty
            self._add(pending, *files.values())

    def _fill_listing(self, pending: Pending, listing: results.Listing) -> None:
        self._add(pending, listing.directory, *(entry.file for entry in listing.entries if entry.file))
        for cached in self._editing(pending, listing.directory.inode):
            for entry in listing.entries:
                if entry.name not in _DOTS:
                    cached.set_name(entry.name, entry.inode)
            cached.remember(_key(pending.call.operation, pending.call.caller), _without_attributes(listing))

    def _changed_by(self, step: op.Operation[Result]) -> set[int]:
        if isinstance(step, _UPDATES):
            return {step.inode}
        if isinstance(step, CREATIONS):
            changed = {step.directory, step.inode} if isinstance(step, op.Link) else {step.directory}
            is_racing = any(step.directory in other.changes for other in self._pending)
            return changed | {ANY} if is_racing else changed
        if isinstance(step, REMOVALS):
            return {step.directory} | self.named(step.directory, step.name)
        if isinstance(step, op.Rename):
            files = self.named(step.directory, step.name) | self.named(step.new_directory, step.new_name)
            return {step.directory, step.new_directory} | files
        return set()

    def _get(self, inode: int) -> CachedInode | None:
        if inode not in self._inodes or any(inode in one.changes or ANY in one.changes for one in self._pending):
            return None
        self._inodes.move_to_end(inode)
        return self._inodes[inode]

    def _add(self, pending: Pending, *files: Attributes) -> None:
        """Cache the attributes of *files*. Unlinked files are excluded, as they are deleted without a recall."""
        for file in files:
            cached = self._inodes.get(file.inode)
            if pending.is_current(file.inode) and (cached is None or cached.attributes != file):
                self._evict(file.inode)
                if file.links:
                    cached = self._inodes[file.inode] = CachedInode(file)
                    self.bytes_used += cached.bytes_used

    def _editing(self, pending: Pending, inode: int) -> Iterator[CachedInode]:
        """Yield the cached inode if the call's result may be cached, then account for its new size."""
        if pending.is_current(inode) and (cached := self._inodes.get(inode)) is not None:
            before = cached.bytes_used
            yield cached
            self.bytes_used += cached.bytes_used - before

    def _evict(self, inode: int) -> None:
        if (cached := self._inodes.pop(inode, None)) is not None:
            self.bytes_used -= cached.bytes_used


def _without_attributes(listing: results.Listing) -> results.Listing:
    """Strip the entries' attributes from a listing, as they can change while the directory does not."""
    return replace(listing, entries=[replace(entry, file=None) for entry in listing.entries])


def _key(query: op.Operation[Result], caller: Caller) -> Hashable:
    if isinstance(query, op.ReadDirectory):
        return replace(query, with_attributes=False)
    return query, caller.uid  # only root sees `trusted.` attributes


def _may_look_up(cached: CachedInode, name: bytes, caller: Caller) -> bool:
    """Whether a lookup may be served from the cache. All errors but ENOENT are left to the cluster."""
    directory = cached.attributes
    may_search = S_ISDIR(directory.mode) and caller.rights(directory.mode, directory.uid, directory.gid) & S_IXOTH
    return bool(may_search) and len(name) <= NAME_BYTES_MAX and name not in _DOTS


def _changed_files(result: Result) -> dict[int, Attributes]:
    files: list[Attributes | None] = []
    match result:
        case results.Change(_, file) | results.Written(results.Change(_, file)):
            files = [file]
        case results.Named(file, directory):
            files = [file, directory.after]
        case results.Renamed(source, target, file, other):
            files = [file, other, source.after, target.after]
    return {file.inode: file for file in files if file is not None}
