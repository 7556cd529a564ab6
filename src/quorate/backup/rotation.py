"""Backup rotation: keeps a cluster's most recent backups in a folder."""

from __future__ import annotations

import fcntl
import os
import re
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from typing import Final

from quorate.errors import ConfigurationError
from quorate.host.folder_sync import sync_folder
from quorate.host.writing import is_stream

FULL: Final = ".backup"
INCREMENT: Final = ".increment"
EXTRA: Final = ".extra"
"""Marks a full backup after a gap. These are counted separately, or a gap at every run would displace all old ones."""
INTERIM: Final = ".interim"
"""Marks a full backup that only shortens a chain. It is not counted, and stays as long as the backup before it."""
_NAME: Final = r"-\d+-\d{8}T\d{6}Z\.((extra\.|interim\.)?backup|increment)"
_LOCK: Final = ".backup.lock"
"""The folder itself is not locked: it may be the client's, which locks it to save a new configuration."""
_DAY_SECONDS: Final = 86_400


def files_in(folder: Path, cluster_id: str = "") -> list[Path]:
    """Return the files of one cluster or of all, oldest first. A full backup shares its serial number with the
    increment that leads up to it."""
    name = (cluster_id[:8] or "[0-9a-f]{8}") + _NAME
    try:
        paths = [path for path in folder.iterdir() if re.fullmatch(name, path.name)]
    except OSError as error:
        raise ConfigurationError(f"{folder} cannot be read: {error.strerror}; name a folder of backups") from error
    return sorted(paths, key=lambda path: (_serial_of(path), path.suffix == FULL, path.name))


def since_last_full(files: list[Path]) -> list[Path]:
    """Return the last full backup among *files* and all after it: what a restore of the newest state needs."""
    return files[max((at for at, path in enumerate(files) if path.suffix == FULL), default=0) :]


def _serial_of(path: Path) -> int:
    return int(path.name.split("-")[1])


def _is_regular(path: Path) -> bool:
    return path.suffixes == [FULL]


def is_older(path: Path, new: Path, seconds: float) -> bool:
    """Whether two files were made at least *seconds* apart, by their names. The clock may have been set back."""
    try:
        made, now = (datetime.fromisoformat(one.name.split("-")[2].partition(".")[0]) for one in (path, new))
    except ValueError:
        return True
    return abs((now - made).total_seconds()) >= seconds


def unscheduled(path: Path, period: float | None, mark: str) -> Path:
    """Return *path*, with *mark* if the last regular backup is under *period* seconds old (default: a day)."""
    regular = [one for one in files_in(path.parent, path.name) if _is_regular(one)]
    is_due = not regular or is_older(regular[-1], path, period or _DAY_SECONDS)
    return path if is_due else path.with_suffix(mark + FULL)


def remove_expired(files: list[Path], usable: Collection[Path], keep: int) -> list[Path]:
    """Remove old *files* after a full backup, and return them. The last *keep* regular backups that are *usable* stay,
    and up to *keep* extra ones among them: the new one, and those with the most increments."""
    if INTERIM in files[-1].suffixes:
        return []
    regular = [at for at, path in enumerate(files) if _is_regular(path) and path in usable]
    first = regular[-keep] if keep <= len(regular) else 0
    counted = (at for at, path in enumerate(files) if path.suffix == FULL and INTERIM not in path.suffixes)
    bases = [at for at in counted if at >= first and files[at] in usable]
    extras = [files[start:end] for start, end in pairwise(bases) if start not in regular]
    room = keep if _is_regular(files[-1]) else keep - 1
    surplus = sorted(extras, key=len)[::-1][room:]
    expired = set(files[:first]).union(*surplus)
    removed = [path for path in reversed(files) if path in expired]  # so that an interruption leaves no hole
    with _explained(files[-1].parent):
        for path in removed:
            path.unlink(missing_ok=True)
    return removed


@contextmanager
def rotating(folder: Path, cluster_id: str) -> Iterator[Path]:
    """Lock a folder, and yield the path for its next backup.

    Backups are ordered by a serial number, so that a wrong clock cannot have the newest ones removed."""
    cluster = cluster_id[:8]
    with ExitStack() as stack:
        with _explained(folder):
            if is_stream(folder):
                raise ConfigurationError(f"{folder} cannot hold backups; name a folder")
            if not folder.exists():
                folder.mkdir(mode=0o700)
                sync_folder(folder.absolute().parent)
            lock = stack.enter_context((folder / _LOCK).open("ab"))
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if not os.fstat(lock.fileno()).st_nlink:  # its holder has removed it since it was opened
                raise BlockingIOError
            stack.callback((folder / _LOCK).unlink, missing_ok=True)
            for path in folder.iterdir():
                if re.fullmatch(rf"\.{cluster}{_NAME}-[0-9a-f]+", path.name):  # `put_in_place` in a run that was killed
                    path.unlink()
        files = files_in(folder, cluster)
        serial = _serial_of(files[-1]) + 1 if files else 1
        yield folder / f"{cluster}-{serial:06}-{datetime.now(UTC):%Y%m%dT%H%M%SZ}.backup"


@contextmanager
def _explained(folder: Path) -> Iterator[None]:
    try:
        yield
    except BlockingIOError:
        raise ConfigurationError(f"another backup is being written to {folder}; wait until it has ended") from None
    except OSError as error:
        remedy = "with --keep, name a folder that you may write to"
        raise ConfigurationError(f"{error.filename or folder}: {error.strerror}; {remedy}") from error
