"""Checks mount points for FUSE and NFS."""

from __future__ import annotations

import logging
import os
from pathlib import Path

from quorate.errors import ConfigurationError


def need_empty(folder: Path, *, only_warns: bool = False) -> None:
    """Create the folder if it is missing. If it is not empty, raise ConfigurationError, or warn with *only_warns*."""
    try:
        if not folder.exists():
            folder.mkdir()
        if (names := os.listdir(folder)) and only_warns:
            logging.getLogger("quorate").warning("mount-hides-files", extra={"fields": {"folder": str(folder)}})
        elif names:
            raise ConfigurationError(f"{folder} is not empty, and a mount would hide its files: name another folder")
    except OSError as error:
        raise ConfigurationError(f"{folder} cannot be used as a folder to mount on: {error.strerror}") from None
