"""Workers that use `Lock`, `Semaphore`, `Election` and `Queue` and die, and a model that judges what they were told."""

from datetime import timedelta
from random import Random

import quorate

PERMITS = 2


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


class Leases:
    def __init__(self, permits):
        self.permits, self.ends, self.highest = permits, {}, 0

    def pass_to(self, now):
        self.ends = {token: end for token, end in self.ends.items() if now < end}

    def acquire(self, now, grant, seconds):
        assert (grant is not None) == (len(self.ends) < self.permits)
        if grant is not None:
            assert grant.token > self.highest
            assert grant.until == now + timedelta(seconds=seconds)
            self.highest, self.ends[grant.token] = grant.token, grant.until

    def renew(self, now, grant, token, seconds):
        assert (grant is not None) == (token in self.ends)
        if grant is not None:
            assert (grant.token, grant.until) == (token, now + timedelta(seconds=seconds))
            self.ends[token] = grant.until

    def release(self, now, result, token):
        assert result == (self.ends.pop(token, None) is not None)


class Leadership:
    leader, highest = None, 0

    def pass_to(self, now):
        if self.leader is not None and self.leader.until <= now:
            self.leader = None

    def stand(self, now, leader, name, seconds):
        if self.leader is not None and self.leader.name != name:
            assert leader == self.leader
        else:
            assert (leader.name, leader.until) == (name, now + timedelta(seconds=seconds))
            assert leader.term > self.highest if self.leader is None else leader.term == self.highest
        self.leader, self.highest = leader, leader.term

    def resign(self, now, result, name):
        assert result == (self.leader is not None and self.leader.name == name)
        self.leader = None if result else self.leader


class Deliveries:
    """Real timers run a little late. So there an item that has come back may be overtaken, or not be found yet."""

    def __init__(self, are_timers_exact):
        self.are_timers_exact = are_timers_exact
        self.items, self.tries, self.waiting, self.out, self.dead, self.numbers = {}, {}, [], {}, [], set()

    def pass_to(self, now):
        for taken in sorted(self.out.values(), key=lambda taken: taken.until):
            if taken.until <= now:
                del self.out[taken.number]
                (self.waiting if taken.tries < 5 else self.dead).append(taken.id)

    def put(self, now, item_id, item):
        assert item_id not in self.items
        self.items[item_id], self.tries[item_id] = item, 0
        self.waiting.append(item_id)

    def take(self, now, taken, seconds):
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
            self.out[taken.number] = taken

    def done(self, now, result, number):
        assert result == (self.out.pop(number, None) is not None)


def judge(workers, *, are_timers_exact):
    """Returns the model of the queue, and which calls were seen to succeed and to fail."""
    history = sorted(call for worker in workers for call in worker.history)
    assert [call[0] for call in history] == list(range(1, len(history) + 1)), "each call ran exactly once"
    queue = Deliveries(are_timers_exact)
    models = {"Lock": Leases(1), "Semaphore": Leases(PERMITS), "Election": Leadership(), "Queue": queue}
    previous = history[0][1]
    for _, now, kind, method, arguments, result in history:
        if not are_timers_exact and now - previous >= timedelta(seconds=5):
            break  # the cluster may have stalled, and the model has no grace periods
        previous = now
        models[kind].pass_to(now)
        getattr(models[kind], method)(now, result, *arguments)
    return queue, {(kind, method, bool(result)) for _, _, kind, method, _, result in history}
