"""Sorts the folders of stopped replicas by configuration. Votes count in their own configuration alone."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from quorate.backup.witnesses import Log, has_missed, has_stayed_away, latest_joined
from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError, StorageDamaged
from quorate.folders.folder import ReplicaFolder, identify
from quorate.messages.records import Record
from quorate.persistence.votes import FileJournal
from quorate.runtime.disk.durability import owner_of, storage_of
from quorate.runtime.lifetime import has_started


class Absent(NamedTuple):
    """A member of the latest configuration whose folder is still at an earlier one. It may sign a backup like any
    member."""

    replica: ReplicaFolder
    """The member's folder, with its configuration replaced by the latest one."""
    has_its_votes: bool

    def is_witness(self, records: Sequence[Record]) -> bool:
        """Whether it is certain that this replica has not voted in the latest configuration."""
        latest, key = self.replica.configuration, self.replica.key_pair.public_key
        return self.has_its_votes and has_stayed_away(key, latest, records)


def latest_members(replicas: Sequence[ReplicaFolder], remarks: list[str]) -> tuple[list[ReplicaFolder], list[Absent]]:
    """Return the members of the latest configuration that any folder entered, as (entered, absent)."""
    members = _of_one_incarnation([replica for replica in replicas if replica.is_member])
    if not members:
        raise ConfigurationError("these replicas are newcomers, or have left: name the folders of members")
    latest = latest_joined([whole_log(replica) for replica in members])
    chosen = [replica for replica in members if replica.configuration.number == latest]
    remarks += (f"{one.path}: it has not taken part in configuration {latest}" for one in replicas if one not in chosen)
    present = {replica.replica_id for replica in chosen}
    absent = {one.replica.replica_id: one for one in _absent(members, chosen[0].configuration)}
    return chosen, [one for replica_id, one in absent.items() if replica_id not in present]


def _of_one_incarnation(members: list[ReplicaFolder]) -> list[ReplicaFolder]:
    """Drop the folders of replicas that left an earlier incarnation. Raises ConfigurationError if several incarnations
    remain: nothing says which is the later one, and the numbers of configurations begin anew in each."""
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
        if has_missed(replica.key_pair.public_key, replica.configuration, latest):
            log = whole_log(replica)
            has_run = bool(log.records) and has_started(replica.path, latest.incarnation)
            yield Absent(replica._replace(configuration=latest), has_run and not log.is_recovering)


def read_log(replica: ReplicaFolder) -> Log:
    """A replica's log. Raises what `FileJournal.load` raises."""
    journal = FileJournal(storage_of(replica), owner_of(replica))
    journal.load()
    return Log(replica.configuration, journal.records())


def whole_log(replica: ReplicaFolder) -> Log:
    """Like `read_log`, but return an empty log if it is damaged or unreadable."""
    try:
        return read_log(replica)
    except (StorageDamaged, ConfigurationError, OSError):
        return Log(replica.configuration, ())
