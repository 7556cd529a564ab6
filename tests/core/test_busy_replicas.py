"""TIMER-8, TIMER-9, TIMER-12: nobody takes lagging or long work for the primary's fault."""

from __future__ import annotations

from collections import deque
from itertools import combinations

import pytest

from quorate.core.effects import Effect
from quorate.messages.protocol import Chosen, Decided
from quorate.runtime.awake_clock import AwakeClock
from quorate.runtime.node import TURN_FRAMES_MAX
from support.core.client import Client
from support.core.group import Group
from support.core.reach import reasons, views
from support.samples import long_except

SLOW = 3
"""The replica that takes its time."""
STEP = 10
"""Milliseconds."""


class Clocks:
    """The machine's clocks: those of the group."""

    def __init__(self, group: Group) -> None:
        self._group = group

    def now(self) -> int:
        return self._group.now

    def wall(self) -> int:
        return self._group.wall


class BusyGroup(Group):
    """A group in which one replica takes *cost* microseconds for each frame. It works in turns, as `runtime.node` lets
    a replica work: what comes meanwhile waits, and what it says leaves when the turn ends."""

    def __init__(self) -> None:
        super().__init__()
        self.cost = 0
        self.inbox: deque[bytes] = deque()
        self.said: list[Effect] | None = None
        self.busy_until = 0
        self.clock = AwakeClock(Clocks(self))

    def receive(self, receiver: int, frame: bytes) -> None:
        if receiver != SLOW:
            super().receive(receiver, frame)
        elif SLOW not in self.stopped:
            self.inbox.append(frame)

    def settle(self, number: int) -> None:
        if number != SLOW:
            super().settle(number)

    def advance(self, milliseconds: int) -> None:
        for _ in range(milliseconds // STEP):
            super().advance(STEP)
            if SLOW not in self.stopped and self.busy_until <= self.now:
                self.end_turn()
                self.begin_turn()
                self.run()

    def end_turn(self) -> None:
        if self.said is not None:
            self.perform(SLOW, self.said)
            self.said = None
            self.replicas[SLOW].worked(self.clock.worked())

    def begin_turn(self) -> None:
        replica, deadline = self.replicas[SLOW], self.replicas[SLOW].next_deadline()
        if not self.inbox and (deadline is None or deadline > self.clock.now()):
            return
        self.clock.woke(deadline)
        frames = [self.inbox.popleft() for _ in range(min(TURN_FRAMES_MAX, len(self.inbox)))]
        for frame in frames:
            replica.receive(self.authenticators[SLOW].open(frame), self.clock.now(), self.wall)
        self.said = replica.settle(self.clock.now(), self.wall)
        self.busy_until = self.now + self.cost * len(frames)


@pytest.mark.parametrize("cost", long_except([0, 2000, 8000], [8000]))
@pytest.mark.parametrize("pause", long_except([50, 300], [300]))
def test_timer_8_who_catches_up_slowly_stays_in_the_view(cost: int, pause: int) -> None:
    """A backup is down for 15 seconds, in which a client goes on. When it starts again its machine has much else to do,
    so that it takes seconds until it has executed all that."""
    group = BusyGroup()
    client = Client(group)
    for _ in range(30):
        client.ask(50)
    group.stopped.add(SLOW)
    for _ in range(15_000 // pause):
        client.ask(pause)
    group.restart(SLOW)
    group.cost = cost
    for _ in range(10_000 // pause):
        client.ask(pause)
    group.cost = 0
    group.advance(6000)
    assert reasons(group, SLOW) == []
    assert views(group) == [0, 0, 0, 0]
    assert group.core(SLOW).last_executed == group.core(0).last_executed


@pytest.mark.parametrize("is_dead", [False, True])
def test_timer_9_a_long_command_costs_no_view(is_dead: bool) -> None:
    """A command took the backups a second, which their clocks leave out. It takes the primary, a slower machine, more
    than two: a request that came meanwhile waits, and the primary is not left for it, unless it really is dead."""
    group = Group()
    client = Client(group)
    client.ask(50)
    group.reaches = lambda sender, receiver, message: 0 not in (sender, receiver)
    for backup in (1, 2, 3):
        group.replicas[backup].worked(1_000_000)
    group.submit(group.request((b"add 1",), client.session, 1_000_000), 1, 2, 3)
    group.advance(1500)
    assert views(group)[1:] == [0, 0, 0]
    if not is_dead:
        group.reaches = lambda sender, receiver, message: True
    group.advance(2000)
    assert views(group)[1:] == [1, 1, 1] if is_dead else [0, 0, 0]


@pytest.mark.parametrize("gets_on", [True, False])
def test_timer_8_who_learns_slowly_what_was_decided_stays_in_the_view(gets_on: bool) -> None:
    """A backup was cut off. It hears of the last request first, and of one batch before it after the other. One that
    learns nothing leaves the view all the same."""
    group = Group()
    client = Client(group)
    group.reaches = lambda sender, receiver, message: SLOW not in (sender, receiver)
    for _ in range(8):
        client.ask(10)
    core, known = group.core(SLOW), group.core(0)
    core.peer_marks = dict.fromkeys(range(3), (known.last_executed, 0))
    group.submit(group.request((b"add 1",), client.session, client.timestamp), SLOW)
    for number in range(core.last_executed + 1, core.last_executed + 6):
        digest = known.log.decided_digest(number)
        assert digest is not None
        if gets_on:
            batch = known.log.batch(digest)
            assert batch is not None
            core.keep_batch(batch, number)
            for sender in (0, 1):
                group.say(sender, Decided((Chosen(number, digest),), sender), SLOW, run=False)
        group.advance(600)
    assert core.view == (0 if gets_on else 1)


@pytest.mark.parametrize(("size", "seconds"), [(100, 1), (1 << 20, 1.5), (15 << 17, 1.75)])
def test_timer_10_large_requests_have_more_time(size: int, seconds: float) -> None:
    """All replicas get, check and write them. But whatever waits, a dead primary is left."""
    group = Group()
    client = Client(group)
    group.stopped.add(0)
    for session in (client.session, 7):
        group.submit(group.request((bytes(size),), session, 100), 1, 2, 3)
    group.advance(int(seconds * 1000) - 50)
    assert views(group) == [0] * 3
    group.advance(200)
    assert views(group) == [1] * 3


def with_a_request_while(busy):
    """A request comes while these replicas execute something, so that they say nothing."""
    group = Group()
    group.waits_for_quorum = True
    client = Client(group)
    client.ask(1500)
    group.stopped |= set(busy)
    group.submit(request := group.request((b"add 1",), client.session, 1_000_000), *range(4))
    return group, request


@pytest.mark.parametrize("milliseconds", [1100, 1990, 7000])
@pytest.mark.parametrize("busy", [*combinations(range(4), 2), *combinations(range(4), 3)], ids=str)
def test_timer_12_replicas_that_are_needed_for_a_quorum_are_waited_for(busy, milliseconds):
    group, request = with_a_request_while(busy)
    executed = group.core(0).last_executed
    group.advance(milliseconds)
    group.stopped.clear()
    group.submit(request, *busy)  # it has waited in their sockets
    group.advance(3000)
    assert views(group) == [0, 0, 0, 0]
    assert [group.core(number).last_executed for number in range(4)] == [executed + 1] * 4


def test_timer_12_a_dead_primary_is_left_as_soon_as_ever():
    group, _ = with_a_request_while([0])
    group.advance(1050)
    assert views(group) == [1, 1, 1]


def test_timer_12_a_dead_primary_is_left_when_a_quorum_is_back():
    group, _ = with_a_request_while([0, 3])
    group.advance(5000)
    group.stopped.remove(3)
    group.advance(3100)
    assert views(group) == [1, 1, 1]


def test_timer_12_the_waiting_has_a_limit():
    group, _ = with_a_request_while([0, 3])
    group.advance(62_000)
    assert views(group) == [1, 1]
