"""A replica's reserve of free disk space."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.config import Settings
from quorate.contract.hooks import Hooks
from quorate.errors import NotReady

RESERVED_INTERVALS: Final = 16
"""The reserve, in checkpoint intervals. The window has two. Their requests are in the log, and once more while a
restart rewrites it; as state they take up to twice their size. That makes eight. The rest is for what is written until
the reports are ordered, and for the checkpoints of deletions."""
RESERVED_PERCENT_MAX: Final = 40
RESERVE_MAX: Final = 2 << 30
GROWTH_FACTOR: Final = 4
"""Free bytes required per byte of headroom: up to three for the state, and one for the log and late reports."""
_KEPT_PERCENT: Final = 25
"""Percentage of the reserve excluded from the headroom. Growth during the alarm ends there, so deletions still fit."""


class Space(NamedTuple):
    """A measurement of a replica's disk, in bytes."""

    room: int
    """Space left for the state. Negative once the reserve is in use."""
    reserve: int
    promised: int = 0
    """Additional space that the state would need at the service's own limits."""
    grown: int | None = None
    """`DiskTable.grown` at a checkpoint that was on disk before the measurement. None: report no limit."""

    @property
    def headroom(self) -> int:
        """Bytes that the state may grow beyond `grown`."""
        return max(0, self.room + self.reserve - self.reserve * _KEPT_PERCENT // 100) // GROWTH_FACTOR


def reserve_of(disk_bytes: int, settings: Settings) -> int:
    """The space to keep free on a disk of this size."""
    wanted = RESERVED_INTERVALS * max(settings.checkpoint_bytes, settings.batch_bytes_max)
    return min(wanted, RESERVE_MAX, disk_bytes * RESERVED_PERCENT_MAX // 100)


def promised_bytes(hooks: Hooks) -> int:
    """Return the disk space that a service's quotas allow, or 0 if it has none or cannot tell now."""
    try:
        return 0 if hooks.promised_disk_bytes is None else int(hooks.promised_disk_bytes())
    except NotReady:
        return 0
