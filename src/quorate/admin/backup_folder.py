"""Adds to a folder of backups, so that it can restore the cluster up to now."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from quorate.admin.backups import Backups, FullBackup
from quorate.backup.classes import UNKNOWN_VERSION
from quorate.backup.history.archive import Archive, Span
from quorate.backup.history.collection import Gap
from quorate.backup.history.parts import part_of
from quorate.backup.history.verified import VerifiedFiles
from quorate.backup.live import Progress
from quorate.backup.rotation import is_older, path_after_gap, remove_expired, rotating
from quorate.errors import BackupRefused
from quorate.host.writing import put_in_place


class Schedule(NamedTuple):
    """The options of `quorate backup` for a folder."""

    keep: int | None
    is_incremental: bool
    full_after: float | None


class Added(NamedTuple):
    """The outcome of one run."""

    archive: Archive
    """The folder with its new files, before any was removed."""
    full: FullBackup | None
    """None if only an increment was added."""
    gap: str | None
    """Why the folder's history could not be continued."""
    removed: list[Path]


def add_to_folder(backups: Backups, folder: Path, schedule: Schedule) -> Added:
    """Add an increment or a full backup. Old files are removed only after a full backup that lacks nothing."""
    with rotating(folder, backups.anchor.configuration.cluster_id) as path:
        verified = VerifiedFiles(folder, backups.anchor.configuration)
        try:
            added = _Run(backups, path, schedule, verified).add()
            archive = added.archive
            usable = {part.path for part in archive.parts if not archive.lacking_versions([part])}
            if schedule.keep is not None and added.full is not None and archive.latest()[0].path in usable:
                return added._replace(removed=remove_expired(archive.files, usable, schedule.keep))
            return added
        finally:
            verified.save()


class _Run(NamedTuple):
    backups: Backups
    path: Path
    schedule: Schedule
    verified: VerifiedFiles

    def add(self) -> Added:
        keep, is_incremental, full_after = self.schedule
        if is_incremental:
            self.backups.require_history()
        archive, span, gap = self._judge(), None, None
        # A new full backup may displace the only file that has a version.
        self.backups.add_sources(archive.sources_of({version for part in archive.parts for version in part.needs}))
        try:
            span = archive.latest() if archive.files else None
            if is_incremental and span and not (full_after and is_older(span[0].path, self.path, full_after)):
                return Added(self._increment(span), None, None, [])
        except (BackupRefused, Gap) as error:
            gap = str(error)
        path = path_after_gap(self.path, full_after) if gap and is_incremental else self.path
        with put_in_place(path, may_replace=False) as out:
            full = self.backups.full(out, path, stable=False)
            if not full.header.configuration.settings.history_bytes or (keep == 1 and not is_incremental):
                gap = None  # no history is kept
            elif span and span[-1].keeps_history and gap is None and keep != 1:
                try:
                    self.backups.increment(path, span, full.header)
                except Gap as error:
                    gap = str(error)
        self.verified.recall(path, lambda: part_of(path, full.header, full.summary.needed_versions))
        return Added(self._judge(), full, gap, [])

    def _increment(self, span: Span, *, may_retry: bool = True) -> Archive:
        """Add an increment. Raises Gap if it lacks a class version, unless a new full backup would lack that too."""
        self.backups.increment(self.path, span)
        archive = self._judge()
        lacking = set(archive.lacking_versions(archive.latest()))
        if may_retry and lacking - {UNKNOWN_VERSION} and self.backups.obtain(lacking):
            archive.latest()[-1].path.unlink()
            return self._increment(span, may_retry=False)
        if avoidable := lacking - (span[0].needs - {UNKNOWN_VERSION}):
            raise Gap(f"its batches need version {min(avoidable)} of the classes, which could not be fetched")
        return archive

    def _judge(self) -> Archive:
        def report(share: float, what: str) -> None:
            self.backups.tell(Progress(f"{what} {self.path.parent}: {share:.0%}", 0, 0))

        return Archive(self.path.parent, self.backups.anchor, report, is_thorough=True, verified=self.verified)
