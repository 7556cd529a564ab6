"""Timestamps for opening sessions, and the client's estimate of the current view. No I/O."""

from __future__ import annotations

from typing import Final

from quorate.core.quorum import quorums_of

OPENING_TICKS: Final = 2048
"""Ticks per microsecond in opening timestamps. This leaves room for random bits until the year 2112."""
CHANCE_BITS: Final = 21
NUMBER_MAX: Final = 2**63 - 1
"""The largest session or timestamp."""


def opening_timestamp(wall: int, chance: int) -> int:
    """Return a session-opening timestamp in ticks: wall-clock milliseconds, with *chance* as the low bits. So two
    processes that share a key and start together hardly ever use the same timestamp."""
    return (wall * OPENING_TICKS >> CHANCE_BITS << CHANCE_BITS) + chance


class Openings:
    """Generates timestamps for session-opening requests. They follow the wall clock at the start, and then the
    monotonic clock."""

    def __init__(self, first: int, step: int, ticks: int) -> None:
        self._first = first
        self._ticks = ticks
        self._step = step
        self._started: int | None = None
        self._least = first

    def next(self, now: int) -> int:
        """Return a strictly increasing session-opening timestamp."""
        if self._started is None:
            self._started = now
        timestamp = max(self._least, self._first + (now - self._started) * self._ticks)
        self._first, self._started, self._least = timestamp, now, timestamp + 1  # a clock that was behind catches up
        return timestamp

    def pass_by(self, known: int) -> None:
        """Make future timestamps larger than *known*, a session-opening timestamp that the replicas have seen."""
        self._least = max(self._least, known + self._step)


class Views:
    """Estimates the current view from the replicas' replies."""

    def __init__(self, replica_count: int, first: int = 0) -> None:
        self._faults = quorums_of(replica_count).faults
        self._latest = [first] * replica_count
        self.believed = first
        """The estimated current view: the (f + 1)-th largest that replicas have reported. At least one correct replica
        has reached it, whatever f faulty ones claim (B13). It never decreases.
        """

    def state(self, replica: int, view: int) -> None:
        """Record the view in a replica's authenticated reply."""
        if view > self._latest[replica]:
            self._latest[replica] = view
            self.believed = sorted(self._latest, reverse=True)[self._faults]


def number_of(results: tuple[bytes | None, ...]) -> int | None:
    """Decode a session number or opening timestamp from eight big-endian bytes. Returns None if invalid."""
    if len(results) != 1 or results[0] is None or len(results[0]) != 8:
        return None
    number = int.from_bytes(results[0], "big")
    return number if 0 < number <= NUMBER_MAX else None
