"""Writes files: each is there whole and durably, or not at all."""

from __future__ import annotations

import errno
import os
import secrets
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from quorate.errors import ConfigurationError
from quorate.host import system
from quorate.host.folder_sync import sync_folder

_WITHOUT_LINKS: Final = frozenset({errno.EPERM, errno.EOPNOTSUPP, errno.ENOTSUP, errno.ENOSYS})
"""Errors from file systems without hard links, such as FAT, exFAT and many network mounts."""
_LINKS_MAX: Final = 40
_STANDARD_OUTPUT: Final = 1


@contextmanager
def _atomic_file(path: Path, mode: int | None, may_replace: bool) -> Iterator[BinaryIO]:
    """Yield a temporary file. On success, fsync it and rename it to *path*, or to where that link leads."""
    path, old = _follow_links(path), None
    with suppress(FileNotFoundError):
        old = path.lstat()
    if old is not None and not stat.S_ISREG(old.st_mode):
        raise OSError(errno.EINVAL, "It is not a regular file", str(path))
    if mode is None and old is not None:
        mode = old.st_mode & 0o777
    temporary = path.with_name(f".{path.name}-{secrets.token_hex(4)}")  # others may write the same file
    descriptor = os.open(temporary, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o666 if mode is None else mode)
    try:
        with open(descriptor, "w+b") as file:
            with suppress(OSError):  # FAT has neither modes nor owners
                if mode is not None:
                    os.fchmod(descriptor, mode)
                if os.geteuid() == 0:  # root must not lock the owner out
                    owner = old or path.parent.stat()
                    os.fchown(descriptor, owner.st_uid, owner.st_gid if old or owner.st_uid else -1)
            yield file
            file.flush()
            system.sync_file(descriptor)
        if may_replace:
            temporary.replace(path)
        else:
            _give_new_name(temporary, path)
    finally:
        temporary.unlink(missing_ok=True)
    sync_folder(path.absolute().parent)


def _follow_links(path: Path) -> Path:
    """Return where *path* leads. Another user's link must not make root write into a folder that is not theirs."""
    for _ in range(_LINKS_MAX):
        if not path.is_symlink():
            return path
        link, path = path, path.parent / path.readlink()
        if os.geteuid() == 0 and link.lstat().st_uid not in (0, path.parent.stat().st_uid):
            raise OSError(errno.EACCES, "It is another user's link to a folder that is not theirs", str(link))
    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(path))


def _give_new_name(temporary: Path, path: Path) -> None:
    """Rename *temporary* to *path*, and fail if something has that name by now. A plain rename would replace it."""
    try:
        os.link(temporary, path)
        temporary.unlink()
    except OSError as error:
        if error.errno not in _WITHOUT_LINKS:
            raise
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))  # the name is ours now
        try:
            temporary.replace(path)
        except OSError:
            path.unlink()
            raise


def replace_file(path: Path, content: str | bytes, mode: int | None, *, may_replace: bool = True) -> None:
    """Create or replace a file. With the *mode* None, a new file follows the umask. Raises OSError."""
    with _atomic_file(path, mode, may_replace) as file:
        file.write(content.encode() if isinstance(content, str) else content)


def _is_standard_output(path: Path) -> bool:
    try:
        return str(path) == "-" or os.path.samestat(path.stat(), os.fstat(_STANDARD_OUTPUT))
    except OSError:
        return False


def is_stream(path: Path) -> bool:
    """Whether *path* is `-` or another name of standard output, a pipe, or a device such as a terminal."""
    return _is_standard_output(path) or path.is_fifo() or path.is_char_device()


def open_directly(path: Path) -> BinaryIO:
    """Open a stream, or a file that is read while it grows. Raises OSError."""
    return open(os.dup(_STANDARD_OUTPUT) if _is_standard_output(path) else path, "wb")


def refuse_existing(path: Path, may_replace: bool) -> None:
    """Raise ConfigurationError unless *path* is free, or a regular file that may be replaced."""
    if path.is_dir():
        raise ConfigurationError(f"{path} is a folder; name a file")
    if is_stream(path) or (path.exists() and not path.is_file()):
        raise ConfigurationError(f"{path} is not a regular file, so it could not be read back; name a file")
    if not may_replace and os.path.lexists(path):
        raise ConfigurationError(f"{path} exists; choose another name, or --replace it")


@contextmanager
def put_in_place(
    path: Path, may_replace: bool, mode: int | None = 0o600, *, may_stream: bool = False
) -> Iterator[BinaryIO]:
    """Yield the file that a command produces. It can be read back, unless *may_stream* admits a stream as *path*.
    Raises ConfigurationError in place of any OSError, also of the block."""
    if not (streams := may_stream and is_stream(path)):
        refuse_existing(path, may_replace)
    try:
        with open_directly(path) if streams else _atomic_file(path, mode, may_replace) as file:
            yield file
    except OSError as error:
        remedy = "" if streams else "; make room, or choose a place that you may write to"
        raise ConfigurationError(f"{path} cannot be written: {error.strerror or error}{remedy}") from error
