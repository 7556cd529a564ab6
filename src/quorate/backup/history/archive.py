"""Judges a folder of backups and increments: which files are usable, and what they can restore.

Every command that reads such a folder asks `Archive`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import Final

from quorate.backup import classes
from quorate.backup.file import BackupReader
from quorate.backup.gathering import Node
from quorate.backup.history.chain import not_signed, open_chain
from quorate.backup.history.parts import Part, open_part, read_part
from quorate.backup.history.verified import VerifiedFiles
from quorate.backup.rotation import files_in, since_last_full
from quorate.backup.verification import Anchor, OtherCluster, anchor_at, anchor_of
from quorate.errors import BackupRefused, ConfigurationError
from quorate.messages.tree import NodeKind
from quorate.objects.code.archive import file_name
from quorate.text.wording import counted

Report = Callable[[float, str], None]
"""Shows progress: the share that is done, and of what."""
Span = Sequence[Part]
"""A full backup, and the files that follow it without a gap."""


class Archive:
    """Reads the headers of a folder's files, or if *is_thorough* all their bytes and the state at the end of each.
    Files that *verified* knows are not checked again. Raises ConfigurationError."""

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
        intact: dict[Path, Part] = {}
        for done, path in enumerate(self.files):

            def tell(share: float, done: int = done) -> None:
                report((done + share) / len(self.files), "verifying")

            tell(0)
            read = partial(read_part, path, anchor, tell if is_thorough else None)
            try:
                intact[path] = read() if verified is None else verified.recall(path, read)
            except OtherCluster:
                self._foreign.add(path)
            except (BackupRefused, ConfigurationError) as error:
                self._problems[path] = str(error)
        if is_thorough:
            self._check_states(intact, verified)
        for part in intact.values():
            self._add(part)
        self._versions: Final = {version for part in self.parts for version in part.sources}

    def _check_states(self, intact: dict[Path, Part], verified: VerifiedFiles | None) -> None:
        """Remove the increments whose changes are wrong from *intact*, and complete the summaries of the others."""
        for chain in _chains(intact.values()):
            for path, verdict in self._merge(chain):
                if isinstance(verdict, str):
                    self._problems[path] = verdict
                    del intact[path]
                else:
                    intact[path] = verdict
                if verified is not None:
                    verified.revise(path, verdict)

    def _merge(self, chain: Span) -> Iterator[tuple[Path, Part | str]]:
        """Check the states of the increments that were not merged before. Yields each, or what is wrong with it."""
        first = next((at for at, part in enumerate(chain) if at and not part.is_merged), None)
        if first is None:
            return
        needs, has_versions = (
            [set(part.needs) for part in chain],
            classes.has_versions(self.anchor.configuration.service),
        )

        def take(at: int, node: Node) -> None:
            if has_versions and node.kind is NodeKind.LEAF:
                in_force, named = classes.versions_in(node.path, node.data)
                needs[at].update(named, [in_force] if in_force else [])

        self.report(1, "merging")
        try:
            with open_chain(chain) as merged:
                end = merged.check(first, take)
        except (BackupRefused, ConfigurationError) as error:
            yield chain[first].path, str(error)
            return
        for at in range(first, end):
            yield chain[at].path, chain[at]._replace(needs=frozenset(needs[at]), is_merged=True)
        if end < len(chain):
            yield chain[end].path, not_signed(chain[end])

    def _add(self, part: Part) -> None:
        if self.spans and _continues(self.spans[-1][-1], part):
            self.spans[-1].append(part._replace(timeline=self.spans[-1][0].timeline))
        elif part.is_full:
            self.spans.append([part._replace(timeline=self._timeline_of(part))])
        elif not self.parts or not _continues(self.parts[-1], part):  # one message for a whole run of increments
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
        notes = []
        if self._foreign:
            notes.append(
                f"{counted(len(self._foreign), 'file')} of another, earlier or later cluster, such as "
                f"{max(self._foreign).name}, cannot be used with these keys"
            )
        if self.spans and not (last := self.spans[-1][-1]).has_state:
            notes.append(
                f"{last.path.name} has only batches, so a restore executes them, and needs the libraries of their "
                "time. The next backup stores the state"
            )
        return notes

    @property
    def timelines(self) -> list[str]:
        """Those of the spans, oldest first."""
        return list(dict.fromkeys(span[0].timeline for span in self.spans))

    def latest(self) -> Span:
        """Return the last full backup and all files after it. Raises BackupRefused unless they form one span."""
        if not self.files:
            raise BackupRefused(f"{self.folder} has no backup of the cluster {self.anchor.configuration.cluster_id}")
        paths = since_last_full(self.files)
        span = self.spans[-1][-len(paths) :] if self.spans else []
        if [part.path for part in span] != paths:
            remedy = "its replicas have other keys, as a restore lies between: give the --keys of that file's time"
            reasons = self._problems | {path: f"{path}: {remedy}" for path in self._foreign}
            raise BackupRefused(next(reasons[path] for path in (*paths, *reversed(self.files)) if path in reasons))
        return span

    def lacking_versions(self, parts: Span | None = None) -> list[str]:
        """The class versions that *parts* need, or else any span, and whose source is in no file."""
        needed = {version for span in ([parts] if parts else self.spans) for part in span for version in part.needs}
        return sorted(needed - self._versions)

    @cached_property
    def sources(self) -> tuple[bytes, ...]:
        """The files of all class versions in the folder."""
        return self.sources_of(self._versions)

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


def _continues(before: Part, part: Part) -> bool:
    return before.end == part.start and (before.has_state or not part.changes_at)


def _chains(parts: Iterable[Part]) -> list[list[Part]]:
    """Return each full backup with the increments whose changes build on it."""
    chains: list[list[Part]] = []
    for part in parts:
        if part.is_full:
            chains.append([part])
        elif chains and part.has_state and _continues(chains[-1][-1], part):
            chains[-1].append(part)
    return chains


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
