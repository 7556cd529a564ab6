"""Backup rotation: keeps a cluster's most recent backups in a folder."""

from __future__ import annotations

import fcntl
import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from quorate.errors import ConfigurationError
from quorate.host.folder_sync import sync_folder

FULL: Final = ".backup"
INCREMENT: Final = ".increment"
_NAME: Final = r"-\d+-\d{8}T\d{6}Z\.(backup|increment)"


def files_in(folder: Path, cluster_id: str = "") -> list[Path]:
    """Return the files of one cluster or of all, oldest first. A full backup shares its serial number with the
    increment that leads up to it."""
    name = (cluster_id[:8] or "[0-9a-f]{8}") + _NAME
    try:
        paths = [path for path in folder.iterdir() if re.fullmatch(name, path.name)]
    except OSError as error:
        raise ConfigurationError(f"{folder} cannot be read: {error.strerror}; name a folder of backups") from error
    return sorted(paths, key=lambda path: (_serial_of(path), path.suffix == FULL, path.name))


def _serial_of(path: Path) -> int:
    return int(path.name.split("-")[1])


@contextmanager
def rotating(folder: Path, cluster_id: str, keep: int | None) -> Iterator[tuple[Path, list[Path]]]:
    """Yield the path for the next backup, and the old backups and increments to remove if the block succeeds.

    Backups are ordered by a serial number, so that a wrong clock cannot have the newest ones removed."""
    cluster = cluster_id[:8]
    with ExitStack() as stack:
        with _explained(folder):
            if not folder.exists():
                folder.mkdir(mode=0o700)
                sync_folder(folder.absolute().parent)
            lock = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            stack.callback(os.close, lock)
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            for path in folder.iterdir():
                if re.fullmatch(rf"\.{cluster}{_NAME}-[0-9a-f]+", path.name):  # `put_in_place` in a run that was killed
                    path.unlink()
        files = files_in(folder, cluster)[::-1]
        serial = _serial_of(files[0]) + 1 if files else 1
        ends = [0, *(at + 1 for at, path in enumerate(files) if path.suffix == FULL)]
        expired = files[ends[keep - 1] :] if keep is not None and keep <= len(ends) else []
        yield folder / f"{cluster}-{serial:06}-{datetime.now(UTC):%Y%m%dT%H%M%SZ}.backup", expired
        with _explained(folder):
            for path in expired:
                path.unlink(missing_ok=True)


@contextmanager
def _explained(folder: Path) -> Iterator[None]:
    try:
        yield
    except BlockingIOError:
        raise ConfigurationError(f"another backup is being written to {folder}; wait until it has ended") from None
    except OSError as error:
        remedy = "with --keep, name a folder that you may write to"
        raise ConfigurationError(f"{error.filename or folder}: {error.strerror}; {remedy}") from error
