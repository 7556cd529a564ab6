"""A replica's clock, which excludes the time when the replica could not receive messages.

The rules measure with it how long a primary takes. Two things must not count against a primary:

- The replica did not run: SIGSTOP, a suspended machine, swapping. Its inbox filled up meanwhile, and nobody was
  slow.
- The replica was busy. A command that takes it two seconds takes the others about as long, and they may begin later.
  So the rules are told of these two seconds too (TIMER-9).

Nothing is left out because of a dead or lazy primary, as it gives nobody any work. But somebody who keeps all
replicas busy could stop the clock. Therefore at most a minute is left out at once, and three quarters of the time in
the long run.
"""

from __future__ import annotations

from typing import Final

from quorate.runtime.ports import Clock

STANDSTILL: Final = 500_000
"""A wake-up that is later than this, in microseconds, means that the process was suspended."""
LONG_TURN: Final = 20_000
"""Event loop turns of at least this many microseconds are excluded from the clock."""
GRANTED_MAX: Final = 30_000_000
"""Maximum execution time excluded from the clock at once, in microseconds. A longer command may cause a view change."""


class AwakeClock:
    """A clock that excludes time in which the process was suspended or busy."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._left_out = 0
        self._began = 0
        """When the present turn began, by the machine's clock."""
        self._latest = 0
        """This clock's reading at the start of the current event loop turn. It never goes back."""
        self._is_in_turn = False
        self._granted = 0
        """Execution time recently excluded from the clock."""
        self._granted_at = 0

    def now(self) -> int:
        """Return the monotonic time in microseconds, less the excluded time. It is constant during an event loop turn,
        as the whole turn may be excluded afterwards."""
        return self._latest if self._is_in_turn else self._clock.now() - self._left_out

    def wall(self) -> int:
        """Unadjusted time since 1970."""
        return self._clock.wall()

    @property
    def left_out(self) -> int:
        """Total microseconds excluded from `now`."""
        return self._left_out

    def on_time(self, deadline: int) -> int:
        """Return the earliest time at which a turn due at *deadline* could have begun: *deadline*, or the start of the
        last turn if that is later."""
        return max(deadline, self._latest)

    def told(self, began: int) -> None:
        """Record a system time that the native core has seen, so that no later turn gets an earlier one."""
        self._latest = max(self._latest, began - self._left_out)

    def woke(self, deadline: int | None, began: int | None = None) -> int:
        """Start an event loop turn that was due at *deadline*, and exclude any time for which the process was
        suspended. *began* defaults to the system time.

        Return how many microseconds the process stood still."""
        self._began = self._clock.now() if began is None else began
        # A deadline may have passed before the last turn: the process did not stand still since then.
        late = 0 if deadline is None else self._began - self._left_out - self.on_time(deadline)
        if late > STANDSTILL:
            self._left_out += late
        self._latest = self._began - self._left_out
        self._is_in_turn = True
        return late if late > STANDSTILL else 0

    def worked(self) -> int:
        """End the event loop turn. Returns the microseconds excluded from the clock: usually all of a long turn."""
        ended, self._is_in_turn = self._clock.now(), False
        took = ended - self._began
        if took < LONG_TURN:
            return 0
        self._granted = max(0, self._granted - (ended - self._granted_at) * 3 // 8)
        self._granted_at = ended
        left_out = min(took, GRANTED_MAX - self._granted)
        self._granted += left_out
        self._left_out += left_out
        return left_out
