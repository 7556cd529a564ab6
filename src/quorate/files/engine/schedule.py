"""Deadlines of the service's background tasks. They share one small row, as it is read before every batch."""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from quorate.files.engine.transaction import Table, Transaction

AT_ONCE: Final = 0
PAUSE: Final = 10_000
"""Delay between two batches of a long background task, in microseconds."""


class Chore(IntEnum):
    """A kind of background task."""

    RECLAIM = 0
    LEASES = 1
    WAITERS = 2
    KEPT_FILES = 3
    REMOVAL = 4


_DEADLINES: Final = Table("schedule", dict[Chore, int], {})


def deadlines(tx: Transaction) -> dict[Chore, int]:
    """Return the deadline of each scheduled task, in microseconds of agreed time."""
    return _DEADLINES.get(tx)


def plan(tx: Transaction, chore: Chore, time: int | None) -> None:
    """Schedule a task for *time*, or cancel it if that is None."""
    others = {other: when for other, when in deadlines(tx).items() if other is not chore}
    _DEADLINES.put(tx, others if time is None else {**others, chore: time})
