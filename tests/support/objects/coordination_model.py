"""Workers that use `Lock`, `Semaphore`, `Election` and `Queue` and die, and a model that judges what they were told."""

from bisect import bisect_left
from datetime import datetime, timedelta
from functools import partial
from random import Random
from typing import NamedTuple

import quorate

PERMITS = 2
FIRST_CHECK, LATE, GRACE = (timedelta(seconds=seconds) for seconds in (10, 5, 30))
"""The rule for outages in docs/reference/coordination.md."""
TIMER_DELAY_MAX = 8
"""Maximum number of calls that overtake a due timer at real replicas."""


class Worker:
    """Each call goes with two more, which tell its place among all calls and its agreed time."""

    def __init__(self, cluster, seed, unit):
        self.cluster, self.random, self.unit, self.name = cluster, Random(seed), unit, f"worker {seed}"
        self.objects = {
            cls.__name__: cluster.open(cls, "model") for cls in (quorate.Lock, quorate.Semaphore, quorate.Election)
        } | {"Queue": cluster.open(quorate.Queue[str], "model")}
        self.objects["Semaphore"].resize(PERMITS)
        self.order, self.clock = cluster.open(quorate.Counter, "order"), cluster.open(quorate.Election, "clock")
        self.has, self.history = {}, []

    def call(self, kind, method, *arguments):
        calls = quorate.call(self.order.add), quorate.call(self.clock.stand, "", 0)
        own = quorate.call(getattr(self.objects[kind], method), *arguments)
        place, clock, result = self.cluster.together(*calls, own, timeout=None)
        self.history.append((place, clock.until, kind, method, arguments, result))
        return result

    def step(self):
        kind, chance = self.random.choice(list(self.objects)), self.random.random()
        seconds = self.unit * self.random.choice([1, 2, 8, 30])
        if chance < 0.05:  # it dies, and another one begins
            self.has, self.name = {}, self.name + "'"
        elif kind == "Election":
            self.call(kind, *(("resign", self.name) if chance < 0.3 else ("stand", self.name, seconds)))
        elif kind == "Queue" and chance < 0.25:
            self.call(kind, "put", f"item {len(self.history)} of {self.name}")
        elif not self.has.get(kind):
            self.has[kind] = self.call(kind, "take" if kind == "Queue" else "acquire", seconds)
        elif kind == "Queue":
            self.call(kind, "done", self.has.pop(kind).number)
        elif chance < 0.5:
            self.call(kind, "renew", self.has[kind].token, seconds)
        else:
            self.call(kind, "release", self.has.pop(kind).token)


class Expiry(NamedTuple):
    """The bounds of a lease's end, including any grace period."""

    earliest: datetime
    latest: datetime


def checks_of(start, until):
    return [due for due in (until - FIRST_CHECK, until) if due > start]


def exact_expiry(outages, start, until):
    """With timers that are late only during the given outages."""
    for begin, end in outages:
        if any(begin < due <= end - LATE for due in checks_of(start, until)):
            return Expiry(end + GRACE, end + GRACE)
    return Expiry(until, until)


def possible_expiry(times, start, until):
    """With real timers. A gap between the *times* of calls may be an outage, or only a pause of the workers."""
    latest = until
    for due in checks_of(start, until):
        checked_by = times[min(bisect_left(times, due) + TIMER_DELAY_MAX, len(times) - 1)]
        if checked_by - due >= LATE:
            latest = checked_by + GRACE
    return Expiry(until, latest)


def check_held(now, is_held, expiry):
    if is_held:
        assert expiry is not None
        assert now < expiry.latest
    else:
        assert expiry is None or expiry.earliest <= now


class Leases:
    def __init__(self, expiry_of, permits):
        self.expiry_of, self.permits, self.ends, self.highest = expiry_of, permits, {}, 0

    def pass_to(self, now):
        self.ends = {token: end for token, end in self.ends.items() if now < end.latest}

    def acquire(self, now, grant, seconds):
        if grant is None:
            assert len(self.ends) >= self.permits
        else:
            assert grant.token > self.highest
            self.highest = grant.token
            self._hold(now, grant, seconds)

    def renew(self, now, grant, token, seconds):
        check_held(now, grant is not None, self.ends.get(token))
        if grant is not None:
            assert grant.token == token
            self._hold(now, grant, seconds)

    def release(self, now, result, token):
        check_held(now, result, self.ends.get(token))
        if result:
            del self.ends[token]

    def _hold(self, now, grant, seconds):
        assert grant.until == now + timedelta(seconds=seconds)
        self.ends[grant.token] = self.expiry_of(now, grant.until)
        certain = {token: end for token, end in self.ends.items() if now < end.earliest}
        assert len(certain) <= self.permits
        if len(certain) == self.permits:
            self.ends = certain


class Leadership:
    def __init__(self, expiry_of):
        self.expiry_of, self.leader, self.end, self.highest = expiry_of, None, None, 0

    def pass_to(self, now):
        if self.leader is not None and self.end.latest <= now:
            self.leader = self.end = None

    def stand(self, now, leader, name, seconds):
        assert leader.term >= self.highest
        is_same_term = leader.term == self.highest
        check_held(now, is_same_term, self.end)
        if is_same_term and self.leader.name != name:
            assert leader == self.leader
        else:
            assert (leader.name, leader.until) == (name, now + timedelta(seconds=seconds))
            if leader != self.leader:
                self.leader, self.highest, self.end = leader, leader.term, self.expiry_of(now, leader.until)

    def resign(self, now, result, name):
        check_held(now, result, self.end if self.leader is not None and self.leader.name == name else None)
        if result:
            self.leader = self.end = None


class Deliveries:
    """Real timers run a little late. So there an item that has come back may be overtaken, or not be found yet."""

    def __init__(self, expiry_of, are_timers_exact):
        self.expiry_of, self.are_timers_exact, self.ends = expiry_of, are_timers_exact, {}
        self.items, self.tries, self.waiting, self.out, self.dead, self.numbers = {}, {}, [], {}, [], set()

    def pass_to(self, now):
        for number in sorted(self.ends, key=self.ends.get):
            if self.ends[number].latest <= now:
                self._bring_back(now, number)

    def _bring_back(self, now, number):
        check_held(now, False, self.ends.pop(number))
        taken = self.out.pop(number)
        (self.waiting if taken.tries < 5 else self.dead).append(taken.id)

    def put(self, now, item_id, item):
        assert item_id not in self.items
        self.items[item_id], self.tries[item_id] = item, 0
        self.waiting.append(item_id)

    def take(self, now, taken, seconds):
        for earlier in [one for one in self.out.values() if taken and one.id == taken.id]:
            self._bring_back(now, earlier.number)
        ahead = self.waiting if taken is None else self.waiting[: self.waiting.index(taken.id)]
        assert not [
            one for one in ahead if self.are_timers_exact or not (self.tries[one] or (taken and taken.tries > 1))
        ]
        if taken is not None:
            self.waiting.remove(taken.id)
            self.tries[taken.id] += 1
            assert (taken.item, taken.tries) == (self.items[taken.id], self.tries[taken.id])
            assert taken.until == now + timedelta(seconds=seconds)
            assert taken.number not in self.numbers
            self.numbers.add(taken.number)
            self.out[taken.number], self.ends[taken.number] = taken, self.expiry_of(now, taken.until)

    def done(self, now, result, number):
        check_held(now, result, self.ends.get(number))
        if result:
            del self.out[number], self.ends[number]


def judge(workers, *, are_timers_exact, outages=()):
    """Returns the model of the queue, and which calls were seen to succeed and to fail."""
    history = sorted(call for worker in workers for call in worker.history)
    assert [call[0] for call in history] == list(range(1, len(history) + 1)), "each call ran exactly once"
    times = [call[1] for call in history]
    expiry_of = partial(exact_expiry, outages) if are_timers_exact else partial(possible_expiry, times)
    queue = Deliveries(expiry_of, are_timers_exact)
    models = {
        "Lock": Leases(expiry_of, 1),
        "Semaphore": Leases(expiry_of, PERMITS),
        "Election": Leadership(expiry_of),
        "Queue": queue,
    }
    for _, now, kind, method, arguments, result in history:
        models[kind].pass_to(now)
        getattr(models[kind], method)(now, result, *arguments)
    return queue, {(kind, method, bool(result)) for _, _, kind, method, _, result in history}
