"""The queue of waiters that `Lock`, `Semaphore` and file locks share.

A place is a short lease, which its waiter renews. The lock is never granted to a waiter in its absence, because a dead
one would then hold it for a whole lease: it is only kept free for the waiter. Times are in microseconds.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile
from typing import Final, Generic, TypeVar

from msgspec import Struct

T = TypeVar("T")

PLACE_MICROSECONDS: Final = 4_000_000
RENEWAL_SECONDS: Final = 1.0
LEAVE_SECONDS: Final = 1.0
"""Timeout for telling the replicas that a waiter has given up."""
PLACES_MAX: Final = 1024
PLACES_PER_CLIENT: Final = 16
"""Maximum places per client and lock. Further waiters queue locally, so that thousands of tasks do not all renew."""


class Waiter(Struct, Generic[T], frozen=True, array_like=True):
    """A place in a queue."""

    ticket: T
    """Identifies the waiter."""
    expires: int
    waited: int = 0
    """The time from joining to the last renewal."""


def join(queue: Sequence[Waiter[T]], ticket: T, now: int) -> list[Waiter[T]]:
    """Renew the place of *ticket*, or add one at the end if there is room."""
    joined, index, expires = list(queue), len(ahead_of(queue, ticket)), now + PLACE_MICROSECONDS
    if index < len(queue):
        joined[index] = Waiter(ticket, expires, queue[index].waited + expires - queue[index].expires)
    elif index < PLACES_MAX:
        joined.append(Waiter(ticket, expires))
    return joined


def leave(queue: Sequence[Waiter[T]], ticket: T) -> list[Waiter[T]]:
    """Remove the place of *ticket*, if it has one."""
    return [waiter for waiter in queue if waiter.ticket != ticket]


def expire(queue: Sequence[Waiter[T]], now: int) -> list[Waiter[T]]:
    """Remove the places that were not renewed in time."""
    return [waiter for waiter in queue if now < waiter.expires]


def next_expiry(queue: Sequence[Waiter[T]]) -> int | None:
    """Return the earliest expiry in the queue, or None if it is empty."""
    return min((waiter.expires for waiter in queue), default=None)


def ahead_of(queue: Sequence[Waiter[T]], ticket: T | None) -> list[T]:
    """The tickets that are served before *ticket*: all of them, if it has no place."""
    return list(takewhile(lambda other: other != ticket, (waiter.ticket for waiter in queue)))
