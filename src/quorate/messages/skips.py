"""What is left out of a batch, by an operator (GUARD-4) or by the replicas' vote (STUCK-4).

An operation's *position* is its index among all operations of the batch's requests, from 0.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

TICK: Final = -1
"""The position of the service's tick, which runs before the operations."""
NOWHERE: Final = -2
"""The position while neither an operation nor the tick is running."""
QUERY: Final = -3
"""The position while a query is running, outside of any batch."""
FIRST_TIMER: Final = -1000
"""The position of the first timer that a tick fires. The others follow it."""
SHARE_DIGITS: Final = 12
FIRST_SHARE: Final = -(2**49)
"""The position of a key's operations as a whole (STUCK-8) is this plus the key's first `SHARE_DIGITS` hex digits. So
it precedes all others, and a replica that is stuck there has passed nothing."""

Skip = bool | tuple[int, ...]
"""False for nothing, True for the whole batch, or the sorted positions of single operations."""


class Stance(IntEnum):
    """What a replica says about an operation: that it is stuck, or its vote."""

    STUCK = 0
    DROP = 1
    RUN = 2


class StuckRecord(NamedTuple):
    """A replica's durable record of an operation that it could not finish (STUCK-1)."""

    sequence_number: int
    digest: bytes
    position: int
    cause: str
    stance: Stance = Stance.STUCK
    """This replica's stance, or the outcome once there is a certificate."""
    certificate: tuple[bytes, ...] = ()
    """The frames of a quorum of equal votes."""
    round: int = 0
    """The number of the vote, from 1 on. It is 0 before state format 6, where there is only one."""
    earlier: tuple[bytes, ...] = ()
    """The certificate of the previous round, for peers that still wait for it."""

    @property
    def is_final(self) -> bool:
        """Whether the vote has ended."""
        return bool(self.certificate)

    @property
    def operation(self) -> tuple[int, bytes, int]:
        """The operation's identity."""
        return self.sequence_number, self.digest, self.position

    @property
    def is_dropped(self) -> bool:
        """Whether a quorum has voted to drop the operation."""
        return self.is_final and self.stance is Stance.DROP

    @property
    def has_next_round(self) -> bool:
        """Whether a quorum has voted to run the operation again, with a limit."""
        return self.round > 0 and self.is_final and self.stance is Stance.RUN

    def describe(self) -> str:
        """Explain to an operator why the replica waits."""
        name = label(self.sequence_number, self.position)
        return (
            f"operation {name} is stuck: {self.cause}. It is dropped once all replicas are stuck on it, so start those "
            f"that are down. If that does not help and none has finished it, run `quorate skip DIR {name}`"
        )


def share_of(client: bytes) -> int:
    """Return the position of a key's operations as a whole."""
    return FIRST_SHARE + int.from_bytes(client[: SHARE_DIGITS // 2])


def is_share(position: int) -> bool:
    """Whether a position comes from `share_of`."""
    return position < FIRST_TIMER


def covers(skip: Skip, position: int) -> bool:
    """Whether *skip* leaves out the operation at *position*. The tick includes its timers."""
    return skip if isinstance(skip, bool) else position in skip or (FIRST_TIMER <= position < QUERY and TICK in skip)


def merged(first: Skip, second: Skip) -> Skip:
    """Return the union of two skips."""
    if first is True or second is True:
        return True
    return tuple(sorted({*(first or ()), *(second or ())})) or False


def label(sequence_number: int, position: int) -> str:
    """Name an operation as `quorate skip` accepts it: 1207.3, 1207.tick, 1207.timer0, 1207.client5f0c11d2a9e4, or 1207
    without a position."""
    if position == NOWHERE:
        return str(sequence_number)
    if is_share(position):
        return f"{sequence_number}.client{position - FIRST_SHARE:0{SHARE_DIGITS}x}"
    if position < QUERY:
        return f"{sequence_number}.timer{position - FIRST_TIMER}"
    return f"{sequence_number}.{'tick' if position == TICK else position}"
