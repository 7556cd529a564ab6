"""`quorate://` for fsspec, and so for pandas, Dask and others. fsspec finds it by its entry point."""

from __future__ import annotations

import errno
import os
import posixpath
import shutil
import time
from collections.abc import Collection, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from glob import has_magic
from itertools import takewhile
from pathlib import PurePosixPath
from stat import S_IFDIR, S_IFMT, S_IFREG
from typing import Any, Final

from quorate.client.aio import CONNECT_SECONDS
from quorate.client.timeouts import checked
from quorate.errors import ConfigurationError
from quorate.files.client import refusal
from quorate.files.paths.connection import CALL_SECONDS, Connection
from quorate.files.paths.local import Local, Stat, names_descriptor
from quorate.files.paths.remote import Remote, Volume
from quorate.files.paths.streams import is_draft_name
from quorate.files.protocol.operations import DEFAULT_VOLUME, FOUND, NOW, SetAttributes
from quorate.files.protocol.results import Attributes
from quorate.host import system

try:
    from fsspec.callbacks import DEFAULT_CALLBACK
    from fsspec.compression import compr
    from fsspec.core import get_compression
    from fsspec.spec import AbstractBufferedFile, make_instance

    from quorate.files.fsspec_files import Compressed, Reader, Writer
    from quorate.files.fsspec_mapper import Mapper
    from quorate.files.fsspec_names import LiteralNames, LocalNames
except ModuleNotFoundError as error:
    raise ModuleNotFoundError('quorate:// needs fsspec: pip install "quorate[fsspec]"', name=error.name) from error

Path = str | os.PathLike[str]
Info = dict[str, Any]

_TYPES: Final = {S_IFREG: "file", S_IFDIR: "directory"}
_LEADS_NOWHERE: Final = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG})
_TRIES: Final = 8

_volumes: Final[dict[tuple[str, str, float | None], Volume]] = {}
"""Connections shared by fsspec's per-thread instances, because replicas keep few sessions per key."""


class QuorateFileSystem(LiteralNames):
    """An fsspec file system for one *volume* of the file service. *client* is the path of a client's folder.

    It connects with the first call, and waits up to *wait_seconds* for the replicas. *timeout* is the seconds that each
    call to the cluster may take; None waits for ever. Threads may share it, and it may be pickled or forked.

    Example: `pandas.read_csv("quorate://sales/2026.csv", storage_options={"client": "quorate-data/client"})`"""

    protocol = "quorate"
    root_marker = "/"

    def __init__(
        self,
        client: Path | None = None,
        volume: str = DEFAULT_VOLUME.decode(),
        timeout: float | str | None = CALL_SECONDS,
        wait_seconds: float | str = CONNECT_SECONDS,
        **options: Any,
    ) -> None:
        if client is None:
            raise ConfigurationError(
                'quorate:// needs a client\'s folder: pass storage_options={"client": FOLDER}, or set '
                "FSSPEC_QUORATE_CLIENT"
            )
        super().__init__(**options)
        # From the environment, numbers come as text.
        self._key = (os.path.abspath(client), volume, None if timeout is None else checked(float(timeout)))
        self._wait_seconds = checked(float(wait_seconds))

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle with an absolute client path, as another process may have a different working directory."""
        if self.storage_args:
            return make_instance, (type(self), (self._key[0], *self.storage_args[1:]), self.storage_options)
        return make_instance, (type(self), (), {**self.storage_options, "client": self._key[0]})

    def close(self) -> None:
        """Close the connection, which all instances with the same options share. The next call reconnects."""
        if (volume := _volumes.pop(self._key, None)) is not None:
            volume.connection.close()

    @property
    def _volume(self) -> Volume:
        if (volume := _volumes.get(self._key)) is None:  # without a lock, which a fork could leave held
            folder, name, timeout = self._key
            connection = Connection(folder, self._wait_seconds, timeout)
            try:
                volume = _volumes.setdefault(self._key, Volume(connection, _bytes(name)))
            finally:
                if volume is None or volume.connection is not connection:
                    connection.close()
        return volume

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        """Convert a URL to an absolute path. There is no host: `quorate://a/b` and `quorate:///a/b` are `/a/b`."""
        if isinstance(path, list):
            return [cls._strip_protocol(one) for one in path]
        return "/" + "/".join(name for name in super()._strip_protocol(path).split("/") if name not in ("", "."))

    def _path(self, path: Path) -> bytes:
        return _bytes(self._strip_protocol(path))

    def _locate(self, path: Path, *, follow: bool = True) -> Remote:
        return self._volume.locate(self._path(path), follow=follow)

    def _find(self, path: Path, *, follow: bool = True) -> Remote | None:
        """Resolve *path*, or return None if it does not exist.

        Other errors propagate, whereas fsspec's own checks would treat even a timeout as a missing file.
        """
        try:
            place = self._locate(path, follow=follow)
        except OSError as error:
            if error.errno not in _LEADS_NOWHERE:
                raise
            return None
        return None if place.file is None else place

    # Metadata

    def info(self, path: Path, **kwargs: Any) -> Info:
        """Return the metadata of *path*. Raises FileNotFoundError.

        A symbolic link reports its target's type and size, plus `islink` and `destination`.
        """
        place = self._locate(path, follow=False)
        return self._describe_link(place) if place.is_link else _describe(place)

    def ls(self, path: Path, detail: bool = True, **kwargs: Any) -> list[Any]:
        """List a directory in name order: `info` dicts, or only paths if not *detail*. Raises FileNotFoundError.

        Files that are still being written are omitted. A link to a directory has the type `other`, so that a walk
        cannot leave its tree or loop.
        """
        place = self._locate(path)
        if not place.is_directory:
            info = self.info(path)
            return [info if detail else info["name"]]
        children = sorted((one for one in place.children() if not is_draft_name(one.name)), key=lambda one: one.name)
        return [self._describe_child(child) if detail else _text(child.path) for child in children]

    def _describe_child(self, place: Remote) -> Info:
        if not place.is_link:
            return _describe(place)
        info = self._describe_link(place)
        return info if info["type"] == "file" else info | {"type": "other"}

    def _describe_link(self, link: Remote) -> Info:
        target = None
        with suppress(PermissionError):
            target = self._find(_text(link.path))
        return _describe(target or link) | {"islink": True, "destination": _text(link.link_target())}

    def exists(self, path: Path, **kwargs: Any) -> bool:
        return self._find(path) is not None

    def lexists(self, path: Path, **kwargs: Any) -> bool:
        return self._find(path, follow=False) is not None

    def isdir(self, path: Path) -> bool:
        return (place := self._find(path)) is not None and place.is_directory

    def isfile(self, path: Path) -> bool:
        return (place := self._find(path)) is not None and S_IFMT(place.existing.mode) == S_IFREG

    def islink(self, path: Path) -> bool:
        return (place := self._find(path, follow=False)) is not None and place.is_link

    def modified(self, path: Path) -> datetime:
        return datetime.fromtimestamp(self.info(path)["mtime"], UTC)

    def get_mapper(
        self, root: str = "", check: bool = False, create: bool = False, missing_exceptions: Any = None
    ) -> Mapper:
        """Return a key-value mapping of the files under *root*. Its keys are never treated as glob patterns."""
        return Mapper(root, self, check, create, missing_exceptions)

    # Names

    def mkdir(self, path: Path, create_parents: bool = True, **kwargs: Any) -> None:
        locate = self._volume.locate_new if create_parents else self._volume.locate
        locate(self._path(path), follow=False).make_new_directory(0o777 & ~system.umask())

    def makedirs(self, path: Path, exist_ok: bool = False) -> None:
        if exist_ok:
            self._volume.make_directories(self._path(path))
        else:
            self.mkdir(path)

    def rmdir(self, path: Path) -> None:
        place = self._locate(path, follow=False)
        if place.file is not None and not place.is_directory:
            raise place.error(errno.ENOTDIR)
        place.remove()

    def rm_file(self, path: Path) -> None:
        self._locate(path, follow=False).remove()

    def rm(self, path: Path | list[Path], recursive: bool = False, maxdepth: int | None = None) -> None:
        """Remove files, or trees if *recursive*. A symbolic link is removed, never its target."""
        for one in reversed(self.expand_path(path) if path != [] else []):
            place = self._locate(one, follow=False)
            if not recursive or not place.is_directory:
                place.remove()
            elif maxdepth is None:
                place.remove_tree()
            else:
                for inner in reversed(self.find(one, maxdepth, withdirs=True)):
                    self.rm_file(inner)

    def mv(self, path1: Any, path2: Any, recursive: bool = False, maxdepth: int | None = None, **kwargs: Any) -> None:
        """Move *path1* to *path2*, renaming each file or tree atomically.

        fsspec's default would copy, and could then remove more than it copied. Raises FileExistsError if two sources
        would get the same name, and NotImplementedError if *maxdepth* is given.
        """
        if maxdepth is not None:
            raise NotImplementedError("quorate:// moves whole trees, so mv takes no maxdepth")
        moves = self._moves(path1, path2, recursive)
        if len({self._path(target) for _, target in moves}) < len(moves):
            raise refusal(errno.EEXIST, reason="Two sources would get the same name, and one would be lost")
        for source, target in moves:
            place = self._locate(source, follow=False)
            if place.file is None:
                raise place.error(errno.ENOENT)
            place.move(self._volume.locate_new(self._path(target), follow=False))

    def _moves(self, sources: Any, target: Any, recursive: bool) -> list[tuple[Path, Path]]:
        """Expand a move into (source, target) pairs.

        Matches keep their path below the pattern's last literal directory. `tree/` means `tree/*`.
        """
        if isinstance(target, list):
            return list(zip(sources, target, strict=True))
        if isinstance(sources, list):
            return [move for source in sources for move in self._moves(source, f"{target}/", recursive)]
        source = self._strip_protocol(sources)
        if self._is_pattern(source):
            base = "/".join(takewhile(lambda name: not has_magic(name), source.split("/"))) or "/"
            found = self.glob(source, detail=True)
            names = {
                name for name, info in found.items() if name != base and (recursive or info["type"] != "directory")
            }
            if not found:
                raise refusal(errno.ENOENT, _bytes(source))
        elif os.fspath(sources).endswith("/") and self.isdir(source):
            base, names = source, set(self.ls(source, detail=False))
        elif self._path(source) != self._path(target) and (os.fspath(target).endswith("/") or self.isdir(target)):
            return [(source, posixpath.join(target, posixpath.basename(source)))]
        else:
            return [(source, target)]
        tops = sorted(name for name in names if names.isdisjoint(map(str, PurePosixPath(name).parents)))
        return [(name, posixpath.join(target, posixpath.relpath(name, base))) for name in tops]

    def symlink(self, target: str, path: Path) -> None:
        """Make a symbolic link at *path*."""
        self._locate(path, follow=False).make_new_link(_bytes(target))

    def chmod(self, path: Path, mode: int) -> None:
        self._locate(path).change(SetAttributes(FOUND, mode))

    def touch(self, path: Path, truncate: bool = True, **kwargs: Any) -> None:
        if truncate:
            self.pipe_file(path, b"")
        elif (place := self._find(path)) is None:
            self.open(path, "ab").close()
        else:
            place.change(SetAttributes(FOUND, atime=NOW, mtime=NOW))

    # Contents

    def open(
        self,
        path: Path,
        mode: str = "rb",
        block_size: int | None = None,
        cache_options: dict[str, Any] | None = None,
        compression: str | None = None,
        **kwargs: Any,
    ) -> Any:
        """Open a file for reading, writing or appending. Unlike in fsspec, closing a compressed file commits it."""
        if compression is not None:
            compression = get_compression(self._strip_protocol(path), compression)
        if compression is None or mode not in ("wb", "xb", "ab"):
            return super().open(path, mode, block_size, cache_options, compression, **kwargs)
        file = super().open(path, mode, block_size, cache_options, **kwargs)
        return Compressed(compr[compression](file, mode=mode[0]), file)

    def _open(self, path: str, mode: str = "rb", **options: Any) -> AbstractBufferedFile:
        if mode == "rb":
            source = self._volume.open(self._path(path))
            return Reader(self, source, _describe_file(source.path, source.file), options)
        if mode not in ("wb", "xb", "ab"):
            raise NotImplementedError(f"quorate:// has the modes r, w, x and a, not {mode!r}; a mount has all")
        if mode == "ab" and not options.get("autocommit", True):
            raise NotImplementedError("an append cannot be part of a transaction")
        if mode == "xb" and self.islink(path):
            raise refusal(errno.EEXIST, self._path(path))
        place = self._volume.locate_new(self._path(path))
        sink = place.append() if mode == "ab" else place.overwrite(is_exclusive=mode == "xb")
        return Writer(self, place, mode, sink, options)

    def cat_file(self, path: Path, start: int | None = None, end: int | None = None, **kwargs: Any) -> bytes:
        """Return the bytes `[start:end]` of a file. If it is replaced during the read, the new file is read."""
        tries = 0
        while True:
            try:
                source = self._volume.open(self._path(path))
                return source.read(*slice(start, end).indices(source.file.size)[:2])
            except OSError as error:
                if error.errno != errno.ESTALE or (tries := tries + 1) == _TRIES:
                    raise

    def pipe_file(self, path: Path, value: bytes, mode: str = "overwrite", **kwargs: Any) -> None:
        with self.open(path, "xb" if mode == "create" else "wb", **kwargs) as file:
            file.write(value)

    def put(
        self,
        lpath: Any,
        rpath: Any,
        recursive: bool = False,
        callback: Any = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **kwargs: Any,
    ) -> None:
        lpath, rpath = LocalNames().spelled_out(lpath, rpath, recursive, maxdepth, self.isdir)
        super().put(lpath, rpath, recursive, callback, maxdepth, **kwargs)

    def put_file(
        self, lpath: Path, rpath: Path, callback: Any = DEFAULT_CALLBACK, mode: str = "overwrite", **kwargs: Any
    ) -> None:
        if os.path.isdir(lpath):
            self.makedirs(rpath, exist_ok=True)
            return
        with open(lpath, "rb") as source, self.open(rpath, "xb" if mode == "create" else "wb", **kwargs) as target:
            callback.set_size(os.fstat(source.fileno()).st_size)
            while block := source.read(self.blocksize):
                callback.relative_update(target.write(block))

    def get(
        self,
        rpath: Any,
        lpath: Any,
        recursive: bool = False,
        callback: Any = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **kwargs: Any,
    ) -> None:
        lpath = os.path.expanduser(lpath) if isinstance(lpath, str) else lpath
        rpath, lpath = self.spelled_out(rpath, lpath, recursive, maxdepth, os.path.isdir)
        super().get(rpath, lpath, recursive, callback, maxdepth, **kwargs)

    def get_file(self, rpath: Path, lpath: Any = None, callback: Any = DEFAULT_CALLBACK, **kwargs: Any) -> None:
        """Download *rpath* to *lpath*, replacing the local file atomically. fsspec's default would truncate it
        first."""
        if not isinstance(lpath, str | os.PathLike) or not _is_replaceable(os.fsencode(lpath)):
            super().get_file(rpath, lpath, callback, **kwargs)
        elif (source := self._locate(rpath)).is_directory:
            os.makedirs(lpath, exist_ok=True)
        else:
            callback.set_size(source.regular.size)
            os.makedirs(os.path.dirname(lpath) or os.curdir, exist_ok=True)
            target, now = Local.locate(os.fsencode(lpath)), time.time_ns()
            mode = target.file.mode if target.file else 0o666 & ~system.umask()
            target.make_file(_told(source.blocks(), callback), Stat(mode, 0, now, now))

    def copy(
        self,
        path1: Any,
        path2: Any,
        recursive: bool = False,
        maxdepth: int | None = None,
        on_error: str | None = None,
        **kwargs: Any,
    ) -> None:
        """Copy within the volume. As in `get`, a link to a directory is followed if it is named or matched."""
        is_expanded = recursive and not (isinstance(path1, list) and isinstance(path2, list))
        entered = set(self.expand_path(path1, maxdepth=maxdepth)) if is_expanded else set()
        path1, path2 = self.spelled_out(path1, path2, recursive, maxdepth, self.isdir)
        super().copy(path1, path2, recursive, maxdepth, on_error, entered=entered, **kwargs)

    def cp_file(self, path1: Path, path2: Path, entered: Collection[str] = (), **kwargs: Any) -> None:
        """Copy one file. A link to anything but a regular file is copied as a link, unless it is in *entered*."""
        source = self._locate(path1, follow=False)
        if source.is_link:
            if not (self.exists(path1) if path1 in entered else self.isfile(path1)):
                link = self._volume.locate_new(self._path(path2), follow=False)
                link.make_link(source.link_target(), source.existing)
                return
            source = self._locate(path1)
        if source.is_directory:
            self.makedirs(path2, exist_ok=True)
            return
        inode = source.regular.inode
        target = self._volume.locate_new(self._path(path2))
        if target.file is not None and target.file.inode == inode:
            raise shutil.SameFileError(f"{path1!r} and {path2!r} are the same file")
        with Writer(self, target, "wb", target.overwrite(is_exclusive=False), {}) as file:
            for block in source.blocks():
                file.write(block)


def _is_replaceable(path: bytes) -> bool:
    return not os.path.exists(path) or (os.path.isfile(path) and not names_descriptor(path))


def _told(blocks: Iterator[bytes], callback: Any) -> Iterator[bytes]:
    for block in blocks:
        yield block
        callback.relative_update(len(block))


def _describe(place: Remote) -> Info:
    return _describe_file(place.path, place.existing)


def _describe_file(path: bytes, file: Attributes) -> Info:
    return {
        "name": _text(path),
        "size": 0 if S_IFMT(file.mode) == S_IFDIR else file.size,
        "type": _TYPES.get(S_IFMT(file.mode), "other"),
        "islink": False,
        "mode": file.mode,
        "uid": file.uid,
        "gid": file.gid,
        "ino": file.inode,
        "nlink": file.links,
        "mtime": file.mtime / 1e9,
        "ctime_ns": file.ctime,  # increases on every change, so `ukey` and `checksum` change
    }


def _bytes(text: str) -> bytes:
    """Encode a name as UTF-8, so that it is the same in every locale."""
    return text.encode("utf-8", "surrogateescape")


def _text(name: bytes) -> str:
    return name.decode("utf-8", "surrogateescape")
