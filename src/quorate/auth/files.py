"""Atomic creation of folders with private permissions, and the reading of hand-edited text files."""

from __future__ import annotations

import codecs
import errno
import io
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from quorate.errors import ConfigurationError
from quorate.host.folder_sync import sync_folder
from quorate.host.writing import replace_file

LOST_AND_FOUND: Final = "lost+found"
"""Name of the directory at the root of a new ext4 file system. It is ignored when checking that a folder is empty."""
_UTF_16_MARKS: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def write_new(path: Path, text: str, mode: int) -> None:
    """Create a file, which must not exist, and fsync it."""
    replace_file(path, text, mode, may_replace=False)


def read_text(path: Path, remedy: str, encoding: str = "utf-8-sig", errors: str = "strict") -> str:
    """Read a file that people edit: UTF-8, by default without its byte-order mark. Raises OSError, or
    ConfigurationError with *remedy* if it is not text."""
    content = path.read_bytes()
    start = content[:2]
    if start in _UTF_16_MARKS or start.count(0) == 1:  # in UTF-16 each Latin letter has one zero byte
        raise ConfigurationError(f"{path} was saved as UTF-16; save it as UTF-8")
    try:
        text = content.decode(encoding, errors)
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise ConfigurationError(f"{path}, line {line}, is not UTF-8; save the file as UTF-8, or {remedy}") from None
    return io.StringIO(text, newline=None).read()  # a line may end as on Windows or on old Macs


def is_empty(folder: Path) -> bool:
    """Whether a folder is empty, apart from `lost+found`."""
    return all(path.name == LOST_AND_FOUND for path in folder.iterdir())


def is_free(path: Path) -> bool:
    """Whether `new_folder` can create *path*: it does not exist, or is an empty folder."""
    return not path.is_symlink() and (not path.exists() or (path.is_dir() and is_empty(path)))


@contextmanager
def new_folder(path: Path, last: str) -> Iterator[Path]:
    """Yield a temporary folder, and move its contents to *path* when the block succeeds. On failure nothing is left.

    An existing empty folder is filled, not replaced: it may be a mount point, or the only place that this user may
    write to. Entries then move one by one, and the one named *last* moves last, as programs recognise a cluster by it.
    Raises ConfigurationError in place of any OSError, also of the block.
    """
    try:
        exists = path.is_dir()
        place = path if exists else path.absolute().parent
        place.mkdir(parents=True, exist_ok=True)
        temporary = Path(tempfile.mkdtemp(prefix=f".{path.name}-", dir=place))
        try:
            yield temporary
            if exists:
                _move_content(temporary, path, last)
            else:
                temporary.rename(path)  # fails if a non-empty folder has appeared there
        except BaseException:
            shutil.rmtree(temporary, ignore_errors=True)
            raise
        with suppress(PermissionError):  # a folder that may be written but not read cannot be synced
            sync_folder(place)
    except OSError as error:
        why = error.strerror or error
        raise ConfigurationError(f"{path} could not be made: {why}; choose a place that you may write to") from error


def _move_content(temporary: Path, path: Path, last: str) -> None:
    """Move the contents of *temporary*, which is in *path*, one level up. If that fails, *path* is as before."""
    if any(other.name not in (temporary.name, LOST_AND_FOUND) for other in path.iterdir()):
        raise OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY))
    with suppress(OSError):  # another user may own it; the members' folders in it are private anyway
        path.chmod(0o700)
    moved: list[Path] = []
    try:
        for child in sorted(temporary.iterdir(), key=lambda child: child.name == last):
            moved.append(child.rename(path / child.name))
    except BaseException:
        for child in moved:
            child.rename(temporary / child.name)
        raise
    temporary.rmdir()
