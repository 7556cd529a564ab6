"""What is left out of a batch, by an operator (GUARD-4) or by the replicas' vote.

An operation's *position* is its index among all operations of the batch's requests, from 0.
"""

from __future__ import annotations

from typing import Final

TICK: Final = -1
"""The position of the service's tick, which runs before the operations."""
NOWHERE: Final = -2
"""The position while neither an operation nor the tick is running."""

Skip = bool | tuple[int, ...]
"""False for nothing, True for the whole batch, or the sorted positions of single operations."""


def covers(skip: Skip, position: int) -> bool:
    """Whether *skip* leaves out the operation at *position*."""
    return skip if isinstance(skip, bool) else position in skip


def merged(first: Skip, second: Skip) -> Skip:
    """Return the union of two skips."""
    if first is True or second is True:
        return True
    return tuple(sorted({*(first or ()), *(second or ())})) or False


def label(sequence_number: int, position: int) -> str:
    """Name an operation as `quorate skip` accepts it: 1207.3, 1207.tick, or 1207 if the position is unknown."""
    if position == NOWHERE:
        return str(sequence_number)
    return f"{sequence_number}.{'tick' if position == TICK else position}"
