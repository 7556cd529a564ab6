"""Local file system access for copies to and from a volume.

Every name is used relative to an open directory, and no symbolic link is followed. So nothing outside the first
directory is touched, whatever links a tree has or gets meanwhile, and a path may be longer than the kernel takes.
"""

from __future__ import annotations

import errno
import os
import weakref
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from stat import S_IMODE, S_IRWXU, S_ISFIFO
from typing import Final, NamedTuple, Self

from quorate.files.client import refusal
from quorate.files.paths.connection import about
from quorate.files.paths.places import Status, copied_mode
from quorate.files.paths.streams import draft_name, is_hole
from quorate.host import system

_BLOCK_BYTES: Final = 1 << 20
_LINKS_MAX: Final = 40
_LABEL: Final = "security.selinux"
"""An extended attribute that the system gives to every file, and that no copy should take along."""
_TO_SEARCH: Final = getattr(os, "O_PATH", os.O_RDONLY)


class Stat(NamedTuple):
    """A local file's metadata. Satisfies `Status`."""

    mode: int
    size: int
    atime: int
    mtime: int
    uid: int = 0
    gid: int = 0
    links: int = 1


class _Directory:
    """A directory descriptor, closed only when unreferenced.

    A thread that outlives a failed copy must not find the descriptor reused.
    """

    def __init__(self, name: bytes, flags: int, parent: _Directory | None = None) -> None:
        self.number: Final[int] = os.open(name, flags | os.O_DIRECTORY, dir_fd=parent.number if parent else None)
        weakref.finalize(self, os.close, self.number)


_named: Final[weakref.WeakValueDictionary[tuple[int, int], _Directory]] = weakref.WeakValueDictionary()


class Local:
    """A directory entry on the local file system. Satisfies `Place`."""

    def __init__(self, path: bytes, parent: _Directory, name: bytes) -> None:
        self.path: Final = path
        self.name: Final = name
        self._parent = parent
        self._at = parent.number
        self.file: Status | None = None
        with about(path), suppress(FileNotFoundError):
            found = os.lstat(name, dir_fd=self._at)
            times = found.st_atime_ns, found.st_mtime_ns
            self.file = Stat(found.st_mode, found.st_size, *times, found.st_uid, found.st_gid, found.st_nlink)

    @classmethod
    def locate(cls, path: bytes) -> Self:
        """Resolve a path given by the user. This is the only method that follows symbolic links."""
        with about(path):
            try:
                found = os.stat(path)  # the kernel judges the path: `realpath` lets `file/` and `missing/..` pass
            except FileNotFoundError:
                parent, name = _free_name(path)
            else:
                if S_ISFIFO(found.st_mode) and not os.path.exists(os.path.realpath(path)):  # e.g. /dev/stdin
                    raise refusal(errno.EINVAL, path, "Pipes are not copied: use a file, or a mount")
                parent, name = os.path.split(os.path.realpath(path))
            return cls(path, _opened(parent or b"."), name or b".")

    def found_again(self) -> Self:
        return type(self)(self.path, self._parent, self.name)

    def child(self, name: bytes) -> Self:
        path = os.path.join(self.path, name)
        if name in (b"", b".", b"..") or b"/" in name or b"\0" in name:
            raise refusal(errno.EINVAL, path, "Not the name of a file")
        return type(self)(path, self._inside, name)

    def children(self) -> Iterator[Self]:
        with about(self.path):
            names = os.listdir(self._inside.number)
        return map(self.child, sorted(map(os.fsencode, names)))

    def blocks(self) -> Iterator[bytes]:
        flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK  # it may have become a FIFO
        with about(self.path), open(os.open(self.name, flags, dir_fd=self._at), "rb", buffering=0) as file:
            while block := file.read(_BLOCK_BYTES):
                yield block

    def link_target(self) -> bytes:
        with about(self.path):
            return os.readlink(self.name, dir_fd=self._at)

    def has_xattrs(self) -> bool:
        return any(name != _LABEL for name in system.xattr_names(self._at, self.name))

    def make_directory(self) -> Self:
        with about(self.path):
            if self.file is None:
                os.mkdir(self.name, S_IRWXU, dir_fd=self._at)
            elif self.file.mode & S_IRWXU != S_IRWXU:
                os.fchmod(self._inside.number, S_IMODE(self.file.mode) | S_IRWXU)
        return self

    def make_file(self, blocks: Iterable[bytes], like: Status) -> None:
        with self._draft() as name:
            with about(self.path):
                number = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=self._at)
            try:
                size = 0
                for block in blocks:
                    if not is_hole(block):
                        self._write(number, block, size)
                    size += len(block)
                with about(self.path):
                    os.ftruncate(number, size)
                    _stamp(number, like)
                    if self.file is not None:  # or a power loss could leave neither the old contents nor the new
                        system.sync_file(number)
            finally:
                with about(self.path):
                    os.close(number)

    def make_link(self, target: bytes, like: Status) -> None:
        with self._draft() as name, about(self.path):
            os.symlink(target, name, dir_fd=self._at)
            os.utime(name, ns=(like.atime, like.mtime), dir_fd=self._at, follow_symlinks=False)

    def stamp(self, like: Status) -> None:
        with about(self.path):
            _stamp(self._inside.number, like)

    @cached_property
    def _inside(self) -> _Directory:
        with about(self.path):
            return _Directory(self.name, os.O_RDONLY | os.O_NOFOLLOW, self._parent)

    def _write(self, number: int, block: bytes, offset: int) -> None:
        done = 0
        with about(self.path):
            while done < len(block):
                done += os.pwrite(number, block[done:], offset + done)

    @contextmanager
    def _draft(self) -> Iterator[bytes]:
        """Yield a temporary name, which is renamed to this entry on success and removed on failure."""
        name = draft_name()
        try:
            yield name
            with about(self.path):
                os.rename(name, self.name, src_dir_fd=self._at, dst_dir_fd=self._at)
        except BaseException:
            with suppress(OSError):
                os.unlink(name, dir_fd=self._at)
            raise


def names_descriptor(path: bytes) -> bool:
    """Whether a path refers to an open descriptor, like /dev/stdout. Its holder would not see a replacement file."""
    for _ in range(_LINKS_MAX):
        if not os.path.islink(path):
            break
        parent = os.path.realpath(os.path.dirname(path))
        if parent.startswith(b"/proc/") and parent.endswith(b"/fd"):
            return True
        path = os.path.join(parent, os.readlink(path))
    return False


def _free_name(path: bytes) -> tuple[bytes, bytes]:
    """Split a nonexistent path into directory and name, following dangling links. The directory may not exist."""
    path = path.rstrip(b"/")
    for _ in range(_LINKS_MAX):
        if not os.path.islink(path):
            break
        path = os.path.join(os.path.dirname(path), os.readlink(path))
    return os.path.split(path)


def _opened(path: bytes) -> _Directory:
    """Return a shared descriptor for a directory, since a glob may match more files than the open-file limit."""
    found = os.stat(path)
    if (directory := _named.get((found.st_dev, found.st_ino))) is None:
        directory = _named[found.st_dev, found.st_ino] = _Directory(path, _TO_SEARCH)
    return directory


def _stamp(number: int, like: Status) -> None:
    os.fchmod(number, copied_mode(like))
    os.utime(number, ns=(like.atime, like.mtime))
