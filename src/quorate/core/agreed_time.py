"""The agreed time: the deterministic clock that services see (OSDI'99 6.2). Pure.

TIME-1  It is the time that the primary proposes with a batch, or a microsecond more than the last one. So it never goes
        back by itself.
TIME-3  If the clocks were ahead for a while, the agreed time is ahead of them afterwards. It then goes on with the
        clocks, at seven eighths of their pace, until they have caught up. If they jump again meanwhile, the jump does
        not count as elapsed time (from state format 3 on). To tell a jump from a pause, the primary orders a tick twice
        a minute.
TIME-4  Administrators can end TIME-3 early: the agreed time becomes the latest proposed time. Pending deadlines move
        back by the same amount, so they keep their remaining time.

Example for TIME-3: for a moment all clocks were an hour ahead, then they are right again. With TIME-1 alone the agreed
time would stand still for an hour, and no key would expire. With TIME-3 a key that is to live for 7 seconds lives for
8, and after eight hours agreed time and clocks are equal.

A lying primary cannot use this to drive the time forward. To begin with TIME-3 it has to propose a time that is far
behind the agreed one, and correct replicas accept that only if their own clocks say so too (`is_doubtful`). After that
only times above all earlier proposals count, unless one is ten minutes below them: `clock_skew_ms` has to be less than
half of that.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate import features

SECOND: Final = 1_000_000
AHEAD_MAX: Final = 60 * SECOND
"""If a proposed time is more than this far behind the agreed time, the clocks are assumed to have been set back. A
smaller difference soon disappears by itself."""
STEP_MAX: Final = 60 * SECOND
STEP_BACK_MAX: Final = 600 * SECOND
"""While the agreed time is ahead of the clocks, a larger step between two batches (forward, backward) counts as a clock
jump."""


class AgreedTime(NamedTuple):
    """The replicated clock, in microseconds since 1970."""

    now: int
    proposed: int = 0
    """The latest time that was proposed since the clocks were set back; 0: agreed time and clocks are equal."""

    @property
    def clock(self) -> int:
        """The time on the replicas' clocks. It differs from `now` only during TIME-3."""
        return self.proposed or self.now

    def is_halted(self, wall: int) -> bool:
        """Whether the agreed time is stalled because the clocks were set back and no batch has shown that yet."""
        return not self.proposed and self.now - wall > AHEAD_MAX

    def has_jumped(self, wall: int) -> bool:
        """Whether the clocks, which were set back, have jumped since the last batch."""
        return not -STEP_BACK_MAX <= wall - self.proposed <= STEP_MAX

    def until_tick(self, wall: int) -> int:
        """Return the microseconds until an empty batch is needed, so that idle time is not mistaken for a clock jump
        (TIME-3)."""
        return 0 if self.has_jumped(wall) else max(0, self.proposed + STEP_MAX // 2 - wall)

    def reset(self) -> AgreedTime:
        """TIME-4: reset to the latest proposed time. `is_doubtful` keeps a faulty primary from choosing that time."""
        return AgreedTime(self.clock)

    def after(self, proposed: int, state_format: int) -> AgreedTime:
        """Return the agreed time after a batch with timestamp *proposed*. The null request has time 0."""
        if proposed >= self.now or state_format < features.TIME_AFTER_CLOCK_ERRORS:
            return AgreedTime(proposed if proposed > self.now else self.now + 1)
        if not self.proposed:
            return AgreedTime(self.now + 1, proposed if self.is_halted(proposed) else 0)
        if state_format >= features.CLOCK_JUMPS and proposed and self.has_jumped(proposed):
            return AgreedTime(self.now + 1, proposed)
        passed = max(0, proposed - self.proposed)
        return AgreedTime(self.now + max(1, passed * 7 // 8), max(self.proposed, proposed))


def is_doubtful(agreed: int, proposed: int, wall: int, skew: int) -> bool:
    """Whether a proposal implies that the clocks were set back, but the local clock disagrees. Time 0 is no exception:
    only a NEW-VIEW orders the null request, and a primary never proposes it."""
    return agreed - proposed > AHEAD_MAX and wall - proposed > skew
