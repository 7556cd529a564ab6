"""Adds to a folder of backups, so that it can restore the cluster up to now."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from quorate.admin.backups import Backups, FullBackup
from quorate.backup.classes import UNKNOWN_VERSION
from quorate.backup.history.archive import Archive, Span
from quorate.backup.history.collection import Gap
from quorate.backup.history.parts import keeps_history, part_of
from quorate.backup.history.verified import VerifiedFiles
from quorate.backup.live import Progress
from quorate.backup.rotation import (
    EXTRA,
    INTERIM,
    files_in,
    is_older,
    remove_expired,
    rotating,
    since_last_full,
    unscheduled,
)
from quorate.errors import BackupRefused
from quorate.host.writing import put_in_place

CHAIN_MAX: Final = 500
"""The most increments that build on one full backup. Each run and each restore reads the changes of them all."""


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
        files = files_in(self.path.parent, self.backups.anchor.configuration.cluster_id)
        latest = since_last_full(files)
        archive, span, gap, path = self._judge(latest), None, None, self.path
        try:
            span = archive.latest() if archive.files else None
            if is_incremental and span and not (full_after and is_older(span[0].path, self.path, full_after)):
                if span[-1].has_state and len(span) <= CHAIN_MAX:
                    return self._increment(span)
                path = unscheduled(path, full_after, INTERIM)
        except (BackupRefused, Gap) as error:
            gap, path = str(error), unscheduled(path, full_after, EXTRA) if is_incremental else path
        archive = self._judge(files[: -len(latest)])  # a decayed backup must not count as kept
        # A new full backup may displace the only file that has a version.
        self.backups.add_sources(archive.sources_of({version for part in archive.parts for version in part.needs}))
        with put_in_place(path, may_replace=False) as out:
            full = self.backups.full(out, path, stable=False)
            has_history = keeps_history(full.header.configuration.settings) and (keep != 1 or path != self.path)
            if not has_history and not is_incremental:
                gap = None
            elif has_history and span and span[-1].keeps_history and gap is None:
                try:
                    self.backups.increment(self.path, span, full.header)
                except Gap as error:
                    gap = str(error)
        self.verified.recall(path, lambda: part_of(path, full.header, full.summary.needed_versions))
        return Added(self._judge(), full, gap, [])

    def _increment(self, span: Span, *, may_retry: bool = True) -> Added:
        """Add an increment. Raises Gap if it lacks a class version, unless a new full backup would lack that too."""
        gap = self.backups.increment(self.path, span)
        archive = self._judge()
        lacking = set(archive.lacking_versions(archive.latest()))
        if may_retry and lacking - {UNKNOWN_VERSION} and self.backups.obtain(lacking):
            archive.latest()[-1].path.unlink()
            return self._increment(span, may_retry=False)
        if avoidable := lacking - (span[0].needs - {UNKNOWN_VERSION}):
            raise Gap(f"it needs version {min(avoidable)} of the classes, which could not be fetched")
        return Added(archive, None, gap, [])

    def _judge(self, relied_on: Iterable[Path] = ()) -> Archive:
        """Verify the folder's new and changed files, and look for decay in those that are *relied_on*."""

        def report(share: float, what: str) -> None:
            self.backups.tell(Progress(f"{what} {self.path.parent}: {share:.0%}", 0, 0))

        self.verified.forget_decayed(relied_on)
        return Archive(self.path.parent, self.backups.anchor, report, is_thorough=True, verified=self.verified)
