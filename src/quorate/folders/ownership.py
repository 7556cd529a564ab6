"""Changes the owner of files that root creates in a member's folder, so that an unprivileged replica can use them."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from glob import glob
from pathlib import Path

from quorate.folders.folder import KEY_FILE, REPLICA_FILE


@contextmanager
def keeping_owner(folder: Path) -> Iterator[None]:
    """When running as root, chown each file that the block creates under *folder* to the owner of its directory.

    A newly created replica folder gets the owner of its parent. Files that root owned before are unchanged.
    """
    if not hasattr(os, "geteuid") or os.geteuid() != 0:
        yield
        return
    folder, existed = Path(os.path.realpath(folder)), os.path.exists(folder)
    storages = [folder / name for name in ("storage", *glob("*/storage", root_dir=folder))]
    linked = [os.path.realpath(path) for path in storages if os.path.islink(path)]
    before = {mark for path, status, _ in _entries_of_root(folder, linked) for mark in (path, status.st_ino)}
    try:
        yield
    finally:
        if not existed and os.path.exists(folder / REPLICA_FILE) and (parent := folder.parent.stat()).st_uid:
            with suppress(OSError):
                os.lchown(folder, parent.st_uid, parent.st_gid)
        for path, status, directory in _entries_of_root(folder, linked):
            if os.fstat(directory).st_uid and before.isdisjoint((path, status.st_ino)):
                with suppress(OSError):
                    _hand_over(path.name, status, directory)


def _hand_over(name: str, status: os.stat_result, directory: int) -> None:
    """Chown the entry *name* to the owner of *directory*. Links are skipped, as they could point at any file."""
    entry, parent = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=directory), os.fstat(directory)
    try:
        if os.path.samestat(status, os.fstat(entry)) and (stat.S_ISDIR(status.st_mode) or status.st_nlink == 1):
            os.fchown(entry, parent.st_uid, parent.st_gid)
    finally:
        os.close(entry)


def _entries_of_root(folder: Path, linked: list[str]) -> Iterator[tuple[Path, os.stat_result, int]]:
    """Yield (path, stat, parent descriptor) for each root-owned entry under *folder* and *linked*, parents first."""
    with suppress(OSError):  # the command itself reports a wrong folder
        for top in (str(folder), *linked):
            for place, folders, files, directory in os.fwalk(top):
                if place == str(folder) and KEY_FILE not in files:
                    folders[:] = [name for name in folders if os.path.exists(folder / name / KEY_FILE)]
                for name in (*folders, *files):
                    with suppress(FileNotFoundError):
                        if (status := os.lstat(name, dir_fd=directory)).st_uid == 0:
                            yield Path(place, name), status, directory
