"""fsync a directory."""

from __future__ import annotations

import os
import secrets
from pathlib import Path

from quorate.host import system


def sync_folder(folder: Path) -> None:
    """fsync a directory. Until then a power cut may lose a new file, or bring back a deleted one."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        system.sync_file(descriptor)
    finally:
        os.close(descriptor)


def make_folder(folder: Path, mode: int = 0o777) -> None:
    """Make a folder if it is missing. Its name is on disk when this returns. Raises OSError."""
    if not folder.is_dir():
        folder.mkdir(mode, exist_ok=True)
        sync_folder(folder.parent)


def write_durably(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Replace a file atomically, or make it. It is on disk when this returns. Raises OSError."""
    unfinished = path.with_name(f"{path.name}.{secrets.token_hex(4)}")  # others may write the same file
    try:
        with open(os.open(unfinished, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
            file.write(data)
            file.flush()
            system.sync_file(file.fileno())
        unfinished.replace(path)
    finally:
        unfinished.unlink(missing_ok=True)
    sync_folder(path.parent)
