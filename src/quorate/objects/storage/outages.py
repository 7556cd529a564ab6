"""The last outage: a gap in the agreed time in which a timer was due, and no tick ran. Times are monotonic.

A backlog makes timers late too, but then ticks go on, and holders can renew their leases.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.locks.lease_grace import OUTAGE
from quorate.objects.rows import Rows

_KEY: Final = b"\0outage"
"""Row key of the time of the last tick, and of the start and end of the last outage. State format 6 has no such row."""


class Outage(NamedTuple):
    """A span of time without ticks."""

    start: int
    end: int


def last_outage(rows: Rows, first_due: int, now: int) -> Outage:
    """Return the last outage, which may end *now*. *first_due* is the time of the earliest timer."""
    if (row := rows.get(_KEY)) is None:
        return Outage(0, now)  # whatever has made a timer late
    ticked, start, end = row
    if now - (since := max(ticked, first_due)) < OUTAGE:
        return Outage(start, end)
    return Outage(start if first_due < end else since, now)  # timers of the earlier outage may still wait


def note_tick(rows: Rows, first_due: int, now: int) -> None:
    """Record a tick in which a timer is due."""
    rows.put(_KEY, (now, *last_outage(rows, first_due, now)))
