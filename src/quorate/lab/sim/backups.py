"""Checks offline backups of the simulated disks, as if all machines lost power at a random moment.

The disks are only copied at that moment, so the run is not disturbed. The backups are made and checked at its end,
when the agreed history is known. One moment is also restored (`lab.sim.restores`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from random import Random
from typing import NamedTuple

from quorate.backup.tail import batches_above, of_kind
from quorate.backup.witnesses import (
    Log,
    has_missed,
    has_stayed_away,
    latest_joined,
    may_have_gone_on,
    successors_at,
    witnesses_needed,
)
from quorate.config import ClusterConfiguration
from quorate.core.ports import Service
from quorate.core.tables import decode_snapshot
from quorate.errors import BackupRefused
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.disk import BitRotFound, Disk
from quorate.lab.sim.nodes import ReplicaNode
from quorate.lab.sim.restores import check_restore
from quorate.messages.records import CheckpointRecord


class _Snapshot(NamedTuple):
    time: int
    answers: int
    """Number of requests acknowledged before the snapshot."""
    folders: dict[bytes, tuple[ClusterConfiguration, Disk]]
    """Each replica's configuration and disk, by public key."""

    def logs(self) -> dict[bytes, Log]:
        """Return each member's vote log by public key, omitting corrupt logs."""
        logs = {}
        for key, (configuration, disk) in self.folders.items():
            if key in configuration.member_keys():
                with suppress(BitRotFound):
                    logs[key] = Log(configuration, disk.records())
        return logs


class Backups:
    """Takes random snapshots of the disks during a run, and checks the backups that could be made from them.

    It keeps one snapshot per configuration and kind of event: reply, view change or reconfiguration.
    """

    def __init__(
        self,
        judge: Judge,
        nodes: Sequence[ReplicaNode],
        configuration_of: Callable[[int], ClusterConfiguration],
        random: Random,
    ) -> None:
        self._judge = judge
        self._nodes = nodes
        self._configuration_of = configuration_of
        self._random = random
        self._offered: Counter[tuple[str, int]] = Counter()
        self._snapshots: dict[tuple[str, int], _Snapshot] = {}

    def offer(self, kind: str, now: int) -> None:
        """Maybe snapshot the disks now. Reservoir sampling: the n-th offer is taken with probability 1 / n."""
        key = kind, max(self._configuration_of(node.address).number for node in self._nodes)
        self._offered[key] += 1
        if self._random.randrange(self._offered[key]) == 0:
            folders = {
                node.authenticator.public_key: (self._configuration_of(node.address), node.disk.snapshot())
                for node in self._nodes
                if node.is_correct and not node.has_lost_votes
            }
            self._snapshots[key] = _Snapshot(now, len(self._judge.acknowledged), folders)

    def check(self) -> int:
        """Check a backup of each snapshot, dropping one replica's folder at a time until the backup is incomplete.

        Return the number of complete backups.
        """
        complete = 0
        for snapshot in self._snapshots.values():
            logs = snapshot.logs()
            while logs and self._check(snapshot, logs):
                complete += 1
                del logs[self._random.choice(list(logs))]
        return complete

    def restore(self, new_service: Callable[[], Service]) -> bool:
        """Check a restore from one random disk snapshot. Return False if no snapshot has an intact state."""
        for snapshot in self._random.sample(list(self._snapshots.values()), len(self._snapshots)):
            logs, disks = snapshot.logs(), {key: disk for key, (_, disk) in snapshot.folders.items()}
            notes = [bytes(disk.results) for disk in disks.values() if disk.results is not None]
            for key in self._random.sample(list(logs), len(logs)):
                if check_restore(self._judge, logs[key], disks[key], notes, new_service):
                    return True
        return False

    def _check(self, snapshot: _Snapshot, logs: dict[bytes, Log]) -> bool:
        judge, name = self._judge, f"a backup from {len(logs)} folders at {snapshot.time / 1e6:.6f} s"
        try:
            checkpoint, digests, is_complete = _back_up(logs)
        except BackupRefused as error:
            judge.accuse("backup", f"{name} is refused: {error}")
            return False
        needed = max(map(judge.number_of, judge.acknowledged[: snapshot.answers]), default=0)
        agreed = [judge.history[number] for number in range(checkpoint + 1, needed + 1)]
        if is_complete and digests[: len(agreed)] != agreed:
            judge.accuse("backup", f"{name} counts as complete, and lacks what was acknowledged up to {needed}")
        return is_complete


def _back_up(logs: dict[bytes, Log]) -> tuple[int, list[bytes], bool]:
    """Simulate `backup.offline`. Return the checkpoint, later batch digests, and whether the backup is complete."""
    number = latest_joined(list(logs.values()))
    chosen = {key: log for key, log in logs.items() if log.configuration.number == number}
    base = max(chosen.values(), key=lambda log: log.stable)
    latest, records = base.configuration, [record for log in chosen.values() for record in log.records]
    digests = [batch.digest for batch in batches_above(base.stable, records)]
    present = [key for key, log in chosen.items() if log.is_covered_by(base.stable, base.stable + len(digests))]
    missed = [key for key, log in logs.items() if has_missed(key, log.configuration, latest)]
    absent = [key for key in missed if has_stayed_away(key, latest, records)]
    witnesses = [latest.id_of(key) for key in (*present, *absent) if not logs[key].is_recovering]
    tables = {record.sequence_number: record.tables for record in of_kind(CheckpointRecord, base.records)}
    successors = successors_at(base.stable, latest, decode_snapshot(tables[base.stable]).members) if base.stable else ()
    is_enough = len(witnesses) >= witnesses_needed(latest.replica_count)
    return base.stable, digests, is_enough and not may_have_gone_on(latest, witnesses, successors)
