"""Incremental scrubbing of log files that are in use."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.host import system
from quorate.persistence.log_file import Kind, check_header
from quorate.persistence.sectors import SECTOR, group_numbers
from quorate.persistence.segments import Stretch


class Damage(NamedTuple):
    """A description of file corruption."""

    path: Path
    what: str

    def __str__(self) -> str:
        return f"{self.path}: {self.what}"


class Patrol:
    """Scrubs the files of one kind in repeated passes.

    A sector that is being overwritten may look corrupt, so concurrent writes require a *settle* callback that waits for
    them.
    """

    def __init__(self, kind: Kind, settle: Callable[[], object] | None = None) -> None:
        self._kind = kind
        self._settle = settle
        self._present: Path | None = None
        self._offset = 0
        self._blank_at: int | None = None
        """The first sector of the present file that is still empty."""
        self._open: tuple[object, int] | None = None
        """The file that is being written, and its inode."""
        self.rounds = 0
        """Number of completed passes."""

    def find_lost(self, paths: Sequence[Path], writer: object) -> Damage | None:
        """Report the last missing path, if any.

        The final path is open for writing, so it is also reported if its inode changed while *writer* stayed the same.
        """
        for path in reversed(paths):
            try:
                inode = path.stat().st_ino
            except OSError:
                return Damage(path, "is missing")
            if path == paths[-1]:
                before, self._open = self._open, (writer, inode)
                if before is not None and before[0] == writer and before[1] != inode:
                    return Damage(path, "was replaced")
        return None

    def look(self, files: Mapping[Path, int], size: int, stretches: Sequence[Stretch] = ()) -> Damage | None:
        """Check the next *size* bytes of *files*, an ordered map of paths to lengths. Returns any damage found.

        The rest of a damaged file is skipped in this pass. In a segmented file, *stretches* give the ranges in which a
        stale sector means a lost write.
        """
        names = list(files)
        if not names:
            self.rounds += 1
            return None
        if self._present not in files:
            self._begin(names[0])
        path = self._present
        assert path is not None
        try:
            what = self._read(path, min(size, files[path] - self._offset), stretches)
            if what == self._rot() and self._settle is not None:
                self._settle()
                what = self._read(path, self._kind.sector, stretches)
        except FileNotFoundError:
            what = "is missing"
        except OSError as error:
            what = f"cannot be read: {error.strerror}"
        if what is not None or self._offset >= files[path]:
            following = names.index(path) + 1
            self.rounds += following == len(names)
            self._begin(names[following % len(names)])
        return None if what is None else Damage(path, what)

    def _begin(self, path: Path) -> None:
        self._present, self._offset, self._blank_at = path, self._kind.sector, None

    def _read(self, path: Path, size: int, stretches: Sequence[Stretch]) -> str | None:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            system.drop_cache(descriptor)
            header = os.pread(descriptor, self._kind.sector, 0)
            data = os.pread(descriptor, size, self._offset) if size > 0 else b""
        finally:
            os.close(descriptor)
        number, what = check_header(header[:SECTOR], header[SECTOR:])
        if what is None and len(data) < size:
            what = "its end was cut off"
        return what or self._check(number, data, stretches)

    def _check(self, number: int, data: bytes, stretches: Sequence[Stretch]) -> str | None:
        """Verify the sectors in *data*, stopping at the first bad one. Returns its fault, or None."""
        size = self._kind.sector
        blank, first = bytes(size), self._offset // size
        groups = group_numbers(number, data, size)
        stale = {
            place
            for begin, end, oldest in stretches
            for place in range(max(first, begin // size), min(first + len(groups), end // size))
            if (found := groups[place - first]) is not None and found < oldest
        }
        for place, group in enumerate(groups, first):
            if group is None:
                if not data.startswith(blank, (place - first) * size):
                    return self._rot()
                self._blank_at = place if self._blank_at is None else self._blank_at
            elif self._blank_at is not None:
                return f"sector {self._blank_at} is blank"
            elif place in stale:
                return f"sector {place} is stale"
            self._offset += size
        return None

    def _rot(self) -> str:
        return f"sector {self._offset // self._kind.sector} is rotten"
