"""Replicated classes that come with Quorate: `Dict`, `Set`, `Counter`, `Lock`, `Semaphore`, `Election` and `Queue`.

Every service with replicated classes has them. `quorate up --service objects` serves them alone. What waits, and what
renews a lease, runs in the client: see `quorate.batteries.blocking`.

    with quorate.connect_sync("quorate-data/client") as cluster:
        prices = cluster.open(quorate.Dict[str, int], "prices")
        prices.set("apples", 5)

Leases and visibility timeouts expire by the agreed time of the replicas. The clocks of the clients do not matter. A
timer ends each of them, so that watches hear of it. A timer may run late, so methods that grant or confirm something
look at the time themselves. After an outage, they get a grace period (`objects.coordination.leases`).

While a cluster has state format 1 or 2, `legacy.format_2.batteries` runs in place of the classes with timers. So what
it has stored has no timer, and gets one with the first call that may change it. `Dict`, `Set` and `Counter` run in all
formats: a new field or public method in them would be answered differently by older replicas.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from itertools import takewhile
from typing import Generic, TypeVar

import quorate
from quorate.batteries.blocking import (
    Leased,
    in_steps,
    is_overridden,
    of_client,
    or_else,
    sent_as,
    span_of,
    waits,
    without_last_parameter,
)
from quorate.client.steps import Steps
from quorate.objects.call_context import time_offset
from quorate.objects.coordination import leases
from quorate.objects.coordination.deliveries import Delivering, has_expired, refuse_undeliverable
from quorate.objects.coordination.lock_queues import leave_queue, waiters_ahead
from quorate.objects.declaration.classes import Token
from quorate.objects.proxy.opened import AsStored, method_of, watched_as, without_types
from quorate.objects.wire.calls import stands_for

K = TypeVar("K")
V = TypeVar("V")
T = TypeVar("T")


@quorate.replicated
class Dict(Generic[K, V]):
    """A dictionary of any size, in insertion order. Open it with its types: `quorate.Dict[str, int]`.

    `d[key]`, `d[key] = value`, `del d[key]`, `key in d`, `len(d)` and `for key in d` work as with a `dict`. Each is one
    call, so `d[key] += 1` is not atomic. Iteration gets all keys at once: they have to fit into one reply."""

    entries: quorate.Map[K, V] = quorate.Map()

    def set(self, key: K, value: V) -> None:
        """Set the value of a key."""
        self.entries[key] = value

    def _get(self, key: K, default: V | None = None) -> Steps[V | None]:
        if default is None:
            return (yield quorate.call(self.get, key))  # type: ignore[no-any-return]
        return next(iter((yield from self._found(key))), default)

    @without_last_parameter(_get)
    @quorate.reads
    def get(self, key: K, default: V | None = None) -> V | None:
        """The value of a key, or *default* if it is absent."""
        return self.entries.get(key, default)

    def delete(self, key: K) -> bool:
        """Remove a key. Returns whether it was there."""
        is_there = key in self.entries
        if is_there:
            del self.entries[key]
        return is_there

    def _compare_and_set(self, key: K, expected: V | None, value: V) -> Steps[bool]:
        """Run `compare_and_set` from the client. Only clients can convert a value stored before its class changed, so
        after a mismatch at the replicas the client compares again."""
        is_set = yield quorate.call(self.compare_and_set, key, expected, value)
        if is_set or expected is None or type(expected) in (int, str, bytes):
            return bool(is_set)
        stored, converted = yield AsStored(quorate.call(self.get, key))
        if converted != expected:
            return False
        return bool((yield quorate.call(without_types(self).compare_and_set, key, stored, value)))

    @in_steps(_compare_and_set)
    def compare_and_set(self, key: K, expected: V | None, value: V) -> bool:
        """Atomically set a key to *value* if its value is *expected*. None expects the key to be absent. Returns
        whether it was set."""
        is_expected = stands_for(self.entries.get(key), expected)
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

    @of_client
    def keys(self) -> list[K]:
        """Return all keys. To copy atomically, use `dict(d.items())`: `dict(d)` makes one call per key."""
        return list(iter(self))

    def __reversed__(self) -> Iterator[K]:
        return reversed(self.keys())

    # With `multi_party`, a subclass's overrides close the special methods. These steps then use the public ones.

    def _found(self, key: K) -> Steps[list[V]]:
        value = yield quorate.call(self.get, key)
        if value is not None or not method_of(self.set).types["value"].fits(None):
            return [] if value is None else [value]
        try:
            stored = [(yield quorate.call(self.__getitem__, key))]
        except KeyError:
            return []
        except LookupError:
            stored = [value for other, value in (yield quorate.call(self.items)) if other == key]
        return [value for value in stored if value is None or not is_overridden(self, Dict.get)]  # it may hide a value

    def _get_item(self, key: K) -> Steps[V]:
        for value in (yield from self._found(key)):
            return value
        raise KeyError(key)

    def _has(self, key: K) -> Steps[bool]:
        return bool((yield from self._found(key)))

    def _keys(self) -> Steps[list[K]]:
        return [key for key, _ in (yield quorate.call(self.items))]

    def _delete_item(self, key: K) -> Steps[None]:
        if not (yield quorate.call(self.delete, key)):
            raise KeyError(key)

    @or_else(_get_item, through=get)
    @quorate.reads
    def __getitem__(self, key: K) -> V:
        return self.entries[key]

    @sent_as(set)
    def __setitem__(self, key: K, value: V) -> None:
        self.entries[key] = value

    @in_steps(_delete_item)
    def __delitem__(self, key: K) -> None:
        del self.entries[key]

    @or_else(_has)
    @quorate.reads
    def __contains__(self, key: K) -> bool:
        return key in self.entries

    @or_else(_keys)
    @quorate.reads
    def __iter__(self) -> Iterator[K]:
        return iter(self.entries)

    @sent_as(size)
    @quorate.reads
    def __len__(self) -> int:
        return len(self.entries)


@quorate.replicated
class Set(Generic[T]):
    """A set of any size, in insertion order. Open it with its type: `quorate.Set[str]`.

    `item in s`, `len(s)` and `for item in s` work as with a `set`."""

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

    @sent_as(has)
    @quorate.reads
    def __contains__(self, item: T) -> bool:
        return item in self.entries

    @sent_as(items)
    @quorate.reads
    def __iter__(self) -> Iterator[T]:
        return iter(self.entries)

    @sent_as(size)
    @quorate.reads
    def __len__(self) -> int:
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


@quorate.replicated
class Lock(Leased):
    """A distributed lock. It is a lease: it expires unless it is renewed. Each grant has a fencing token. **The
    protected resource must reject tokens below the highest that it has seen.**

    Otherwise this can happen: a client gets the lock and stands still for a minute. Its lease expires, another client
    gets the lock, and then the first one wakes up and writes too.

    `with lock as held:` and `async with lock as held:` are short for `lock.hold()`.

    A grant from before a restore keeps others out until it is released or expires, but counts as expired."""

    token: Token = 0
    until: datetime | None = None
    timer: int = 0

    @waits
    def acquire(self, seconds: float, *, wait: float | None = 0) -> Grant | None:
        """Take the lock for *seconds*. If it is held, also by the same client, wait for it up to *wait* seconds (None:
        for ever), and then return None. Waiters are served in order, and a call that does not wait comes after them.

        If the call times out, the lock may be held with a token that nobody knows. It is free again when that lease
        expires."""
        until = quorate.now() + span_of(seconds)
        if self._is_held():
            if not self.timer:
                self._end_at(self.until)
            return None
        if waiters_ahead(self):
            return None
        leave_queue(self)
        self.token = quorate.next_token(self.token)
        self._end_at(until)
        return Grant(self.token, until)

    def renew(self, token: int, seconds: float) -> Grant | None:
        """Extend the lease to *seconds* from now. The token stays the same. Returns None if the lease has expired or
        was released."""
        until = quorate.now() + span_of(seconds)
        if token != self.token or not self._is_held() or leases.predates_restore(token):
            return None
        self._end_at(until)
        return Grant(token, until)

    def release(self, token: int) -> bool:
        """Release the lock. Returns whether it was still held with this token.

        Example: `lock.release(grant.token)`"""
        is_held = token == self.token and self._is_held()
        if is_held:
            self._end_at(None)
        return is_held and not leases.predates_restore(token)

    @quorate.reads
    def available(self) -> int:
        """1 if the lock is free, and 0 if it is held or kept for a waiter."""
        return (
            0 if (self.timer and not leases.is_abandoned(self.token)) or self._is_held() or waiters_ahead(self) else 1
        )

    def _is_held(self) -> bool:
        return self.until is not None and leases.is_running(self.token, self.until, self.timer)

    def _end_at(self, until: datetime | None) -> None:
        self.until, self.timer = until, leases.move_timer(self.timer, until, self._expire)

    def _expire(self) -> None:
        self.until, self.timer = None, 0


@quorate.replicated
class Semaphore(Leased):
    """A counting semaphore. It has one permit until `resize` is called. Each permit is a lease with a fencing token, as
    in `Lock`.

    `with semaphore as held:` and `async with semaphore as held:` are short for `semaphore.hold()`."""

    places: int = 1
    token: Token = 0
    taken: dict[int, datetime] = {}  # noqa: RUF012 - each object gets its own
    timer: int = 0

    def resize(self, places: int) -> None:
        """Set the number of permits to *places*. Permits that are held stay valid. Raises ValueError below 1.

        Example: `cluster.open(quorate.Semaphore, "workers").resize(8)`"""
        if places < 1:
            raise ValueError("a semaphore has at least one place")
        self.places = places

    @waits
    def acquire(self, seconds: float, *, wait: float | None = 0) -> Grant | None:
        """Take a permit for *seconds*. If all are held, wait for one up to *wait* seconds (None: for ever), and then
        return None. Waiters are served in order."""
        until = quorate.now() + span_of(seconds)
        if len(self._held()) + waiters_ahead(self) >= self.places:
            if not self.timer:
                self._expire()
            return None
        leave_queue(self)
        self.token = quorate.next_token(self.token)
        self.taken[self.token] = until + time_offset()
        leases.move_permit_timer(self, self.token, until, self._expire)
        self._expire()
        return Grant(self.token, until)

    def renew(self, token: int, seconds: float) -> Grant | None:
        """Extend the lease of a permit to *seconds* from now. Returns None if it has expired or was released."""
        until = quorate.now() + span_of(seconds)
        if token not in self._held() or leases.predates_restore(token):
            return None
        self.taken[token] = until + time_offset()
        leases.move_permit_timer(self, token, until, self._expire)
        self._expire()
        return Grant(token, until)

    def release(self, token: int) -> bool:
        """Release a permit. Returns whether it was still held with this token."""
        if token not in self.taken:
            return False
        was_held = token in self._held()
        del self.taken[token]
        leases.move_permit_timer(self, token, None, self._expire)
        self._expire()
        return was_held and not leases.predates_restore(token)

    @quorate.reads
    def available(self) -> int:
        """How many permits are free, and not kept for waiters."""
        held = self._held() if self.taken and not self.timer else self.taken  # a read of the time would be ordered
        return max(0, self.places - sum(not leases.is_abandoned(token) for token in held) - waiters_ahead(self))

    def _held(self) -> dict[int, datetime]:
        now = quorate.now() + time_offset()  # monotonic, because before format 5 permits have no timers
        return {
            token: until
            for token, until in self.taken.items()
            if (now < until or leases.has_grace(leases.permit_timer(self, token))) and not leases.is_abandoned(token)
        }

    def _expire(self) -> None:
        """Drop the permits whose time is up, and set the timer for the next one."""
        self.taken = self._held()
        now, offset = quorate.now(), time_offset()
        first = min((until - offset for until in self.taken.values() if now + offset < until), default=None)
        self.timer = leases.move_timer(self.timer, first, self._expire, quorate.call_at)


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
    `stand` again before it expires, for example after each third of it.

    `cluster.watch(election)` yields its field `leader`, which is None once the lease has ended."""

    leader: Leader | None = None
    terms: Token = 0
    timer: int = 0

    def stand(self, name: str, seconds: float) -> Leader:
        """Make *name* the leader for *seconds*, or renew its lease, unless another one leads. Returns the present
        leader: compare its name with yours. Each candidate needs a name of its own."""
        until, present = quorate.now() + span_of(seconds), self._present()
        if present is None or leases.predates_restore(self.terms):
            self.terms = quorate.next_token(self.terms)
        if present is not None and present.name != name:
            name, until = present.name, present.until
        leader = Leader(name, self.terms, until)
        if leader != self.leader or not self.timer:
            self.leader, self.timer = leader, leases.move_timer(self.timer, until, self._expire)
        return leader

    def resign(self, name: str) -> bool:
        """Give up the leadership. Returns whether *name* was the leader."""
        present = self._present()
        if present is None or present.name != name:
            return False
        self._expire()
        return not leases.predates_restore(self.terms)

    def _present(self) -> Leader | None:
        is_led = self.leader is not None and leases.is_running(self.leader.term, self.leader.until, self.timer)
        return self.leader if is_led else None

    def _expire(self) -> None:
        self.leader, self.timer = None, leases.move_timer(self.timer, None, self._expire)


@dataclass
class Taken(Generic[T]):
    """A delivery of an item of a `Queue`."""

    number: int
    """The number of this delivery. Pass it to `done`. In an item's first delivery it equals `id`."""
    item: T
    """The item itself."""
    tries: int
    """How often it was taken, this time included."""
    until: datetime
    """When its visibility timeout expires, in the agreed time of the replicas."""
    id: int = 0
    """What `put` returned. It is the same in all deliveries of the item, so use it to recognise a repetition."""

    def __post_init__(self) -> None:
        self.id = self.id or self.number  # formats 1 and 2 have one number for both


@quorate.replicated
class Queue(Delivering, Generic[T]):
    """A work queue with at-least-once delivery. Open it with its type: `quorate.Queue[str]`.

    An item that is taken is hidden for a visibility timeout. Unless `done` acknowledges it in that time, it goes back
    to the end of the queue. After five deliveries (`tries_max`) it becomes a dead letter instead: see `failed` and
    `retry`. `len(queue)` is its `size`."""

    tries_max: int = 5
    numbers: Token = 0
    waiting: quorate.Map[int, tuple[T, int]] = quorate.Map()
    hidden: quorate.Map[int, Taken[T]] = quorate.Map()
    """Unacknowledged deliveries, keyed by delivery number like `timers`. The other maps are keyed by item id."""
    timers: quorate.Map[int, int] = quorate.Map()
    aside: quorate.Map[int, T] = quorate.Map()
    retried: quorate.Map[int, bool] = quorate.Map()
    """Waiting items that were delivered before, although their tries are 0."""
    returned: int = 0
    returns: datetime | None = None
    """Only formats 1 and 2 set it: then the hidden items have no timers."""

    def put(self, item: T) -> int:
        """Add an item at the end. Returns its id, which no other item had, not even before a restore or a `delete`."""
        refuse_undeliverable(item)
        number = self._next_number()
        self.waiting[number] = (item, 0)
        return number

    @waits
    def take(self, seconds: float, *, wait: float | None = 0) -> Taken[T] | None:
        """Take the first waiting item, with a visibility timeout of *seconds*. If there is none, wait for one up to
        *wait* seconds (None: for ever), and then return None. Call `done` with the delivery's number when the work is
        finished."""
        until = quorate.now() + span_of(seconds)
        self._catch_up()
        item_id = next(iter(self.waiting), None)
        if item_id is None:
            return None
        item, tries = self.waiting.pop(item_id)
        is_restored = item_id < quorate.next_token(0)  # then the lost history may have delivered it
        number = self._next_number() if self.retried.pop(item_id, False) or tries or is_restored else item_id
        taken = self.hidden[number] = Taken(number, item, tries + 1, until, item_id)
        self.timers[number] = leases.call_at_expiry(until, self._bring_back, number)
        return taken

    def done(self, number: int) -> bool:
        """Acknowledge a delivery, which removes its item. Returns False if its visibility timeout has expired, or it
        was acknowledged before. A later delivery of the same item has another number, and is not affected."""
        self._catch_up()
        if number not in self.hidden or has_expired(self, self.hidden[number]):
            return False
        self._end_delivery(number)
        return True

    @quorate.reads
    def size_and_returns(self) -> tuple[int, int]:
        """The `size`, and how often a visibility timeout has expired. A watch of `size` follows both."""
        return self.size(), self.returned

    @watched_as("size_and_returns")
    @quorate.reads
    def size(self) -> int:
        """How many items wait or are taken. Dead letters do not count. A watch of it also yields when an item has come
        back, although the size is the same then."""
        return len(self.waiting) + len(self.hidden)

    @sent_as(size)
    @quorate.reads
    def __len__(self) -> int:
        return self.size()

    @quorate.reads
    def available(self) -> int:
        """How many items wait."""
        abandoned = takewhile(lambda taken: leases.is_abandoned(taken.number), self.hidden.values())
        back = {taken.number: taken.tries for taken in (*abandoned, *self._late_without_timer())}
        return len(self.waiting) + sum(tries < self.tries_max for tries in back.values())

    @quorate.reads
    def failed(self) -> list[tuple[int, T]]:
        """The dead letters, with their ids."""
        return list(self.aside.items())

    def retry(self, number: int) -> bool:
        """Move the dead letter with this id to the end of the queue, for five more deliveries. Returns whether there
        was one."""
        if number not in self.aside:
            return False
        self.waiting[number] = (self.aside.pop(number), 0)
        self.retried[number] = True
        return True

    def _next_number(self) -> int:
        self.numbers = quorate.next_token(self.numbers)
        return self.numbers

    def _end_delivery(self, number: int) -> Taken[T]:
        quorate.cancel_call(self.timers.pop(number))
        return self.hidden.pop(number)

    def _bring_back(self, number: int) -> None:
        """Requeue a delivery whose visibility timeout has expired, or make it a dead letter."""
        taken = self._end_delivery(number)
        self.returned += 1
        if taken.tries < self.tries_max:
            self.waiting[taken.id] = (taken.item, taken.tries)
        else:
            self.aside[taken.id] = taken.item

    def _late_without_timer(self) -> list[Taken[T]]:
        return [] if self.returns is None else [one for one in self.hidden.values() if one.until <= quorate.now()]

    def _catch_up(self) -> None:
        """Add timers to deliveries from formats 1 and 2. Expire abandoned deliveries, and the oldest if overdue."""
        if self.returns is not None:
            for number, taken in self.hidden.items():
                self.timers[number] = quorate.call_at(taken.until, self._bring_back, number)
            for taken in self._late_without_timer():
                self._bring_back(taken.number)
            self.returns = None
        while (oldest := next(iter(self.hidden.values()), None)) is not None and leases.is_abandoned(oldest.number):
            self._bring_back(oldest.number)
        if oldest is not None and has_expired(self, oldest):
            self._bring_back(oldest.number)
