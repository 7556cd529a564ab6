"""A replica's reserve of free disk space and memory."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.config import Settings
from quorate.contract.headroom import NO_LIMIT
from quorate.contract.hooks import Hooks
from quorate.errors import NotReady

RESERVED_INTERVALS: Final = 16
"""Size of the disk reserve, in checkpoint intervals of requests.

The window spans two intervals. Their requests are stored in the log, again while a restart rewrites it, and at up to
twice their size in the state: eight in total. The other eight cover writes until the disk reports are ordered, and the
checkpoints of deletions.
"""
RESERVED_PERCENT_MAX: Final = 40
RESERVE_MAX: Final = 2 << 30
GROWTH_FACTOR: Final = 4
"""Free bytes required per byte that the state may grow: up to three for the state, and one for the log and late
reports."""
_KEPT_PERCENT: Final = 25
"""Percentage of the reserve that state growth may never use, even during the disk alarm, so that deletions still
fit."""


class Space(NamedTuple):
    """A measurement of a replica's disk and memory, in bytes."""

    room: int
    """Space left for the state. Negative once the reserve is in use."""
    reserve: int
    promised: int = 0
    """Additional space that the state would need at the service's own limits."""
    grown: int | None = None
    """`DiskTable.grown` at a checkpoint that was on disk before the measurement. None: report no limit."""
    memory_room: int = NO_LIMIT
    """Like `room`, but in memory."""

    @property
    def least_room(self) -> int:
        """The room on disk or in memory, whichever is less."""
        return min(self.room, self.memory_room)

    @property
    def headroom(self) -> int:
        """Bytes that the state may grow beyond `grown`."""
        return max(0, self.least_room + self.reserve - self.reserve * _KEPT_PERCENT // 100) // GROWTH_FACTOR


def reserve_of(disk_bytes: int, settings: Settings) -> int:
    """The space to keep free on a disk, or in a memory, of this size."""
    wanted = RESERVED_INTERVALS * max(settings.checkpoint_bytes, settings.batch_bytes_max)
    return min(wanted, RESERVE_MAX, disk_bytes * RESERVED_PERCENT_MAX // 100)


def promised_bytes(hooks: Hooks) -> int:
    """Return the disk space that a service's quotas allow, or 0 if it has none or cannot tell now."""
    try:
        return 0 if hooks.promised_disk_bytes is None else int(hooks.promised_disk_bytes())
    except NotReady:
        return 0
