"""Checks that the agreed time keeps up with the clocks. A primary may propose stale times for about one timeout before
a view change must replace it. The check applies only to runs with correct clocks and no replica restarts.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from quorate.lab.sim.clock import WALL_START
from quorate.lab.sim.plan import BitRot, ClockJump, Crash, Plan

MILLISECOND: Final = 1_000


class Timeliness:
    """Counts consecutive timeout periods in which a view executes with a stale agreed time."""

    def __init__(self, plan: Plan, accuse: Callable[[str, str], None]) -> None:
        self._settings = plan.settings
        self._accuse = accuse
        is_disturbed = any(isinstance(fault, ClockJump | Crash | BitRot) for fault in plan.faults)
        self._is_judged = not (plan.clocks or plan.takeovers or is_disturbed)
        self._timeouts_max = plan.replicas
        """Number of view-change timeouts for which a stale agreed time is tolerated.

        A primary can omit different backups from each proposal, so each backup sees only some of the stale times.
        """
        self._view = 0
        self._timeouts = 0
        self._next: int | None = None
        """End of the current timeout period, or None if the last agreed time was accurate."""

    def see(self, asked: int, agreed: int, view: int) -> None:
        """Check the *agreed* time of a request submitted at simulation time *asked*. *view* is the highest so far."""
        settings = self._settings
        behind = WALL_START + asked - agreed
        if not self._is_judged or behind <= settings.clock_skew_ms * MILLISECOND or view != self._view:
            self._view, self._timeouts, self._next = view, 0, None
        elif self._next is None or asked >= self._next:
            # Each view change may double a replica's timeout twice.
            timeout = min(settings.view_change_timeout_ms << 2 * min(view, 32), settings.view_change_timeout_max_ms)
            self._timeouts, self._next = self._timeouts + 1, asked + timeout * MILLISECOND
            if self._timeouts > self._timeouts_max + 1:
                self._accuse("agreed time", f"it is {behind / 1e6:.1f} s behind the clocks, and view {view} goes on")
