"""Path resolution and file operations on a cluster volume."""

from __future__ import annotations

import errno
import os
import posixpath
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from stat import S_IMODE, S_IRWXU, S_ISDIR, S_ISLNK, S_ISREG
from typing import Final, Self

from quorate.errors import ConfigurationError
from quorate.files.calling import Steps
from quorate.files.client import refusal, this_process
from quorate.files.paths import streams
from quorate.files.paths.connection import Connection, about
from quorate.files.paths.places import Status, Visit, copied_mode, descend
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import AnyOperation
from quorate.files.protocol.limits import NAME_BYTES_MAX, STEPS_MAX, UNIT_BYTES
from quorate.files.protocol.operations import FOUND
from quorate.files.protocol.results import Attributes, Space
from quorate.host import system

DOTS: Final = (b".", b"..")
_LINKS_MAX: Final = 40
"""Maximum number of symbolic links followed in one path, as in Linux."""
_ENTRIES_A_CALL: Final = 512
"""Entries per listing call. Even with the longest names, replicas answer it without ordering."""
_FIRST_BYTES: Final = 32 << 10
"""Size of the files that are read whole when they are opened."""
_LATEST: Final = 2**63 - 1


class Volume:
    """Resolves paths in a volume, without caching. Paths and absolute links start at the volume's root."""

    def __init__(self, connection: Connection, name: bytes) -> None:
        self.connection: Final = connection
        try:
            self.root: Final = connection.run(op.GetRoot(name)).inode
        except OSError:
            others = b", ".join(connection.run(op.ListVolumes()).names).decode() or "none"
            raise ConfigurationError(f"this client has no volume {os.fsdecode(name)!r}; it can use: {others}") from None

    def space(self, uid: int | None = None) -> Space:
        """Return the usage and limits of the volume, or of the user *uid*."""
        return self.connection.run(op.GetSpace(self.root, uid))

    def locate(self, path: bytes, *, follow: bool = True) -> Remote:
        """Resolve *path*. Only its last component may be missing, and *follow* applies to a link there."""
        directory, left, links = self.root, _names_of(path), 0
        needs_directory = path.endswith(b"/")
        with about(path):
            while True:
                place, left = self._advance(path, directory, left or [b"."])
                if place.is_link and (left or follow):
                    if (links := links + 1) > _LINKS_MAX:
                        raise refusal(errno.ELOOP)
                    target = place.link_target()
                    directory = self.root if target.startswith(b"/") else place.directory
                    needs_directory |= not left and target.endswith(b"/")
                    left = _names_of(target) + left
                elif left:
                    directory = place.existing.inode
                elif needs_directory and place.file is not None and not place.is_directory:
                    raise refusal(errno.ENOTDIR)
                else:
                    return place

    def open(self, path: bytes) -> streams.Source:
        """Open a regular file for reading. Unless its path has a link, one call finds it and reads its start."""
        names = _names_of(path)
        with about(path):
            if 0 < len(names) <= STEPS_MAX:
                try:
                    first = self.connection.run(op.Read(FOUND, 0, _FIRST_BYTES), _lookups(self.root, names))
                except OSError as error:
                    if error.errno not in (errno.ENOTDIR, errno.EINVAL):  # these may come from a link
                        raise
                else:
                    return streams.Source(self.connection, path, first.file, first.data)
        file = (place := self.locate(path)).regular
        place.need_rights(os.R_OK)
        return streams.Source(self.connection, path, file, b"")

    def locate_again(self, place: Remote) -> Remote:
        """Resolve an entry's path again, without following a final link. Raises ESTALE if it is another file now."""
        present = self.locate(place.path, follow=False)
        if present.existing.inode != place.existing.inode:
            raise refusal(errno.ESTALE, place.path, "Another file has taken its place")
        return present

    def locate_new(self, path: bytes, *, follow: bool = True) -> Remote:
        """Like `locate`, but create missing parent directories, for a file that is about to be written."""
        with suppress(FileNotFoundError):
            return self.locate(path, follow=follow)
        self.make_directories(b"/".join(_names_of(path)[:-1]))
        return self.locate(path, follow=follow)

    def make_directories(self, path: bytes) -> Remote:
        """`mkdir -p`, tolerating concurrent creation."""
        names, missing = _names_of(path), []
        while (place := self._locate_if_parent(names)) is None:
            missing.append(names.pop())
        while not (place := self._made(place)).is_directory or missing:
            if not missing:
                raise refusal(errno.EEXIST, path)
            place = place.child(missing.pop())
        return place

    def _locate_if_parent(self, names: list[bytes]) -> Remote | None:
        with suppress(FileNotFoundError):
            return self.locate(b"/" + b"/".join(names), follow=False)
        return None

    def _made(self, place: Remote) -> Remote:
        """Create a directory at *place* if nothing is there, and return what the path resolves to."""
        if place.file is None:
            with suppress(FileExistsError):
                return place.make_new_directory(0o777 & ~system.umask())
        return place if place.is_directory else self.locate(place.path)

    def _advance(self, path: bytes, directory: int, names: list[bytes]) -> tuple[Remote, list[bytes]]:
        """Resolve a prefix of *names*.

        Return its last entry and the remaining names. Most paths take one call, or two if the last name is missing.
        """
        count = min(len(names), STEPS_MAX + 1)
        steps = _lookups(directory, names[:count])
        try:
            found = self.connection.run(steps[-1], steps[:-1])
        except FileNotFoundError:
            if count == 1:
                return Remote(self.connection, path, directory, names[0], None), names[1:]
            parent, between = self._advance(path, directory, names[: count - 1])
            if between or not parent.is_directory:  # it is missing too, or has changed meanwhile
                return parent, between + names[count - 1 :]
            missing = Remote(self.connection, path, parent.existing.inode, names[count - 1], None, parent.file)
            return missing, names[count:]
        except NotADirectoryError:  # a path component may be a symlink
            if count == 1:
                raise
            return self._advance(path, directory, names[:1])[0], names[1:]
        return Remote(self.connection, path, found.directory.inode, names[count - 1], found.file), names[count:]


@dataclass(frozen=True)
class Remote:
    """A directory entry in a volume. Satisfies `Place`."""

    connection: Connection
    path: bytes
    directory: int
    name: bytes
    file: Attributes | None
    parent: Attributes | None = None
    """The attributes of `directory`, if they came with the lookup."""

    @property
    def existing(self) -> Attributes:
        """The file's attributes. Raises FileNotFoundError if it does not exist."""
        if self.file is None:
            raise self.error(errno.ENOENT)
        return self.file

    @property
    def regular(self) -> Attributes:
        """The file's attributes. Raises OSError unless it is a regular file."""
        if not S_ISREG(self.existing.mode):
            raise self.error(errno.EISDIR if self.is_directory else errno.EINVAL)
        return self.existing

    @property
    def is_directory(self) -> bool:
        return self.file is not None and S_ISDIR(self.file.mode)

    @property
    def is_link(self) -> bool:
        return self.file is not None and S_ISLNK(self.file.mode)

    def error(self, number: int) -> OSError:
        """Create an OSError with errno *number* for this path."""
        return refusal(number, self.path)

    def need_rights(self, rights: int) -> None:
        """Fail early with PermissionError unless the user has *rights* on the file or, if absent, its directory."""
        if (caller := this_process()).uid == 0:
            return
        with about(self.path):
            file = self.file or self.parent or self.connection.run(op.GetAttributes(self.directory))
        if caller.rights(file.mode, file.uid, file.gid) & rights != rights:
            raise self.error(errno.EACCES)

    def found_again(self) -> Self:
        with about(self.path):
            return replace(self, file=_find(self.connection, self.directory, self.name))

    def child(self, name: bytes) -> Self:
        if self.is_directory and not self.existing.size:  # saves a query for each file of a new tree
            return self._child(name, None)
        with about(posixpath.join(self.path, name)):
            return self._child(name, _find(self.connection, self.existing.inode, name))

    def sibling(self, name: bytes) -> Self:
        """Look up another entry of the same directory. A name that is too long counts as missing."""
        place = replace(self, path=posixpath.join(posixpath.dirname(self.path), name), name=name, file=None)
        return place if len(name) > NAME_BYTES_MAX else place.found_again()

    def children(self) -> Iterator[Self]:
        """Yield the directory's entries in creation order, each once. Entries added during the listing are omitted."""
        cookie, last, is_complete = 0, None, False
        while not is_complete:
            with about(self.path):
                part = op.ReadDirectory(self.existing.inode, cookie, _ENTRIES_A_CALL, with_attributes=True, until=last)
                listing = self.connection.run(part)
            for entry in listing.entries:
                cookie = entry.cookie
                if entry.name not in DOTS:
                    if entry.file is None:
                        raise self.error(errno.EACCES)
                    yield self._child(entry.name, entry.file)
            last, is_complete = listing.last_cookie, listing.is_complete

    def blocks(self, start: int = 0, end: int | None = None) -> Iterator[bytes]:
        """Yield the contents of a range. Raises ESTALE if the file was removed or replaced since the lookup."""
        file = self.regular
        with about(self.path):
            yield from streams.read(self.connection, file.inode, start, file.size if end is None else end)

    def link_target(self) -> bytes:
        with about(self.path):
            return self.connection.run(op.ReadLink(self.existing.inode)).data

    def xattr_names(self) -> list[bytes]:
        """The names of the extended attributes that the user may see."""
        with about(self.path):
            return self.connection.run(op.ListXattrs(self.existing.inode)).names if self.existing.used else []

    def has_xattrs(self) -> bool:
        file = self.existing  # they count as used space, so most files need no query
        return file.used != file.size + -file.size % UNIT_BYTES and bool(self.xattr_names())

    def make_new_directory(self, mode: int) -> Self:
        """Create a directory at this path, and return the updated entry. Raises FileExistsError if the name is
        taken.
        """
        with about(self.path):
            return replace(self, file=self.connection.run(op.MakeDirectory(self.directory, self.name, mode)).file)

    def make_directory(self) -> Self:
        if self.file is None:
            return self.make_new_directory(S_IRWXU)
        if self.file.mode & S_IRWXU != S_IRWXU:
            self.change(op.SetAttributes(FOUND, mode=S_IMODE(self.file.mode) | S_IRWXU))
        return self

    def make_file(self, blocks: Iterable[bytes], like: Status) -> None:
        draft = self._draft(_stamp(like, copied_mode(like)), op.RenameFlag.REPLACE)
        with draft.or_discard():
            for block in blocks:
                with about(self.path):
                    draft.write(block)
        with about(self.path):
            draft.commit()

    def make_link(self, target: bytes, like: Status) -> None:
        name = streams.draft_name()
        with about(self.path):
            steps = (op.MakeSymlink(self.directory, name, target), _stamp(like, None))
            self.connection.run(op.Rename(self.directory, name, self.directory, self.name), steps)

    def steps_to_make(self, data: bytes, like: Status) -> Steps:
        """Return steps that do what `make_file` or `make_link` does. They fail if the name was taken or freed since."""
        steps: list[AnyOperation] = [] if self.file is None else [self.removal]
        if S_ISLNK(like.mode):
            return [*steps, op.MakeSymlink(self.directory, self.name, data), _stamp(like, None)]
        steps.append(op.Create(self.directory, self.name, 0o600, is_exclusive=True))
        return [*steps, op.Write(FOUND, 0, data), _stamp(like, copied_mode(like))]

    def make_new_link(self, target: bytes) -> None:
        """Create a symbolic link to *target* at this path. Raises FileExistsError if the name is taken."""
        with about(self.path):
            self.connection.run(op.MakeSymlink(self.directory, self.name, target))

    def stamp(self, like: Status) -> None:
        self.change(_stamp(like, copied_mode(like)))

    def change(self, attributes: op.SetAttributes) -> None:
        """Apply *attributes* to this file. Its inode field must be `FOUND`."""
        with about(self.path):
            self.connection.run(attributes, [op.Lookup(self.directory, self.name)])

    def overwrite(self, *, is_exclusive: bool) -> streams.Draft:
        """Start writing a replacement file.

        As with `open`, an existing file must be writable. Its mode is preserved, and its owner where possible.
        """
        if self.file is not None and is_exclusive:
            raise self.error(errno.EEXIST)
        wanted = (
            op.SetAttributes(FOUND, 0o666 & ~system.umask())
            if self.file is None
            else _inherited_attributes(self.regular)
        )
        self.need_rights(os.W_OK)
        return self._draft(wanted, op.RenameFlag.NO_REPLACE if is_exclusive else op.RenameFlag.REPLACE)

    def append(self) -> streams.Appender:
        """Open the file for appending, creating it if needed."""
        if self.file is None:
            with about(self.path):
                made = self.connection.run(op.Create(self.directory, self.name, 0o666 & ~system.umask()))
            if made.directory.before != made.directory.after:  # else created concurrently
                return streams.Appender(self.connection, made.file.inode)
            return replace(self, file=made.file).append()
        self.need_rights(os.W_OK)
        return streams.Appender(self.connection, self.regular.inode)

    def move(self, to: Remote) -> None:
        """Rename this entry to *to*, replacing any file there."""
        with about(self.path):
            self.connection.run(op.Rename(self.directory, self.name, to.directory, to.name))

    def remove(self) -> None:
        """Remove a file, a link or an empty directory."""
        with about(self.path):
            self.connection.run(self.removal)

    def need_removable(self) -> None:
        """Raise OSError for a missing file, the root, or a path ending in `.` or `..`, as `rm` does."""
        if self.file is None:
            raise self.error(errno.ENOENT)
        if self.name in DOTS:
            raise refusal(errno.EINVAL, self.path, "The root, `.` and `..` cannot be removed")

    def remove_tree(self, removed: Callable[[int], None] = lambda count: None) -> None:
        """Remove this entry recursively, stopping at the first error. *removed* is called with each batch's count."""
        self.need_removable()
        doomed: list[Remote] = []

        def visit(place: Remote) -> Visit:
            if place.is_directory and place.existing.size:
                yield from map(visit, place.children())
            doomed.append(place)
            if len(doomed) > STEPS_MAX or place is self:
                self._remove_all(doomed, removed)
                doomed.clear()

        descend(visit(self))

    def _remove_all(self, places: list[Remote], removed: Callable[[int], None]) -> None:
        """Remove *places* in one call. If that fails, remove them singly, so that the error names the right path."""
        *steps, last = (place.removal for place in places)
        try:
            self.connection.run(last, steps)
        except OSError:
            for place in places:
                place.remove()
                removed(1)
        else:
            removed(len(places))

    @property
    def removal(self) -> op.RemoveDirectory | op.Unlink:
        """The operation that removes this entry."""
        return (op.RemoveDirectory if self.is_directory else op.Unlink)(self.directory, self.name)

    def _child(self, name: bytes, file: Attributes | None) -> Self:
        path = posixpath.join(self.path, name)
        return replace(self, path=path, directory=self.existing.inode, name=name, file=file, parent=self.file)

    def _draft(self, wanted: op.SetAttributes, flag: op.RenameFlag) -> streams.Draft:
        return streams.Draft(self.connection, self.directory, self.name, wanted, flag)


def _names_of(path: bytes) -> list[bytes]:
    return [name for name in path.split(b"/") if name]


def _lookups(directory: int, names: list[bytes]) -> list[op.Lookup]:
    return [op.Lookup(FOUND if index else directory, name) for index, name in enumerate(names)]


def _find(connection: Connection, directory: int, name: bytes) -> Attributes | None:
    try:
        return connection.run(op.Lookup(directory, name)).file
    except FileNotFoundError:
        return None


def _stamp(like: Status, mode: int | None) -> op.SetAttributes:
    atime, mtime = (max(-_LATEST - 1, min(time, _LATEST)) for time in (like.atime, like.mtime))
    return op.SetAttributes(FOUND, mode, atime=atime, mtime=mtime)


def _inherited_attributes(old: Attributes) -> op.SetAttributes:
    """Return the attributes that a replacement inherits from *old*: its mode, and its owner and group if allowed."""
    caller = this_process()
    uid = old.uid if caller.uid == 0 else None
    gid = old.gid if caller.uid == 0 or old.gid in (caller.gid, *caller.groups) else None
    return op.SetAttributes(FOUND, copied_mode(old), uid, gid)
