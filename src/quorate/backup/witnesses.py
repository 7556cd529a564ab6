"""Decides which stopped replicas count towards a backup, and whether they suffice. Pure.

A *witness* is a replica whose votes are all covered by the backup. If every quorum includes a witness, the backup has
every acknowledged write. The simulator's checker uses the same rules.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from functools import partial

from quorate.auth.chain import follow, is_signed_in
from quorate.backup.tail import highest_signed, of_kind
from quorate.config import ClusterConfiguration
from quorate.core.members import Members
from quorate.core.quorum import quorums_of
from quorate.messages.members import Member, Membership, decode_members
from quorate.messages.records import Record, RecoveryRecord, StableRecord, current_records


class Log:
    """A folder's log records that are valid under its `cluster.toml`."""

    def __init__(self, configuration: ClusterConfiguration, records: Iterable[Record]) -> None:
        self.configuration = configuration
        self.records = current_records(records, configuration.border, partial(is_signed_in, configuration))
        self.stable = max((record.sequence_number for record in of_kind(StableRecord, self.records)), default=0)
        self.is_recovering = RecoveryRecord(False) in self.records

    def is_covered_by(self, checkpoint: int, last: int) -> bool:
        """Whether a backup from *checkpoint* to *last* covers the votes that this log has discarded: those up to its
        stable checkpoint, and those of earlier configurations."""
        return self.stable <= checkpoint and self.configuration.border <= last


def latest_joined(logs: Sequence[Log]) -> int:
    """Return the number of the latest configuration whose initial checkpoint some log has reached. If there is none,
    return the lowest configuration number among the logs."""
    joined = [log.configuration.number for log in logs if log.stable >= log.configuration.border]
    return max(joined, default=min(log.configuration.number for log in logs))


def has_missed(public_key: bytes, own: ClusterConfiguration, latest: ClusterConfiguration) -> bool:
    """Whether a replica is a member of *latest*, but its folder still has a predecessor of that configuration."""
    is_earlier = own.domain() == latest.domain() and own.number < latest.number
    return (
        is_earlier and public_key in latest.member_keys() and follow(own, latest.chain).identity() == latest.identity()
    )


def has_stayed_away(public_key: bytes, latest: ClusterConfiguration, records: Sequence[Record]) -> bool:
    """Whether a replica whose folder lacks configuration *latest* has certainly not voted in it.

    A replica stores a configuration before it votes in it (MEMBER-8), so an intact folder without it is proof, unless
    the folder is an old copy. In that case the others' *records* hold CHECKPOINTs that it signed in *latest*.
    """
    return highest_signed(latest.id_of(public_key), records) <= latest.border


def successors_at(checkpoint: int, configuration: ClusterConfiguration, table: bytes) -> tuple[Member, ...]:
    """Return the next configuration's replicas if *checkpoint*, whose membership table is *table*, ends its
    configuration. Otherwise return an empty tuple."""
    members = Members(configuration)
    members.restore(table)
    if (change := members.change) is None or not 0 < change.border <= checkpoint:
        return ()
    return decode_members(change.membership, Membership).replicas


def witnesses_needed(replica_count: int) -> int:
    """Minimum number of replicas that intersects every quorum."""
    return replica_count - quorums_of(replica_count).quorum + 1


def may_have_gone_on(
    configuration: ClusterConfiguration, witnesses: Collection[int], successors: Sequence[Member]
) -> bool:
    """Whether the next configuration may have ordered requests that the backup lacks, because too few of its members
    are among the *witnesses* (the replicas whose votes were all read).

    If it has begun, the old configuration's final checkpoint was stable at a quorum (MEMBER-6), so enough folders
    always reveal the change.
    """
    read = {member.public_key for at, member in enumerate(configuration.replicas) if at in witnesses}
    return bool(successors) and sum(one.public_key in read for one in successors) < witnesses_needed(len(successors))
