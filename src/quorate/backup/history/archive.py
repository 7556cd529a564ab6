"""Judges a folder of backups and increments: which files are usable, and what they can restore.

Every command that reads such a folder asks `Archive`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import Final

from quorate.backup.file import BackupReader
from quorate.backup.history.parts import Part, open_part, read_part
from quorate.backup.history.verified import VerifiedFiles
from quorate.backup.rotation import FULL, files_in
from quorate.backup.verification import Anchor, OtherCluster, anchor_at, anchor_of
from quorate.errors import BackupRefused, ConfigurationError
from quorate.objects.code.archive import file_name
from quorate.text.wording import counted

Report = Callable[[float, str], None]
"""Shows progress: the share that is done, and of what."""
Span = Sequence[Part]
"""A full backup, and the files that follow it without a gap."""


class Archive:
    """Reads the headers of a folder's files, or if *is_thorough* all their bytes. Files that *verified* knows are not
    read again. Raises ConfigurationError."""

    def __init__(
        self,
        folder: Path,
        anchor: Anchor,
        report: Report = lambda share, what: None,
        *,
        is_thorough: bool = False,
        verified: VerifiedFiles | None = None,
    ) -> None:
        self.folder: Final = folder
        self.anchor: Final = anchor
        self.report: Final = report
        self.files: Final = files_in(folder, anchor.configuration.cluster_id)
        """The files whose names are those of this cluster, usable or not."""
        self.parts: Final[list[Part]] = []
        """The intact files, even if they are cut off from their full backup."""
        self.spans: Final[list[list[Part]]] = []
        self._problems: Final[dict[Path, str]] = {}
        self._foreign: Final = set(files_in(folder)) - set(self.files)
        for done, path in enumerate(self.files):

            def tell(share: float, done: int = done) -> None:
                report((done + share) / len(self.files), "verifying")

            tell(0)
            read = partial(read_part, path, anchor, tell if is_thorough else None)
            try:
                self._add(read() if verified is None else verified.recall(path, read))
            except OtherCluster:
                self._foreign.add(path)
            except (BackupRefused, ConfigurationError) as error:
                self._problems[path] = str(error)

    def _add(self, part: Part) -> None:
        if self.spans and self.spans[-1][-1].end == part.start:
            self.spans[-1].append(part._replace(timeline=self.spans[-1][0].timeline))
        elif part.is_full:
            self.spans.append([part._replace(timeline=self._timeline_of(part))])
        elif not self.parts or part.start != self.parts[-1].end:  # one message for a whole run of increments
            self._problems[part.path] = (
                f"{part.path}: no usable file ends at batch {part.start.number}, where it begins"
            )
        self.parts.append(part)

    def _timeline_of(self, base: Part) -> str:
        """Replicas that all return to snapshots keep their incarnation, but begin another history."""
        before = [span[-1] for span in self.spans if span[-1].end.incarnation == base.end.incarnation]
        if not before:
            return base.end.incarnation
        return before[-1].timeline if before[-1].end.number < base.end.number else base.end.seed[:16].hex()

    @property
    def problems(self) -> list[str]:
        """Why files are unusable."""
        return list(self._problems.values())

    @property
    def notes(self) -> list[str]:
        """What else the operator should know."""
        if not self._foreign:
            return []
        return [
            f"{counted(len(self._foreign), 'file')} of another, earlier or later cluster, such as "
            f"{max(self._foreign).name}, cannot be used with these keys"
        ]

    @property
    def timelines(self) -> list[str]:
        """Those of the spans, oldest first."""
        return list(dict.fromkeys(span[0].timeline for span in self.spans))

    def latest(self) -> Span:
        """Return the last full backup and all files after it. Raises BackupRefused unless they form one span."""
        if not self.files:
            raise BackupRefused(f"{self.folder} has no backup of the cluster {self.anchor.configuration.cluster_id}")
        paths = self.files[max((at for at, path in enumerate(self.files) if path.suffix == FULL), default=0) :]
        span = self.spans[-1][-len(paths) :] if self.spans else []
        if [part.path for part in span] != paths:
            remedy = "its replicas have other keys, as a restore lies between: give the --keys of that file's time"
            reasons = self._problems | {path: f"{path}: {remedy}" for path in self._foreign}
            raise BackupRefused(next(reasons[path] for path in (*paths, *reversed(self.files)) if path in reasons))
        return span

    def lacking_versions(self, parts: Span | None = None) -> list[str]:
        """The class versions that *parts* need, or else any span, and whose source is in no file."""
        needed = {version for span in ([parts] if parts else self.spans) for part in span for version in part.needs}
        return sorted(needed.difference(*(part.sources for part in self.parts)))

    @cached_property
    def sources(self) -> tuple[bytes, ...]:
        """The files of all class versions in the folder."""
        return self.sources_of({version for part in self.parts for version in part.sources})

    def sources_of(self, versions: Collection[str]) -> tuple[bytes, ...]:
        """The files of these class versions, each from the newest backup that has it."""
        wanted, files = set(versions), list[bytes]()
        for part in reversed(self.parts):
            if found := wanted & part.sources:
                files += (one for one in self.header_of(part).supplement.sources if Path(file_name(one)).stem in found)
                wanted -= found
        return tuple(sorted(files))

    def header_of(self, part: Part) -> BackupReader:
        """Check a file's signatures again, and return its closed reader."""
        with open_part(part.path, self.anchor) as reader:
            return reader


def anchor_for(folder: Path, keys: Path | None, fingerprint: str | None) -> Anchor:
    """Build the trust anchor for a folder. The fingerprint may be that of any of its files."""
    if not (paths := files_in(folder)):
        raise ConfigurationError(f"{folder} has no backups: name the folder of `quorate backup --incremental`")
    if keys is not None:
        return anchor_at(keys)
    for path in paths:
        with suppress(BackupRefused, ConfigurationError), open_part(path) as reader:
            return anchor_of(reader, None, fingerprint)
    raise ConfigurationError(f"{folder}: give its cluster's --keys, or the --fingerprint of one of its full backups")
