"""Replicated classes that come with Quorate: `Dict`, `Set`, `Counter`, `Lock`, `Semaphore`, `Election` and `Queue`.

Every service with replicated classes has them. `quorate up --service objects` serves them alone. They use the public
interface only, so each of them is also an example.

    with quorate.connect_sync("quorate-data/client") as cluster:
        prices = cluster.open(quorate.Dict[str, int], "prices")
        prices.set("apples", 5)

Times end by the agreed time of the replicas. The clocks of the clients do not matter.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Generic, TypeVar

import quorate

K = TypeVar("K")
V = TypeVar("V")
T = TypeVar("T")


@quorate.replicated
class Dict(Generic[K, V]):
    """A dictionary of any size, in the order in which the keys came."""

    entries: quorate.Map[K, V] = quorate.Map()

    def set(self, key: K, value: V) -> None:
        """Set the value of a key."""
        self.entries[key] = value

    @quorate.reads
    def get(self, key: K) -> V | None:
        """The value of a key; None: there is none."""
        return self.entries.get(key)

    def delete(self, key: K) -> bool:
        """Remove a key. Returns whether it was there."""
        is_there = key in self.entries
        if is_there:
            del self.entries[key]
        return is_there

    def compare_and_set(self, key: K, expected: V | None, value: V) -> bool:
        """Set the value of a key if it is still the expected one; None: if there is none. Returns whether it was."""
        is_expected = self.entries.get(key) == expected
        if is_expected:
            self.entries[key] = value
        return is_expected

    @quorate.reads
    def items(self) -> list[tuple[K, V]]:
        """All keys and values."""
        return list(self.entries.items())

    @quorate.reads
    def size(self) -> int:
        """How many keys there are."""
        return len(self.entries)


@quorate.replicated
class Set(Generic[T]):
    """A set of any size, in the order in which the items came."""

    entries: quorate.Map[T, bool] = quorate.Map()

    def add(self, item: T) -> bool:
        """Add an item. Returns whether it is new."""
        is_new = item not in self.entries
        if is_new:
            self.entries[item] = True
        return is_new

    def remove(self, item: T) -> bool:
        """Remove an item. Returns whether it was there."""
        return self.entries.pop(item, False)

    @quorate.reads
    def has(self, item: T) -> bool:
        """Whether an item is there."""
        return item in self.entries

    @quorate.reads
    def items(self) -> list[T]:
        """All items."""
        return list(self.entries)

    @quorate.reads
    def size(self) -> int:
        """How many items there are."""
        return len(self.entries)


@quorate.replicated
class Counter:
    """A number that many clients change."""

    total: int = 0

    def add(self, amount: int = 1) -> int:
        """Add a number. Returns the new total."""
        self.total += amount
        return self.total

    @quorate.reads
    def value(self) -> int:
        """The total."""
        return self.total


@dataclass(frozen=True)
class Grant:
    """A lock or a place, until it is released or its time is up."""

    token: int
    """Larger than that of every earlier grant, also after a restore."""
    until: datetime


def _is_from_before_a_restore(token: int) -> bool:
    """Then somebody else may have had a later token, in the history that was lost."""
    return token < quorate.next_token(0)


@quorate.replicated
class Lock:
    """A lock that ends by itself. **Whatever it protects must refuse tokens below the highest that it has seen.**

    Otherwise this can happen: a client gets the lock and stands still for a minute. Its time is up, another client gets
    the lock, and then the first one wakes up and writes too.

    A grant from before a restore keeps others out until it is released or its time is up, but counts as ended."""

    token: int = 0
    until: datetime | None = None

    def acquire(self, seconds: float) -> Grant | None:
        """Get the lock for so many seconds; None: somebody else has it."""
        if self.until is not None and quorate.now() < self.until:
            return None
        self.token = quorate.next_token(self.token)
        self.until = quorate.now() + timedelta(seconds=seconds)
        return Grant(self.token, self.until)

    def renew(self, token: int, seconds: float) -> Grant | None:
        """Keep the lock for so many seconds from now; None: it has ended."""
        if token != self.token or self.until is None or quorate.now() >= self.until:
            return None
        if _is_from_before_a_restore(token):
            return None
        self.until = quorate.now() + timedelta(seconds=seconds)
        return Grant(token, self.until)

    def release(self, token: int) -> bool:
        """Give the lock back. Returns whether it was still held with this token."""
        is_held = token == self.token and self.until is not None and quorate.now() < self.until
        if is_held:
            self.until = None
        return is_held and not _is_from_before_a_restore(token)


@quorate.replicated
class Semaphore:
    """A number of places, each of which ends by itself. What `Lock` says of tokens holds here too."""

    places: int = 1
    token: int = 0
    taken: dict[int, datetime] = {}  # noqa: RUF012 - each object gets its own

    def resize(self, places: int) -> None:
        """Set how many places there are. Those that are taken stay taken."""
        if places < 1:
            raise ValueError("a semaphore has at least one place")
        self.places = places

    def acquire(self, seconds: float) -> Grant | None:
        """Get a place for so many seconds; None: all are taken."""
        self.taken = {token: until for token, until in self.taken.items() if quorate.now() < until}
        if len(self.taken) >= self.places:
            return None
        self.token = quorate.next_token(self.token)
        self.taken[self.token] = quorate.now() + timedelta(seconds=seconds)
        return Grant(self.token, self.taken[self.token])

    def release(self, token: int) -> bool:
        """Give a place back. Returns whether it was still taken with this token."""
        until = self.taken.pop(token, None)
        return until is not None and quorate.now() < until and not _is_from_before_a_restore(token)


@dataclass(frozen=True)
class Leader:
    """Who leads, and until when."""

    name: str
    term: int
    """Larger than that of every earlier leader. It serves as the token of a lock."""
    until: datetime


@quorate.replicated
class Election:
    """At most one leader at a time. A leader stands again before its time is up, for example every third of it."""

    leader: Leader | None = None
    terms: int = 0

    def stand(self, name: str, seconds: float) -> Leader:
        """Become the leader for so many seconds, or stay it, if nobody else leads. Returns who leads now."""
        now = quorate.now()
        if self.leader is not None and now < self.leader.until and _is_from_before_a_restore(self.terms):
            self.terms = quorate.next_token(self.terms)
            self.leader = Leader(self.leader.name, self.terms, self.leader.until)
        if self.leader is None or now >= self.leader.until:
            self.terms = quorate.next_token(self.terms)
        elif self.leader.name != name:
            return self.leader
        self.leader = Leader(name, self.terms, now + timedelta(seconds=seconds))
        return self.leader

    def resign(self, name: str) -> bool:
        """Lead no longer. Returns whether this one led."""
        is_leader = self.leader is not None and self.leader.name == name and quorate.now() < self.leader.until
        if is_leader:
            self.leader = None
        return is_leader and not _is_from_before_a_restore(self.terms)


@dataclass
class Taken(Generic[T]):
    """An item that somebody works at."""

    number: int
    item: T
    tries: int
    """How often it was taken, this time included."""
    until: datetime


@quorate.replicated
class Queue(Generic[T]):
    """A queue of work. An item that is taken is hidden, and comes back if it is not done in time.

    An item that was taken `tries_max` times without being done is put aside: see `failed`."""

    tries_max: int = 5
    numbers: int = 0
    waiting: quorate.Map[int, tuple[T, int]] = quorate.Map()
    hidden: quorate.Map[int, Taken[T]] = quorate.Map()
    aside: quorate.Map[int, T] = quorate.Map()
    returns: datetime | None = None

    def put(self, item: T) -> int:
        """Add an item at the end. Returns its number, which no other item had, not even before a restore."""
        self.numbers = quorate.next_token(self.numbers)
        self.waiting[self.numbers] = (item, 0)
        return self.numbers

    def take(self, seconds: float) -> Taken[T] | None:
        """The first item that waits, for so many seconds; None: there is none. Call `done` with its number later."""
        self._bring_back()
        for number, (item, tries) in self.waiting.items():
            del self.waiting[number]
            until = quorate.now() + timedelta(seconds=seconds)
            taken = self.hidden[number] = Taken(number, item, tries + 1, until)
            self.returns = until if self.returns is None else min(self.returns, until)
            return taken
        return None

    def done(self, number: int) -> bool:
        """An item is done. Returns False if its time was up before: then somebody else may have taken it too."""
        self._bring_back()
        return self.hidden.pop(number, None) is not None

    @quorate.reads
    def size(self) -> int:
        """How many items wait or are worked at."""
        return len(self.waiting) + len(self.hidden)

    @quorate.reads
    def failed(self) -> list[tuple[int, T]]:
        """The items that were put aside, with their numbers."""
        return list(self.aside.items())

    def retry(self, number: int) -> bool:
        """Let an item that was put aside wait again. Returns whether there is one with this number."""
        if number not in self.aside:
            return False
        self.waiting[number] = (self.aside.pop(number), 0)
        return True

    def _bring_back(self) -> None:
        """Let the items wait again whose time is up."""
        now = quorate.now()
        if self.returns is None or now < self.returns:
            return
        late = [taken for taken in self.hidden.values() if taken.until <= now]
        for taken in late:
            del self.hidden[taken.number]
            if taken.tries < self.tries_max:
                self.waiting[taken.number] = (taken.item, taken.tries)
            else:
                self.aside[taken.number] = taken.item
        self.returns = min((taken.until for taken in self.hidden.values()), default=None)
