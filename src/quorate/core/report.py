"""Builds a replica's status report, without side effects."""

from __future__ import annotations

from msgspec import Struct

from quorate.core import checkpoints, guard, recovery
from quorate.core.context import Core
from quorate.core.suspicion import timers
from quorate.messages.access import STATE_FORMAT
from quorate.messages.report import ChangeReport, Progress


class ReplicaReport(Struct, frozen=True):
    """A snapshot of a replica's protocol state, for status output and monitoring."""

    replica_id: int
    view: int
    status: str
    primary: int
    is_primary: bool
    last_executed: int
    low_watermark: int
    stable_checkpoint: int
    state_digest: str
    view_changes: int
    needs_state: bool
    waiting_requests: int
    epoch: int
    """Sequence number of the replica's last executed recovery request."""
    recovery_point: int
    """The low watermark at which a recovering replica votes again; 0 if it already votes, or if unknown."""
    transfer: Progress | None
    """Progress of the current state transfer."""
    incidents: dict[str, int]
    is_waiting: bool = False
    """Whether something waits for execution: a request, a proposal, or what a recovering replica needs."""
    state_format: int = 1
    """The format of the replicated state that is in use."""
    newest_state_format: int = 1
    """The newest state format that this release supports."""
    agreed_time: int = 0
    """The time that the replicas agreed on last, in microseconds since 1970."""
    checkpoints: dict[int, dict[int, str]] = {}
    """Replica -> sequence number -> digest, from the recent CHECKPOINTs that this replica has seen."""
    service_trouble: str | None = None
    """Why execution is, or will be, blocked: a local service failure, or a crash during a batch."""
    configuration: int = 0
    """The configuration number: how many changes of members or settings there have been."""
    change: ChangeReport | None = None
    disk_alarm: bool = False
    """Whether low disk space blocks growth (SPACE-2)."""
    is_catching_up: bool = False
    """Whether the replica is executing the batches that were decided during its state transfer (ST-9)."""
    backlog_bytes: int = 0
    """Bytes of batches kept for peers that are catching up after a state transfer (GC-2)."""
    forgotten_checkpoint: int = 0
    """A checkpoint with this replica's signature that its own records did not reach, or 0."""
    hand_overs: int = 0
    """How many of `view_changes` came from a primary that stepped down while nothing was late."""


def report_of(core: Core) -> ReplicaReport:
    """Return a snapshot of the replica's protocol state."""
    stable = core.checkpoints.held.get(core.log.low_watermark)
    return ReplicaReport(
        replica_id=core.replica_id,
        view=core.view,
        status=core.mode.value,
        primary=core.primary,
        is_primary=core.is_primary,
        last_executed=core.last_executed,
        low_watermark=core.log.low_watermark,
        stable_checkpoint=core.log.low_watermark,
        state_digest="" if stable is None else stable.digest.hex(),
        view_changes=core.views.changes,
        needs_state=checkpoints.state_is_needed(core),
        waiting_requests=len(core.waiting),
        epoch=core.epoch,
        recovery_point=recovery.own_point(core),
        transfer=None if core.transfer is None else core.transfer.progress(),
        incidents=dict(core.incidents),
        is_waiting=timers.what_waits(core) is not None,
        state_format=core.tables.state_format,
        newest_state_format=STATE_FORMAT,
        agreed_time=core.tables.time,
        checkpoints=signed_checkpoints(core),
        service_trouble=guard.complaint(core),
        configuration=core.tables.members.number,
        change=report_of_change(core),
        disk_alarm=core.tables.disks.alarm,
        is_catching_up=checkpoints.is_catching_up(core),
        backlog_bytes=core.backlog.size,
        forgotten_checkpoint=core.checkpoints.forgotten,
        hand_overs=core.views.orderly_changes,
    )


def report_of_change(core: Core) -> ChangeReport | None:
    """Describe the pending membership change, or return None if there is none."""
    if (change := core.tables.members.change) is None:
        return None
    unready = [row.key.hex() for row in change.newcomers if not row.time]
    progress = {key.hex(): one for key, one in core.succession.progress.items()}
    obstacles = {key.hex(): one for key, one in core.succession.obstacles.items() if key.hex() in unready}
    return ChangeReport(change.since, change.membership.hex(), unready, change.border, progress, obstacles)


def signed_checkpoints(core: Core) -> dict[int, dict[int, str]]:
    """Return recent checkpoint digests, by replica and sequence number. If a replica signed two for one number, because
    its state was repaired in between, the digest with more signers is listed."""
    signed: dict[int, dict[int, str]] = {}
    for target, signers in sorted(core.checkpoints.vouchers.signers.items(), key=lambda entry: len(entry[1])):
        for replica in signers:
            signed.setdefault(replica, {})[target.sequence_number] = target.digest.hex()
    return signed
