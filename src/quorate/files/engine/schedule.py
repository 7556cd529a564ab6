"""When the service has work of its own. It is one small row, because a replica asks for it before every batch."""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from quorate.files.engine.transaction import Table, Transaction

AT_ONCE: Final = 0
PAUSE: Final = 10_000
"""The microseconds between two slices of long work."""


class Chore(IntEnum):
    """A kind of work."""

    RECLAIM = 0
    LEASES = 1
    WAITERS = 2
    KEPT_FILES = 3
    REMOVAL = 4


_DEADLINES: Final = Table("schedule", dict[Chore, int], {})


def deadlines(tx: Transaction) -> dict[Chore, int]:
    """The agreed time of each chore that is waiting, in microseconds."""
    return _DEADLINES.get(tx)


def plan(tx: Transaction, chore: Chore, time: int | None) -> None:
    """Set the time of a chore; None: there is nothing to do."""
    others = {other: when for other, when in deadlines(tx).items() if other is not chore}
    _DEADLINES.put(tx, others if time is None else {**others, chore: time})
