"""Estimates round-trip time and bandwidth, for replicas and clients. Pure.

Every wait is a fixed time from the settings, which is enough within one site, plus what an `Estimate` says. Times are
microseconds, and `timeout` is `view_change_timeout_ms`.

LINK-2  The time for a round trip is 1.5 times the shortest of the last four, and at most half a timeout. The time for
        bytes is twice what the last large answers took, and at most four timeouts. Without such answers it is one round
        trip for each 64 KiB, as TCP needs for a small window. Within one site both are 0.
LINK-3  A peer can be slow on purpose. So its link counts for at most 16 times the (f + 1)-th slowest link, which is no
        slower than some link to a correct replica. Within one site a liar gains nothing.
LINK-12 A link's length is its shortest round trip, once two others came close to that: a busy peer's delays scatter.
        Links are long if the (f + 1)-th longest has 15 ms. Then a primary proposes, and a client sends, once in each
        eighth of that round trip, without waiting for what is in progress.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

BLOCK_BYTES: Final = 64 << 10
NEAR: Final = 5_000
"""Threshold for both round trip and block transfer time below which a link counts as local."""
SAMPLES: Final = 4
SAMPLE_BYTES: Final = 4 * BLOCK_BYTES
"""Minimum size of a bandwidth sample. With less, a brief stall would look like a slow link."""
BANDWIDTH_LASTS: Final = 60_000_000
"""Lifetime of a bandwidth estimate, as large answers are too rare to correct it."""
CARRYING_TIMEOUTS: Final = 4
UNEVEN: Final = 16
"""Maximum ratio of one link's estimate to that of the (f + 1)-th slowest link. It allows round trips of 20 ms and 300
ms in one cluster."""
LONG_ROUND_TRIP: Final = 15_000
SENDS_PER_ROUND_TRIP: Final = 8
FASTEST_KEPT: Final = 3


class Estimate(NamedTuple):
    """The network delay to add to a timeout."""

    round_trip: int = 0
    block_time: int = 0
    """Time to transfer `BLOCK_BYTES`."""
    carrying_max: int = 0

    def carrying(self, size: int) -> int:
        """Return the time to transfer *size* bytes."""
        return min(size * self.block_time // BLOCK_BYTES, self.carrying_max)

    def answering(self, size: int) -> int:
        """Return the time for a request and its response, of *size* bytes in total."""
        return self.round_trip + self.carrying(size)


NEARBY: Final = Estimate()
"""The estimate of zero network delay, for local or unmeasured links."""


class _Carried(NamedTuple):
    size: int
    took: int
    at: int


class Estimator:
    """Derives an `Estimate` from response times (LINK-2)."""

    def __init__(self, timeout: int) -> None:
        self._timeout = timeout
        self._round_trips: deque[int] = deque(maxlen=SAMPLES)
        self._carried: deque[_Carried] = deque(maxlen=SAMPLES)
        self.shortest = 0
        """The shortest of the last round trips."""
        self.estimate = NEARBY

    def note(self, took: int, size: int, now: int) -> None:
        """Record a response that took *took* microseconds and transferred *size* bytes."""
        if size < SAMPLE_BYTES:
            self._round_trips.append(took)
            self.shortest = min(self._round_trips)
        else:
            self._carried.append(_Carried(size, max(0, took - self.shortest), now))
        while self._carried and now > self._carried[0].at + BANDWIDTH_LASTS:
            self._carried.popleft()
        self.estimate = self._estimate() if self.shortest >= NEAR or self._carried else NEARBY

    def _estimate(self) -> Estimate:
        round_trip = min(3 * self.shortest // 2, self._timeout // 2) if self.shortest >= NEAR else 0
        carrying_max = CARRYING_TIMEOUTS * self._timeout
        if not self._carried:
            return Estimate(round_trip, round_trip, carrying_max)
        block_time = sum(one.took for one in self._carried) * BLOCK_BYTES // sum(one.size for one in self._carried)
        if not round_trip and block_time < NEAR:
            return NEARBY
        return Estimate(round_trip, min(2 * block_time, carrying_max), carrying_max)


def believed(measured: Mapping[int, Estimate], faults: int) -> tuple[Estimate, dict[int, Estimate]]:
    """LINK-3: bound the link estimates, so that faulty peers cannot inflate them.

    Return the (f + 1)-th slowest estimate as a baseline, and each peer's estimate clamped between the baseline and
    `UNEVEN` times the baseline.
    """
    if len(measured) <= faults:
        return NEARBY, {}
    columns = [sorted(column, reverse=True) for column in zip(*measured.values(), strict=True)]
    usual = Estimate(*(column[faults] for column in columns))
    return usual, {
        peer: Estimate(*(min(max(own, bound), UNEVEN * bound) for own, bound in zip(estimate, usual, strict=True)))
        for peer, estimate in measured.items()
    }


def length_of(fastest: Sequence[int]) -> int | None:
    """LINK-12: return a link's round trip without load, from its shortest ones, or None if these may be due to load."""
    is_steady = len(fastest) == FASTEST_KEPT and 4 * fastest[-1] <= 5 * fastest[0]
    return fastest[0] if is_steady or (fastest and fastest[0] < LONG_ROUND_TRIP) else None


def largest_confirmed(values: Iterable[int], faults: int) -> int:
    """Return the (f + 1)-th largest value, which faulty replicas cannot inflate, or 0 if there are too few."""
    largest = sorted(values, reverse=True)
    return largest[faults] if len(largest) > faults else 0


def spacing_for(round_trip: int) -> int:
    """LINK-12: return the pause between two batches or requests on links with this round trip; 0 unless it is long."""
    return round_trip // SENDS_PER_ROUND_TRIP if round_trip >= LONG_ROUND_TRIP else 0
