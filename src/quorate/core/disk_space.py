"""Disk reports and forced checkpoints, driven by the runtime's measurements of free space (SPACE-1, SPACE-4,
SPACE-6)."""

from __future__ import annotations

from typing import Final

from quorate import features
from quorate.core import normal_case, staging
from quorate.core.context import Core
from quorate.core.disk_table import NEW_CLUSTER_BATCHES, DiskReport, decode_table
from quorate.core.reserve import RESERVE_MAX, RESERVED_INTERVALS, Space
from quorate.core.state import Mode

SHORT_PAUSE: Final = 1_000_000
LONG_PAUSE: Final = 10_000_000
"""Microseconds between forced checkpoints."""
AMPLE_ROOM: Final = 4 << 30
AMPLE_MEMORY_ROOM: Final = 512 << 20
NEW_CLUSTER_GROWTH: Final = 64 << 20
"""Growth between two checkpoints at which a new cluster with ample space starts disk reports."""
_TOLERANCE_MIN: Final = 1 << 20


def grown_on_disk(core: Core) -> int:
    """Return the state's growth in bytes (`DiskTable.grown`) as of the newest checkpoint on disk."""
    held = core.checkpoints.held
    return decode_table(held[max(held)].tables.disks)[1] if held else 0


def usable_room(core: Core, space: Space, room: int) -> int:
    """Return how much of a *room* is left for the state. If that is negative, this replica reports that it is low on
    space. One that has reported so must regain an extra margin, to prevent flapping."""
    is_low = core.tables.disks.row(core.auth.public_key).report.is_low
    return room - (space.reserve // RESERVED_INTERVALS if is_low else 0)


def needs_action(core: Core, space: Space, last_executed: int) -> bool:
    """Whether `on_space` may have work. It reads nothing that the native core changes."""
    is_resized = core.checkpoint_bytes != _checkpoint_bytes(core, space)
    is_due = _due_report(core, space, last_executed) is not None
    return is_resized or is_due or _forces_checkpoints(core, space) or (space.room < 0 and core.transfer is not None)


def on_space(core: Core, space: Space) -> None:
    """SPACE-1: handle a disk measurement. Submit a report if the replicated disk table is out of date, and force a
    checkpoint if needed. The next measurement retries a lost report."""
    core.checkpoint_bytes = _checkpoint_bytes(core, space)
    if space.room < 0:
        staging.make_room(core)
    if core.mode is not Mode.NORMAL:
        return
    if (report := _due_report(core, space, core.last_executed)) is not None:
        request = core.tables.disks.next_request(core.auth.public_key, report)
        frame = core.auth.seal(request)
        core.broadcast_frame(request, frame)
        normal_case.on_request(core, core.auth.open(frame))
    if _forces_checkpoints(core, space):
        force_checkpoint(core, space)


def force_checkpoint(core: Core, space: Space) -> None:
    """SPACE-4: propose empty batches up to the next checkpoint, if one is due.

    Deleted data leaves the disk only after a checkpoint, which an idle cluster would never reach. During the alarm even
    an unchanged state gets checkpoints, as they drive compaction.
    """
    alarm, has_changed = core.tables.disks.alarm, core.reads.changed_at > core.log.low_watermark
    pause = SHORT_PAUSE if has_changed and (alarm or _has_grown_much(core, space)) else LONG_PAUSE
    if core.next_sequence_number > core.log.low_watermark + core.settings.checkpoint_interval:
        core.checkpoint_seen_at = core.now
    elif (alarm or has_changed) and normal_case.has_room(core) and core.now >= core.checkpoint_seen_at + pause:
        core.checkpoint_seen_at = core.now
        normal_case.propose_batch(core, [])
        normal_case.fill_interval(core)


def _forces_checkpoints(core: Core, space: Space) -> bool:
    """Whether this replica is the primary and should force checkpoints: after much growth, during the disk alarm, or
    close to it, as the alarm may clear in the middle of a cleanup."""
    is_close = space.least_room < space.reserve
    return core.is_primary and (core.tables.disks.alarm or is_close or _has_grown_much(core, space))


def _has_grown_much(core: Core, space: Space) -> bool:
    """Whether the state has grown enough to force a checkpoint. Only a checkpoint reveals the real disk usage, and so
    renews the growth allowance."""
    table = core.tables.disks
    return space.grown is not None and table.grown - space.grown > table.headroom[0] // 3


def _checkpoint_bytes(core: Core, space: Space) -> int:
    setting = core.settings.checkpoint_bytes
    return setting if space.reserve == RESERVE_MAX else min(setting, space.reserve // RESERVED_INTERVALS)


def _due_report(core: Core, space: Space, last_executed: int) -> DiskReport | None:
    if core.tables.state_format < features.DISK_ALARM:
        return None
    table, key = core.tables.disks, core.auth.public_key
    recorded = table.row(key).report
    is_upgraded = core.configuration.state_format < features.DISK_ALARM  # its limits may be an administrator's choice
    capacity = space.room if not is_upgraded and 0 < space.room < space.promised else None
    limit = _limit(core, space, recorded.limit, last_executed)
    is_low = usable_room(core, space, space.least_room) < 0
    report = table.updated(key, DiskReport(is_low, capacity, limit), last_executed + 1)
    return None if report == recorded else report


def _limit(core: Core, space: Space, recorded: int | None, last_executed: int) -> int | None:
    """SPACE-6: return the growth limit to report. Small changes are not worth a request."""
    table = core.tables.disks
    is_new = table.is_empty and last_executed <= NEW_CLUSTER_BATCHES and table.grown < NEW_CLUSTER_GROWTH
    if space.grown is None or (is_new and space.room >= AMPLE_ROOM and space.memory_room >= AMPLE_MEMORY_ROOM):
        return None
    limit = space.grown + space.headroom
    is_close = recorded is not None and abs(limit - recorded) <= max(space.headroom // 8, _TOLERANCE_MIN)
    return recorded if is_close or core.transfer is not None else limit
