"""Checks one file of a folder of backups, and summarises it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from quorate.backup import classes
from quorate.backup.file import BackupReader
from quorate.backup.history.increment import IncrementReader
from quorate.backup.rotation import FULL
from quorate.backup.verification import Anchor, check_signatures, compare, open_as, verify
from quorate.config import Settings
from quorate.core.administration import ACTIONS
from quorate.core.agreed_time import AgreedTime
from quorate.core.approvals import Approvals
from quorate.core.log import OpenBatch
from quorate.messages.access import PermitVersion, RequireApprovals, ResetTime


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
    digest: bytes
    """The certified digest at its end."""
    agreed_time: AgreedTime
    """The agreed time at its end."""
    resets: frozenset[int]
    """Its batches that set the agreed time back (TIME-4)."""
    keeps_history: bool
    """Whether the replicas kept their batches at its end."""
    sources: frozenset[str]
    """The class versions whose source it has."""
    needs: frozenset[str]
    """The class versions that a restore needs. They are known only if all its bytes were read."""
    timeline: str = ""
    """Names its history in positions; `Archive` sets it. It is the incarnation, unless that has used numbers twice."""
    root: bytes = b""
    """The certified digest of the service's tree at its end."""
    changes_at: int = 0
    """The offset of an increment's changes; 0 if it has only batches."""
    has_batches: bool = True
    is_merged: bool = False
    """Whether the state that its changes make was checked. Until then `needs` lacks what that state needs."""

    @property
    def is_full(self) -> bool:
        """Whether it needs no other file."""
        return self.path.suffix == FULL

    @property
    def has_state(self) -> bool:
        """Whether its end can be restored without a replay."""
        return self.is_full or self.changes_at > 0

    @property
    def time(self) -> int:
        """The time on the replicas' clocks at its end, or up to a minute more if they have just been set back."""
        return self.agreed_time.clock


@contextmanager
def open_part(path: Path, anchor: Anchor | None = None) -> Iterator[BackupReader]:
    """Open a backup or an increment, and check its signatures with *anchor*, if that is given."""
    with open_as(BackupReader if path.suffix == FULL else IncrementReader, path) as reader:
        if anchor is not None:
            compare(reader, anchor.configuration, anchor.folder or "the fingerprint")
            if check_signatures(reader, anchor)[1] is not None:
                raise reader.refused("it was made from replicas' folders: verify and restore it by its own name")
        yield reader


def read_part(path: Path, anchor: Anchor, tell: Callable[[float], None] | None = None) -> Part:
    """Check a file's signatures. With *tell*, which gets the share that was read, check every byte. Raises
    BackupRefused and ConfigurationError."""
    with open_part(path, anchor) as reader:
        if isinstance(reader, IncrementReader):
            return _read_increment(path, reader, tell)
        if tell is None:
            return part_of(path, reader, ())
        summary = verify(reader, anchor, lambda place, leaf: None, lambda at: tell(at / reader.size))
        return part_of(path, reader, summary.needed_versions)


def part_of(path: Path, reader: BackupReader, needs: Iterable[str]) -> Part:
    """Summarise a full backup that was checked already."""
    tables, description = reader.tables, reader.description
    end = Point(reader.configuration.incarnation, description.sequence_number, tables.seed)
    return Part(
        path=path,
        start=end,
        end=end,
        digest=description.digest,
        agreed_time=AgreedTime(tables.time, tables.proposed_time),
        resets=frozenset(),
        keeps_history=keeps_history(reader.configuration.settings),
        sources=frozenset(classes.versions_among(reader.supplement.sources)),
        needs=frozenset(needs),
        root=description.service_digest,
    )


def keeps_history(settings: Settings) -> bool:
    """Whether replicas with these settings keep their batches."""
    return settings.history_bytes > 0 and settings.durability != "memory"


def _read_increment(path: Path, reader: IncrementReader, tell: Callable[[float], None] | None) -> Part:
    def batches(tell: Callable[[float], None]) -> Iterator[OpenBatch]:
        for number, batch, skips in reader.batches():
            tell(reader.position / reader.size)
            if skips.is_skipped(number, batch.digest) is not True:
                yield batch

    first, changes_at, approvals = reader.start, reader.position, Approvals()
    approvals.restore(reader.tables.approvals)
    changes = [entry for entry in approvals.log if entry.sequence_number > first.number]
    named = set() if tell is None else set(classes.versions_named(batches(tell), reader.configuration, reader.tables))
    if approvals.policy.needed > 1 and all(entry.action != ACTIONS[RequireApprovals] for entry in changes):
        # One member may name any version, but the replicas load only approved ones.
        permitted = (entry.subject for entry in approvals.log if entry.action == ACTIONS[PermitVersion])
        named &= {approvals.policy.version, *permitted}
    part = part_of(path, reader, named)
    return part._replace(
        start=Point(part.end.incarnation, first.number, first.seed),
        changes_at=changes_at if first.has_changes else 0,
        has_batches=first.has_batches,
        resets=frozenset(entry.sequence_number for entry in changes if entry.action == ACTIONS[ResetTime]),
    )
