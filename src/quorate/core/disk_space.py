"""What a replica does about the space on its disk (SPACE-1, SPACE-4). The runtime measures it."""

from __future__ import annotations

from typing import Final

from quorate import features
from quorate.core import normal_case
from quorate.core.context import Core
from quorate.core.disk_table import DiskReport
from quorate.core.reserve import RESERVE_MAX, RESERVED_INTERVALS, Space
from quorate.core.state import Mode

SHORT_PAUSE: Final = 1_000_000
LONG_PAUSE: Final = 10_000_000
"""Microseconds between forced checkpoints."""


def needs_action(core: Core, space: Space, last_executed: int) -> bool:
    """Whether `on_space` may have work. It reads nothing that the native core changes."""
    is_resized = core.checkpoint_bytes != _checkpoint_bytes(core, space)
    return is_resized or _forces_checkpoints(core, space) or _due_report(core, space, last_executed) is not None


def on_space(core: Core, space: Space) -> None:
    """SPACE-1: send a report if the table does not match the measurement. The next measurement retries it."""
    core.checkpoint_bytes = _checkpoint_bytes(core, space)
    if core.mode is not Mode.NORMAL:
        return
    if (report := _due_report(core, space, core.last_executed)) is not None:
        request = core.tables.disks.next_request(core.auth.public_key, report)
        frame = core.auth.seal(request)
        core.broadcast_frame(request, frame)
        normal_case.on_request(core, core.auth.open(frame))
    if _forces_checkpoints(core, space):
        force_checkpoint(core)


def force_checkpoint(core: Core) -> None:
    """SPACE-4: deleted data leaves the disk only after a checkpoint, which an idle cluster would never reach. During
    the alarm even an unchanged state gets checkpoints, as they drive compaction."""
    alarm, has_changed = core.tables.disks.alarm, core.reads.changed_at > core.log.low_watermark
    pause = SHORT_PAUSE if alarm and has_changed else LONG_PAUSE
    if core.next_sequence_number > core.log.low_watermark + core.settings.checkpoint_interval:
        core.checkpoint_seen_at = core.now
    elif (alarm or has_changed) and normal_case.has_room(core) and core.now >= core.checkpoint_seen_at + pause:
        core.checkpoint_seen_at = core.now
        normal_case.propose_batch(core, [])
        normal_case.fill_interval(core)


def _forces_checkpoints(core: Core, space: Space) -> bool:
    """Also near the alarm: it may end in the middle of a cleanup, whose rest has to show too."""
    return core.is_primary and (core.tables.disks.alarm or space.room < space.reserve)


def _checkpoint_bytes(core: Core, space: Space) -> int:
    setting = core.settings.checkpoint_bytes
    return setting if space.reserve == RESERVE_MAX else min(setting, space.reserve // RESERVED_INTERVALS)


def _due_report(core: Core, space: Space, last_executed: int) -> DiskReport | None:
    if core.tables.state_format < features.DISK_ALARM:
        return None
    table, key = core.tables.disks, core.auth.public_key
    recorded = table.row(key).report
    hysteresis = space.reserve // RESERVED_INTERVALS if recorded.is_low else 0
    is_upgraded = core.configuration.state_format < features.DISK_ALARM  # its limits may be an administrator's choice
    capacity = space.room if not is_upgraded and 0 < space.room < space.promised else None
    report = table.updated(key, DiskReport(space.room < hysteresis, capacity), last_executed + 1)
    return None if report == recorded else report
