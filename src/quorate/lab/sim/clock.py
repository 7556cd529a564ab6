"""Simulated clocks, with offset, drift and wall clock jumps."""

from __future__ import annotations

from typing import Final

from quorate.lab.sim.plan import ClockPlan

WALL_START: Final = 1_700_000_000_000_000
"""Correct wall clock time at the start of a simulation, in microseconds since 1970."""
_MILLION: Final = 1_000_000


class Clock:
    """Converts between simulation time and a node's clock readings."""

    def __init__(self, plan: ClockPlan) -> None:
        self._drift = plan.drift
        self._offset = WALL_START + plan.offset

    def monotonic(self, time: int) -> int:
        """Return the node's monotonic clock reading at simulation time *time*."""
        return time + time * self._drift // _MILLION

    def wall(self, time: int) -> int:
        """Return the node's wall clock reading at simulation time *time*."""
        return max(0, self.monotonic(time) + self._offset)

    def time_of(self, monotonic: int) -> int:
        """Return the earliest simulation time at which the node's monotonic clock reaches *monotonic*."""
        time = max(0, monotonic * _MILLION // (_MILLION + self._drift) - 1)
        while self.monotonic(time) < monotonic:
            time += 1
        return time

    def jump(self, by: int) -> None:
        """Set the wall clock forward. A negative *by* sets it back."""
        self._offset += by
