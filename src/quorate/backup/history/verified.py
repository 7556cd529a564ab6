"""Remembers which files of a folder `quorate backup` has read in full, so that a run verifies only what has changed.

As in rsync, a file counts as unchanged while its size and modification time are. Decay changes neither, so a run also
compares the checksums of the files that it relies on (`forget_decayed`). No other command trusts this record.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec import DecodeError, msgpack

import quorate
from quorate.backup.file import matches_checksum
from quorate.backup.history.parts import Part
from quorate.backup.verification import OtherCluster
from quorate.config import ClusterConfiguration
from quorate.errors import BackupRefused
from quorate.host.writing import replace_file

_Verdicts = dict[tuple[str, int, int], Part | str]
"""A summary or the damage, by a file's name, size and modification time."""


class VerifiedFiles:
    """The record in *folder*. It starts empty if it is unreadable, or was made with other keys or another release."""

    def __init__(self, folder: Path, configuration: ClusterConfiguration) -> None:
        self._path: Final = folder / f".{configuration.cluster_id[:8]}.verified"
        self._judge: Final = f"{quorate.__version__} {configuration.incarnation} {len(Part._fields)}"
        self._verdicts: _Verdicts = {}
        with suppress(OSError, DecodeError, KeyError):
            record = msgpack.decode(
                self._path.read_bytes(), type=dict[str, _Verdicts], dec_hook=lambda _, name: Path(name)
            )
            self._verdicts = record[self._judge]

    def forget_decayed(self, paths: Iterable[Path]) -> None:
        """Read these files, and drop the verdict on each that was intact and no longer matches its checksum."""
        for path in paths:
            if isinstance(self._verdicts.get(key := _key_of(path)), Part) and not matches_checksum(path):
                del self._verdicts[key]

    def recall(self, path: Path, read: Callable[[], Part]) -> Part:
        """Return or raise what *read* did for this file. Call it if the file is new, changed or unreadable."""
        if (key := _key_of(path)) not in self._verdicts:
            try:
                self._verdicts[key] = read()
            except OtherCluster:
                raise
            except BackupRefused as error:  # or a large damaged file would be read in every run
                self._verdicts[key] = str(error)
        if isinstance(verdict := self._verdicts[key], str):
            raise BackupRefused(verdict)
        return verdict._replace(path=path)

    def revise(self, path: Path, verdict: Part | str) -> None:
        """Record what a check together with other files has found."""
        self._verdicts[_key_of(path)] = verdict

    def save(self) -> None:
        """Write the verdicts on the files that still exist. If that fails, the next run only takes longer."""
        kept = {key: verdict for key, verdict in self._verdicts.items() if key == _key_of(self._path.parent / key[0])}
        with suppress(OSError):
            replace_file(self._path, msgpack.encode({self._judge: kept}, enc_hook=lambda path: path.name), None)


def _key_of(path: Path) -> tuple[str, int, int]:
    try:
        with path.open("rb") as file:
            status = os.fstat(file.fileno())
    except OSError:
        return path.name, -1, -1
    return path.name, status.st_size, status.st_mtime_ns
