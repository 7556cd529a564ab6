"""A batch may be skipped only if too few replicas have executed it for a client to know its results."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, RequestFailed
from quorate.folders.folder import CLUSTER_FILE, REPLICA_FILE, identify, load_configuration, replica_folders
from quorate.messages.skips import NOWHERE, Skip, covers, label
from quorate.runtime.disk.attempts import Notes, read_notes
from quorate.runtime.disk.skipped import Batch, read_skipped
from quorate.runtime.lifetime import is_running


class ReplicaNotes(NamedTuple):
    """A replica's folder, with its records of failing and skipped batches."""

    folder: Path
    configuration: ClusterConfiguration
    notes: Notes
    skipped: dict[Batch, Skip]

    def batches(self, number: int) -> set[Batch]:
        """Return the failing or skipped batches with this sequence number."""
        suspect = self.notes.suspect
        return {batch for batch in (*self.skipped, *([suspect.batch] if suspect else ())) if batch[0] == number}

    def has_executed(self, number: int, position: int = NOWHERE) -> bool:
        """Whether the replica has completed, and not skipped, this batch or this operation of it."""
        skips = (skip for batch, skip in self.skipped.items() if batch.sequence_number == number)
        return self.notes.done >= number and not any(covers(skip, position) for skip in skips)

    def describe(self) -> str:
        """Describe the batch on which the replica fails, if any."""
        suspect = self.notes.suspect
        if suspect is None:
            return f"{self.folder}: no trouble with any batch"
        happened = f"died {suspect.deaths} times in" if suspect.deaths else "cannot execute"
        happened = "is executing, or died in," if suspect.is_present else happened
        number = suspect.batch.sequence_number
        name = "" if suspect.position == NOWHERE else f" (operation {label(number, suspect.position)})"
        return f"{self.folder}: {happened} batch {number}, at {suspect.describe()}{name}"


def notes_in(directory: Path) -> list[ReplicaNotes]:
    """Load the current members' replica folders in *directory*, or *directory* itself if it is a replica's folder."""
    folders = [directory] if (directory / REPLICA_FILE).exists() else replica_folders(directory)
    folders = [folder for folder in folders if identify(folder).is_present and (folder / CLUSTER_FILE).exists()]
    if not folders:
        raise ConfigurationError(f"{directory} holds no replica; name a replica's folder, or one with replica-0 in it")
    return [notes_of(folder) for folder in folders]


def notes_of(folder: Path) -> ReplicaNotes:
    """Read a replica's records of failing and skipped batches. The replica may be running."""
    configuration = load_configuration(folder)
    incarnation = configuration.incarnation
    return ReplicaNotes(folder, configuration, read_notes(folder, incarnation), read_skipped(folder, incarnation))


def count_replicas(replicas: list[ReplicaNotes]) -> int:
    """Return the number of replicas in the newest configuration among *replicas*."""
    return max((replica.configuration for replica in replicas), key=lambda one: one.number).replica_count


def batches_to_skip(replicas: list[ReplicaNotes], number: int, position: int = NOWHERE) -> set[Batch]:
    """Return the failing batches with this sequence number. If there are several, at most one can have committed."""
    found = {batch for replica in replicas for batch in replica.batches(number)}
    suspects = [replica.notes.suspect for replica in replicas if replica.notes.suspect is not None]
    positions = {one.position for one in suspects if one.batch in found} - {NOWHERE}
    # A single replica may be slower than the others, and stuck at an earlier operation.
    is_mistyped = (
        len(replicas) > 1
        and positions
        and not any(covers(position == NOWHERE or (position,), one) for one in positions)
    )
    if not found or is_mistyped:
        known = "; ".join(replica.describe() for replica in replicas)
        raise ConfigurationError(f"no replica here has trouble with batch {label(number, position)}. {known}")
    executed = [replica for replica in replicas if replica.has_executed(number, position)]
    if len(executed) > (quorums_of(count_replicas(replicas)).faults if len(replicas) > 1 else 0):
        names = ", ".join(replica.folder.name for replica in executed)
        raise RequestFailed(
            f"{names} executed batch {number}, and clients may know its results: it is not skipped. "
            "Restart the replicas that refuse it: they try it once more, or fetch the state that came of it"
        )
    return found


def is_executing(replica: ReplicaNotes, number: int) -> bool:
    """Whether the replica is executing the batch now."""
    suspect = read_notes(replica.folder, replica.configuration.incarnation).suspect
    is_in_it = suspect is not None and suspect.is_present and suspect.batch.sequence_number == number
    return is_in_it and is_running(replica.folder)
