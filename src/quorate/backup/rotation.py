"""Backup rotation: keeps a cluster's most recent backups in a folder."""

from __future__ import annotations

import fcntl
import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from pathlib import Path

from quorate.errors import ConfigurationError
from quorate.host.folder_sync import sync_folder


@contextmanager
def rotating(folder: Path, cluster_id: str, keep: int) -> Iterator[tuple[Path, list[Path]]]:
    """Yield the path for the next backup, and the old backups that are removed if the block succeeds.

    Backups are ordered by a serial number, so that a wrong clock cannot have the newest ones removed."""
    cluster = cluster_id[:8]
    name = rf"{cluster}-(\d+)-\d{{8}}T\d{{6}}Z\.backup"
    with ExitStack() as stack:
        with _explained(folder):
            if not folder.exists():
                folder.mkdir(mode=0o700)
                sync_folder(folder.absolute().parent)
            lock = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            stack.callback(os.close, lock)
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            backups = []
            for path in folder.iterdir():
                if match := re.fullmatch(name, path.name):
                    backups.append((int(match[1]), path))
                elif re.fullmatch(rf"\.{name}-[0-9a-f]+", path.name):  # from `put_in_place` in a run that was killed
                    path.unlink()
        backups.sort(reverse=True)
        serial = backups[0][0] + 1 if backups else 1
        expired = [path for _, path in backups[keep - 1 :]]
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
