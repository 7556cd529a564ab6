"""fsync a directory."""

from __future__ import annotations

import os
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
