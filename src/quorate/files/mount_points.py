"""Checks mount points for FUSE and NFS."""

from __future__ import annotations

import os
from pathlib import Path

from quorate.errors import ConfigurationError


def need_empty(folder: Path) -> None:
    """Make the folder if it is missing. Raises ConfigurationError unless it is empty."""
    try:
        if not folder.exists():
            folder.mkdir()
        if os.listdir(folder):
            raise ConfigurationError(f"{folder} is not empty, and a mount would hide its files: name another folder")
    except OSError as error:
        raise ConfigurationError(f"{folder} cannot be used as a folder to mount on: {error.strerror}") from None
