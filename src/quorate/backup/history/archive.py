"""A folder of backups and increments, and the spans of history that they can restore."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from quorate.backup.file import BackupReader
from quorate.backup.history.increment import IncrementReader
from quorate.backup.rotation import FULL, files_in
from quorate.backup.verification import (
    Anchor,
    anchor_at,
    anchor_of,
    check_signatures,
    compare,
    open_as,
    open_backup,
)
from quorate.errors import BackupRefused, ConfigurationError
from quorate.objects.code.archive import version_of

Report = Callable[[float, str], None]
"""Shows progress: the share that is done, and of what."""


class Point(NamedTuple):
    """A place in a cluster's history. Sequence numbers alone are ambiguous, as a restore uses them again."""

    incarnation: str
    number: int
    seed: bytes


class Part(NamedTuple):
    """One file of a folder. A full backup starts where it ends."""

    path: Path
    start: Point
    end: Point
    time: int
    """The agreed time at its end."""
    digest: bytes
    """The certified digest at its end."""

    @property
    def is_full(self) -> bool:
        """Whether it holds a state, rather than batches."""
        return self.path.suffix == FULL


Span = Sequence[Part]
"""A full backup, and the files that follow it without a gap."""


def read_part(path: Path, anchor: Anchor, tell: Callable[[float], None] | None = None) -> tuple[Part, BackupReader]:
    """Check a file's signatures, and return it with its closed reader. With *tell*, which gets the share that was read,
    check every byte. Raises BackupRefused and ConfigurationError."""
    with open_as(BackupReader if path.suffix == FULL else IncrementReader, path) as reader:
        compare(reader, anchor.configuration, anchor.folder or "the fingerprint")
        if check_signatures(reader, anchor)[1] is not None:
            raise reader.refused("it was made from replicas' folders: verify and restore it by its own name")
        start = end = Point(reader.configuration.incarnation, reader.description.sequence_number, reader.tables.seed)
        if isinstance(reader, IncrementReader):
            first = reader.read_interval()
            start = Point(end.incarnation, first.after, first.seed)
        if tell is not None:
            for _ in reader.batches(first) if isinstance(reader, IncrementReader) else reader.leaves():
                tell(reader.position / reader.size)
    return Part(path, start, end, reader.tables.time, reader.description.digest), reader


class Archive:
    """Reads the headers of a folder's files, or if *is_thorough* all their bytes. Raises ConfigurationError."""

    def __init__(self, folder: Path, anchor: Anchor, report: Report, *, is_thorough: bool = False) -> None:
        self.folder: Final = folder
        self.anchor: Final = anchor
        self.report: Final = report
        self.spans: Final[list[list[Part]]] = []
        self.problems: Final[list[str]] = []
        """Why files are unusable."""
        self.sources: Final[set[bytes]] = set()
        """The versions of the replicated classes in all files."""
        self.chains: Final[dict[str, tuple[bytes, ...]]] = {}
        """The latest chain of configurations, by incarnation."""
        self._versions: Final[set[str | None]] = set()
        paths, previous = _files(folder), None
        for done, path in enumerate(paths):

            def tell(share: float, done: int = done) -> None:
                report((done + share) / len(paths), "verifying")

            tell(0)
            try:
                part, reader = read_part(path, anchor, tell if is_thorough else None)
            except (BackupRefused, ConfigurationError) as error:
                self.problems.append(str(error))
                continue
            self.sources.update(reader.supplement.sources)
            self._versions.add(reader.supplement.first_version)
            self.chains[part.end.incarnation] = reader.configuration.chain
            if self.spans and self.spans[-1][-1].end == part.start:
                self.spans[-1].append(part)
            elif part.is_full:
                self.spans.append([part])
            elif part.start != previous:  # one message for a whole run of increments
                self.problems.append(f"{path}: no usable file ends at batch {part.start.number}, where it begins")
            previous = part.end

    @property
    def lacking_versions(self) -> list[str]:
        """The class versions that were in force when a file was made, and whose source is in no file."""
        return sorted(filter(None, self._versions - set(map(version_of, self.sources))))


def anchor_for(folder: Path, keys: Path | None, fingerprint: str | None) -> Anchor:
    """Build the trust anchor for a folder. The fingerprint may be that of any of its full backups."""
    if keys is not None:
        return anchor_at(keys)
    for path in _files(folder):
        with suppress(BackupRefused, ConfigurationError), open_backup(path) as reader:
            return anchor_of(reader, None, fingerprint)
    raise ConfigurationError(f"{folder}: give its cluster's --keys, or the --fingerprint of one of its full backups")


def _files(folder: Path) -> list[Path]:
    if not (paths := files_in(folder)):
        raise ConfigurationError(f"{folder} has no backups: name the folder of `quorate backup --incremental`")
    return paths
