"""TIMER-9, TIMER-12: operations that keep all replicas at work cost no view, and protect no bad primary."""

from __future__ import annotations

from collections import deque
from random import Random

import pytest

from core.group import Group
from core.test_busy_replicas import Clocks
from core.test_reach import reasons, views
from core.test_rejoining import Client
from quorate.runtime.awake_clock import AwakeClock
from quorate.services.counter import CounterService
from samples import long_except

SECOND = 1_000_000
STEP = 19_000


class Slow(CounterService):
    """`add 700` takes 700 milliseconds."""

    spent = 0

    def execute(self, operation, context):
        self.spent += 1000 * int(operation.split()[1])
        return super().execute(operation, context)


class WorkingGroup(Group):
    """All replicas work in turns, as in `runtime.node`: what comes waits, and what they say leaves at the end.
    A turn takes up to half as long again at one replica as at another."""

    def __init__(self, seed):
        self.inboxes = None
        super().__init__(service=Slow)
        self.sessions = {self.open_session(timestamp=number): 0 for number in (1, 2, 3, 4)}
        self.other_session = self.open_session(client=1, timestamp=5)
        self.inboxes = [deque() for _ in range(4)]
        self.clocks = [AwakeClock(Clocks(self)) for _ in range(4)]
        self.said, self.busy_until, self.random = [None] * 4, [0] * 4, Random(seed)

    def receive(self, receiver, frame):
        if self.inboxes is None:
            super().receive(receiver, frame)
        else:
            self.inboxes[receiver].append(frame)

    def step(self):
        ends = [until for until, said in zip(self.busy_until, self.said, strict=True) if said is not None]
        passed = max(STEP, min(ends) - self.now) if len(ends) == 4 - len(self.stopped) else STEP
        if (
            ends
            and not self.wire
            and not any(inbox for inbox, said in zip(self.inboxes, self.said, strict=True) if said is None)
        ):
            passed = max(passed, min(min(ends) - self.now, SECOND // 4))
        self.now, self.wall = self.now + passed, self.wall + passed
        for number in range(4):
            if number not in self.stopped and self.busy_until[number] <= self.now:
                self.end_turn(number)
                self.begin_turn(number)
        self.run()

    def end_turn(self, number):
        if self.said[number] is not None:
            self.perform(number, self.said[number])
            self.said[number] = None
            self.replicas[number].worked(self.clocks[number].worked(), self.clocks[number].counted)

    def begin_turn(self, number):
        replica, clock, inbox = self.replicas[number], self.clocks[number], self.inboxes[number]
        deadline = replica.next_deadline()
        if inbox or deadline <= clock.now():
            clock.woke(deadline)
            while inbox:
                replica.receive(self.authenticators[number].open(inbox.popleft()), clock.now(), self.wall)
            self.said[number] = replica.settle(clock.now(), self.wall)
            spent, self.services[number].spent = self.services[number].spent, 0
            self.busy_until[number] = self.now + int(spent * self.random.uniform(1, 1.5))
            if not spent:
                self.end_turn(number)

    def keep_busy(self, seconds, milliseconds):
        """Each session sends its next request when two replicas have answered."""
        end = self.now + seconds * SECOND
        while self.now < end:
            for session, timestamp in self.sessions.items():
                answered = {
                    at for at, reply in self.replies[-64:] if (reply.session, reply.timestamp) == (session, timestamp)
                }
                if not timestamp or len(answered) > 1:
                    self.sessions[session] += 1
                    operation = b"add %d" % self.random.choice(milliseconds)
                    self.submit(self.request((operation,), session, timestamp + 1))
            self.step()


@pytest.mark.parametrize("seed", long_except([1, 2, 3, 4], [1]))
@pytest.mark.parametrize("milliseconds", [[1000], [3000], [50_000], [0, 30, 30, 6000]], ids=str)
def test_timer_9_replicas_that_work_all_the_time_keep_their_view(milliseconds, seed):
    group = WorkingGroup(seed)
    group.keep_busy(120 + max(milliseconds) // 60, milliseconds)
    assert [reasons(group, number) for number in range(4)] == [[]] * 4
    assert min(group.sessions.values()) > 3


def test_timer_9_a_primary_that_keeps_all_at_work_and_passes_a_client_over_is_left():
    group = WorkingGroup(2)
    group.reaches = lambda sender, receiver, message: receiver or type(message).__name__ != "Request"
    group.submit(group.request((b"add 0",), group.other_session, 1, client=1), 1, 2, 3)
    group.keep_busy(280, [1000])
    assert group.core(1).view > 0


def test_timer_9_a_primary_that_dies_after_long_work_is_left():
    group = WorkingGroup(3)
    group.keep_busy(80, [1000])
    group.stopped.add(0)
    group.keep_busy(20, [1000])
    assert group.core(1).view == 1


@pytest.mark.parametrize(("silent_ms", "view"), [(5000, 0), (65_000, 1)])
def test_timer_12_who_waits_for_the_votes_of_busy_replicas_stays_in_the_view(silent_ms, view):
    """Backups 2 and 3 are prepared and execute, before their own PREPAREs have left."""
    group = Group()
    client = Client(group)
    client.ask(2000)
    group.stopped |= {2, 3}
    client.ask(silent_ms)
    group.stopped.clear()
    group.advance(2000)
    assert views(group) == [view] * 4
