"""The free space of simulated disks (`Plan.rooms`)."""

from __future__ import annotations

from random import Random
from typing import Final

from quorate.contract.hooks import Hooks
from quorate.core.replica import Replica
from quorate.core.reserve import RESERVE_MAX, Space, promised_bytes
from quorate.lab.sim.plan import Plan

MEASUREMENTS_PER_ROOM: Final = 4
_AMPLE: Final = 1 << 30
_ROOMS: Final = (-1, 20, 80, 400, 8000, _AMPLE, 1 << 40)
"""Amounts of free disk space to choose from, in bytes. A few operations exhaust the small ones."""


def draw_rooms(random: Random) -> tuple[int, ...]:
    """Generate a sequence of free space values. The last is ample, so that the run can finish."""
    return (*random.choices(_ROOMS, k=random.randint(2, 6)), _AMPLE)


class _SimulatedSpace(Space):
    @property
    def headroom(self) -> int:
        """The free space without any of the reserve, so that a simulation's few bytes can exhaust it."""
        return max(0, self.room)


class SpaceWatch:
    """Reports free disk space to one replica, as `runtime.disk.space_watch` does."""

    def __init__(self, plan: Plan, hooks: Hooks) -> None:
        self._hooks = hooks
        self._rooms = plan.rooms
        self._period = max(1, plan.safety // max(1, len(plan.rooms)))
        self._due = 0

    def measure(self, replica: Replica, time: int, now: int, wall: int) -> None:
        """Measure free space if due at simulated *time*. *now* and *wall* are the replica's clocks."""
        if not self._rooms or time < self._due:
            return
        self._due = time + self._period // MEASUREMENTS_PER_ROOM
        room = self._rooms[min(time // self._period, len(self._rooms) - 1)]
        space = _SimulatedSpace(room, RESERVE_MAX, promised=promised_bytes(self._hooks), grown=replica.grown_on_disk())
        if replica.must_note_space(space):
            replica.note_space(space, now, wall)
