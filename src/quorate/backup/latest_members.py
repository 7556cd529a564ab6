"""Sorts the folders of stopped replicas by configuration. Votes count in their own configuration alone."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from quorate.auth.chain import follow
from quorate.backup.tail import highest_signed, of_kind
from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError, StorageDamaged
from quorate.folders.folder import ReplicaFolder, identify
from quorate.messages.records import Record, RecoveryRecord, StableRecord
from quorate.runtime.disk.durability import owner_of, storage_of
from quorate.runtime.lifetime import has_started
from quorate.storage.votes import FileJournal


class Absent(NamedTuple):
    """A member of the latest configuration that has not entered it. It may sign a backup like any member."""

    replica: ReplicaFolder
    """Its folder, with the latest configuration."""
    has_its_votes: bool

    def is_witness(self, records: Sequence[Record]) -> bool:
        """Whether it is certain that this replica has not voted in the latest configuration.

        A replica stores a configuration before it votes in it (MEMBER-8), so a whole folder without it proves that.
        But the folder may be an old copy: then the others' *records* hold its signatures from after the border."""
        border = self.replica.configuration.first_checkpoint[0]
        return self.has_its_votes and highest_signed(self.replica.replica_id, records) <= border


def latest_members(replicas: Sequence[ReplicaFolder], remarks: list[str]) -> tuple[list[ReplicaFolder], list[Absent]]:
    """The members of the latest configuration of which a folder has the state: those that are in it, and the others."""
    members = _of_one_incarnation([replica for replica in replicas if replica.is_member])
    if not members:
        raise ConfigurationError("these replicas are newcomers, or have left: name the folders of members")
    numbers = [replica.configuration.number for replica in members if _has_joined(replica)]
    latest = max(numbers, default=min(replica.configuration.number for replica in members))
    chosen = [replica for replica in members if replica.configuration.number == latest]
    remarks += (f"{one.path}: it has not taken part in configuration {latest}" for one in replicas if one not in chosen)
    present = {replica.replica_id for replica in chosen}
    absent = {one.replica.replica_id: one for one in _absent(members, chosen[0].configuration)}
    return chosen, [one for replica_id, one in absent.items() if replica_id not in present]


def _of_one_incarnation(members: list[ReplicaFolder]) -> list[ReplicaFolder]:
    """Drop the folders of replicas that left an earlier incarnation. Raises ConfigurationError if several remain:
    nothing says which is the later one, and the numbers of configurations begin anew in each."""
    present = {one.configuration.domain() for one in members if identify(one.path).is_present}
    members = [one for one in members if not present or one.configuration.domain() in present]
    groups: dict[bytes, list[str]] = {}
    for one in members:
        groups.setdefault(one.configuration.domain(), []).append(str(one.path))
    if len(groups) > 1:
        named = "; and ".join(", ".join(paths) for paths in groups.values())
        raise ConfigurationError(
            f"these folders are not of the same cluster and incarnation: {named}. Name only those that ran last"
        )
    return members


def _absent(replicas: Sequence[ReplicaFolder], latest: ClusterConfiguration) -> Iterator[Absent]:
    for replica in replicas:
        own, entered = replica.configuration, replica._replace(configuration=latest)
        is_earlier = own.domain() == latest.domain() and own.number < latest.number
        if is_earlier and entered.is_member and follow(own, latest.chain).identity() == latest.identity():
            records = whole_records(replica)
            has_run = bool(records) and has_started(replica.path, own.incarnation)
            yield Absent(entered, has_run and RecoveryRecord(False) not in records)


def whole_records(replica: ReplicaFolder) -> list[Record]:
    """The records of a replica's log; no records if it is damaged."""
    journal = FileJournal(storage_of(replica), owner_of(replica))
    try:
        journal.load()
    except (StorageDamaged, ConfigurationError, OSError):
        return []
    return journal.records()


def _has_joined(replica: ReplicaFolder) -> bool:
    if (transition := replica.configuration.transition) is None:
        return True
    return any(record.sequence_number >= transition.border for record in of_kind(StableRecord, whole_records(replica)))
