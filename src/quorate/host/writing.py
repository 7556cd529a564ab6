"""Atomic file creation."""

from __future__ import annotations

import errno
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final

from quorate.errors import ConfigurationError
from quorate.host import system
from quorate.host.folder_sync import sync_folder

_WITHOUT_LINKS: Final = frozenset({errno.EPERM, errno.EOPNOTSUPP, errno.ENOTSUP, errno.ENOSYS})
"""Errors from file systems without hard links, such as FAT, exFAT and many network mounts."""


def refuse_existing(path: Path, may_replace: bool) -> None:
    """Raise ConfigurationError if *path* is a directory, or exists and may not be replaced."""
    if path.is_dir():
        raise ConfigurationError(f"{path} is a folder; name a file")
    if not may_replace and (path.exists() or path.is_symlink()):
        raise ConfigurationError(f"{path} exists; choose another name, or --replace it")


@contextmanager
def put_in_place(path: Path, may_replace: bool) -> Iterator[BinaryIO]:
    """Yield a temporary file with mode 0600. On success, fsync it and rename it to *path*. On failure, delete it."""
    refuse_existing(path, may_replace)
    temporary = path.with_name(f".{path.name}-{secrets.token_hex(4)}")
    try:
        with open(os.open(temporary, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600), "w+b") as file:
            yield file
            file.flush()
            system.sync_file(file.fileno())
        if may_replace:
            temporary.replace(path)
        else:
            _give_new_name(temporary, path)
        sync_folder(path.absolute().parent)
    except OSError as error:
        remedy = "make room, or choose a place that you may write to"
        raise ConfigurationError(f"{path} cannot be written: {error.strerror or error}; {remedy}") from error
    finally:
        temporary.unlink(missing_ok=True)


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
