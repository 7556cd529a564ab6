"""Files and folders that are written as a whole, and that only their owner can read at any moment; and text files as
people save them."""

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
from quorate.host import system
from quorate.host.folder_sync import sync_folder

LOST_AND_FOUND: Final = "lost+found"
"""A new ext4 disk has this folder. A disk with nothing else on it counts as empty."""
_UTF_16_MARKS: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def write_new(path: Path, text: str, mode: int) -> None:
    """Make a file. It is on disk when this returns."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    with open(descriptor, "w", encoding="utf-8") as file:
        os.fchmod(descriptor, mode)
        file.write(text)
        file.flush()
        system.sync_file(descriptor)


def replace_file(path: Path, text: str, mode: int) -> None:
    """Replace a file, or make it. At every moment one of the two is there as a whole. The new one is on disk when this
    returns."""
    replacement = path.with_name(f"{path.name}.new")
    replacement.unlink(missing_ok=True)
    write_new(replacement, text, mode)
    with suppress(FileNotFoundError, PermissionError):  # root must not lock the owner out
        old = path.lstat()
        os.lchown(replacement, old.st_uid, old.st_gid)
    replacement.replace(path)
    sync_folder(path.parent)


def read_text(path: Path, remedy: str) -> str:
    """The text of a file, without the byte-order mark that some editors write. Raises OSError; and
    ConfigurationError with the *remedy* if it is no text."""
    content = path.read_bytes()
    start = content[:2]
    if start in _UTF_16_MARKS or start.count(0) == 1:  # in UTF-16 each Latin letter has one zero byte
        raise ConfigurationError(f"{path} was saved as UTF-16; save it as UTF-8")
    try:
        text = content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise ConfigurationError(f"{path}, line {line}, is not UTF-8; save the file as UTF-8, or {remedy}") from None
    return io.StringIO(text, newline=None).read()  # a line may end as on Windows or on old Macs


def is_empty(folder: Path) -> bool:
    """Whether a folder has nothing in it but what a new disk has."""
    return all(path.name == LOST_AND_FOUND for path in folder.iterdir())


def is_free(path: Path) -> bool:
    """Whether `new_folder` can make *path*: nothing has that name, or an empty folder has it."""
    return not path.is_symlink() and (not path.exists() or (path.is_dir() and is_empty(path)))


@contextmanager
def new_folder(path: Path, last: str) -> Iterator[Path]:
    """A temporary folder to fill. At the end of the block its contents are in *path*. If the block fails, nothing is
    left.

    An empty folder that is there already is filled, and not replaced. It may be a mounted disk, which cannot be
    renamed, or the only place where this user may write. Then the contents come piece by piece, and *last* comes
    last: programs look for it, and find no cluster before."""
    exists = path.is_dir()
    place = path if exists else path.absolute().parent
    place.mkdir(parents=True, exist_ok=True)
    temporary = Path(tempfile.mkdtemp(prefix=f".{path.name}-", dir=place))
    try:
        yield temporary
        if exists:
            _move_content(temporary, path, last)
        else:
            temporary.rename(path)  # fails if a filled folder stands there by now
    except BaseException:
        shutil.rmtree(temporary, ignore_errors=True)
        raise


def _move_content(temporary: Path, path: Path, last: str) -> None:
    """Move the contents of *temporary*, which is in *path*, one level up. If that fails, *path* is as before."""
    if any(other.name not in (temporary.name, LOST_AND_FOUND) for other in path.iterdir()):
        raise OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY))
    with suppress(OSError):  # the folder may be somebody else's; the members' folders in it are closed themselves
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
