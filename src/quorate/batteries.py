"""Replicated classes that come with Quorate: `Dict`, `Set`, `Counter`, `Lock`, `Semaphore`, `Election` and `Queue`.

Every service with replicated classes has them. `quorate up --service objects` serves them alone. They use the public
interface only, so each of them is also an example.

    with quorate.connect_sync("quorate-data/client") as cluster:
        prices = cluster.open(quorate.Dict[str, int], "prices")
        prices.set("apples", 5)

Leases and visibility timeouts expire by the agreed time of the replicas. The clocks of the clients do not matter.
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
    """A dictionary of any size, in insertion order. Open it with its types: `quorate.Dict[str, int]`."""

    entries: quorate.Map[K, V] = quorate.Map()

    def set(self, key: K, value: V) -> None:
        """Set the value of a key."""
        self.entries[key] = value

    @quorate.reads
    def get(self, key: K) -> V | None:
        """The value of a key, or None if it is absent."""
        return self.entries.get(key)

    def delete(self, key: K) -> bool:
        """Remove a key. Returns whether it was there."""
        is_there = key in self.entries
        if is_there:
            del self.entries[key]
        return is_there

    def compare_and_set(self, key: K, expected: V | None, value: V) -> bool:
        """Atomically set a key to *value* if its value is *expected*. None expects the key to be absent. Returns
        whether it was set."""
        is_expected = self.entries.get(key) == expected
        if is_expected:
            self.entries[key] = value
        return is_expected

    @quorate.reads
    def items(self) -> list[tuple[K, V]]:
        """All keys with their values. They have to fit into one reply (`reply_bytes_max`)."""
        return list(self.entries.items())

    @quorate.reads
    def size(self) -> int:
        """How many keys there are."""
        return len(self.entries)


@quorate.replicated
class Set(Generic[T]):
    """A set of any size, in insertion order. Open it with its type: `quorate.Set[str]`."""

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
        """All items. They have to fit into one reply (`reply_bytes_max`)."""
        return list(self.entries)

    @quorate.reads
    def size(self) -> int:
        """How many items there are."""
        return len(self.entries)


@quorate.replicated
class Counter:
    """An atomic counter. It begins at 0."""

    total: int = 0

    def add(self, amount: int = 1) -> int:
        """Add *amount*, which may be negative. Returns the new total."""
        self.total += amount
        return self.total

    @quorate.reads
    def value(self) -> int:
        """The total."""
        return self.total


@dataclass(frozen=True)
class Grant:
    """A lease on a `Lock`, or on a permit of a `Semaphore`."""

    token: int
    """The fencing token. It is larger than that of every earlier grant, also after a restore."""
    until: datetime
    """When the lease expires, in the agreed time of the replicas."""


def _is_from_before_a_restore(token: int) -> bool:
    """Then somebody else may have had a later token, in the history that was lost."""
    return token < quorate.next_token(0)


@quorate.replicated
class Lock:
    """A distributed lock. It is a lease: it expires unless it is renewed. Each grant has a fencing token. **The
    protected resource must reject tokens below the highest that it has seen.**

    Otherwise this can happen: a client gets the lock and stands still for a minute. Its lease expires, another client
    gets the lock, and then the first one wakes up and writes too.

    A grant from before a restore keeps others out until it is released or expires, but counts as expired."""

    token: int = 0
    until: datetime | None = None

    def acquire(self, seconds: float) -> Grant | None:
        """Take the lock for *seconds*. Returns None at once if it is held, also by the same client: it neither blocks
        nor is reentrant.

        If the call times out, the lock may be held with a token that nobody knows. It is free again when that lease
        expires."""
        if self.until is not None and quorate.now() < self.until:
            return None
        self.token = quorate.next_token(self.token)
        self.until = quorate.now() + timedelta(seconds=seconds)
        return Grant(self.token, self.until)

    def renew(self, token: int, seconds: float) -> Grant | None:
        """Extend the lease to *seconds* from now. The token stays the same. Returns None if the lease has expired or
        was released."""
        if token != self.token or self.until is None or quorate.now() >= self.until:
            return None
        if _is_from_before_a_restore(token):
            return None
        self.until = quorate.now() + timedelta(seconds=seconds)
        return Grant(token, self.until)

    def release(self, token: int) -> bool:
        """Release the lock. Returns whether it was still held with this token.

        Example: `lock.release(grant.token)`"""
        is_held = token == self.token and self.until is not None and quorate.now() < self.until
        if is_held:
            self.until = None
        return is_held and not _is_from_before_a_restore(token)


@quorate.replicated
class Semaphore:
    """A counting semaphore. It has one permit until `resize` is called. Each permit is a lease with a fencing token, as
    in `Lock`, but cannot be renewed."""

    places: int = 1
    token: int = 0
    taken: dict[int, datetime] = {}  # noqa: RUF012 - each object gets its own

    def resize(self, places: int) -> None:
        """Set the number of permits to *places*. Permits that are held stay valid. Raises ValueError below 1.

        Example: `cluster.open(quorate.Semaphore, "workers").resize(8)`"""
        if places < 1:
            raise ValueError("a semaphore has at least one place")
        self.places = places

    def acquire(self, seconds: float) -> Grant | None:
        """Take a permit for *seconds*. Returns None at once if all are held: it does not block."""
        self.taken = {token: until for token, until in self.taken.items() if quorate.now() < until}
        if len(self.taken) >= self.places:
            return None
        self.token = quorate.next_token(self.token)
        self.taken[self.token] = quorate.now() + timedelta(seconds=seconds)
        return Grant(self.token, self.taken[self.token])

    def release(self, token: int) -> bool:
        """Release a permit. Returns whether it was still held with this token."""
        until = self.taken.pop(token, None)
        return until is not None and quorate.now() < until and not _is_from_before_a_restore(token)


@dataclass(frozen=True)
class Leader:
    """The leader of an `Election`."""

    name: str
    """The name that it gave to `stand`."""
    term: int
    """The fencing token. It is larger than that of every earlier leader."""
    until: datetime
    """When its lease expires, in the agreed time of the replicas."""


@quorate.replicated
class Election:
    """Leader election: there is at most one leader at a time. Leadership is a lease. The leader renews it by calling
    `stand` again before it expires, for example after each third of it."""

    leader: Leader | None = None
    terms: int = 0

    def stand(self, name: str, seconds: float) -> Leader:
        """Make *name* the leader for *seconds*, or renew its lease, unless another one leads. Returns the present
        leader: compare its name with yours. Each candidate needs a name of its own."""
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
        """Give up the leadership. Returns whether *name* was the leader."""
        is_leader = self.leader is not None and self.leader.name == name and quorate.now() < self.leader.until
        if is_leader:
            self.leader = None
        return is_leader and not _is_from_before_a_restore(self.terms)


@dataclass
class Taken(Generic[T]):
    """An item that was taken from a `Queue`."""

    number: int
    """What `put` returned. Pass it to `done`."""
    item: T
    """The item itself."""
    tries: int
    """How often it was taken, this time included."""
    until: datetime
    """When its visibility timeout expires, in the agreed time of the replicas."""


@quorate.replicated
class Queue(Generic[T]):
    """A work queue with at-least-once delivery. Open it with its type: `quorate.Queue[str]`.

    An item that is taken is hidden for a visibility timeout. Unless `done` acknowledges it in that time, it goes back
    to the end of the queue. After five deliveries (`tries_max`) it becomes a dead letter instead: see `failed` and
    `retry`."""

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
        """Take the first waiting item, with a visibility timeout of *seconds*. Returns None at once if none waits: it
        does not block. Call `done` with the item's number when the work is finished."""
        self._bring_back()
        for number, (item, tries) in self.waiting.items():
            del self.waiting[number]
            until = quorate.now() + timedelta(seconds=seconds)
            taken = self.hidden[number] = Taken(number, item, tries + 1, until)
            self.returns = until if self.returns is None else min(self.returns, until)
            return taken
        return None

    def done(self, number: int) -> bool:
        """Acknowledge an item, which removes it. Returns False if it is not taken at present, for example because its
        visibility timeout has expired. If another worker has taken it since, it is acknowledged all the same."""
        self._bring_back()
        return self.hidden.pop(number, None) is not None

    @quorate.reads
    def size(self) -> int:
        """How many items wait or are taken. Dead letters do not count."""
        return len(self.waiting) + len(self.hidden)

    @quorate.reads
    def failed(self) -> list[tuple[int, T]]:
        """The dead letters, with their numbers. An item becomes one with the first `take` or `done` after its last
        visibility timeout."""
        return list(self.aside.items())

    def retry(self, number: int) -> bool:
        """Move a dead letter to the end of the queue, for five more deliveries. Returns whether there was one with this
        number."""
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
