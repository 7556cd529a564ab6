"""Non-determinism: agreed time and seed (OSDI'99 4.6, 6.2; decisions)."""

from __future__ import annotations

from hashlib import sha256
from itertools import product

import pytest

from quorate.config import Settings
from quorate.core.access import AccessTable
from quorate.core.log import open_batch
from quorate.core.normal_case import fill_interval
from quorate.core.ports import Context
from quorate.core.tables import GENESIS_SEED, ReplicatedTables
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import Batch, PrePrepare
from quorate.services.counter import CounterService
from support.core.group import Group

SECOND = 1_000_000


class Clockwork(CounterService):
    """A service that notes what it sees, and wants a tick."""

    def __init__(self) -> None:
        super().__init__()
        self.seen: list[Context] = []
        self.ticks: list[Context] = []
        self.wanted: int | None = None

    def execute(self, operation: bytes, context: Context) -> bytes:
        self.seen.append(context)
        return super().execute(operation, context)

    def tick(self, context: Context) -> None:
        self.ticks.append(context)
        self.wanted = None

    def next_deadline(self) -> int | None:
        return self.wanted


def clockworks(settings: Settings | None = None) -> tuple[Group, list[Clockwork]]:
    group = Group(4, settings)
    services = [Clockwork() for _ in range(4)]
    for number, service in enumerate(services):
        group.core(number).service = service  # type: ignore[misc]
        service.checkpoint(0)
    return group, services


def test_time_1_effective_time_is_the_proposed_or_one_more_than_the_last() -> None:
    """6.2: BFS takes "the maximum of the proposed and 1 + the largest value selected for any previous request"."""
    tables = ReplicatedTables(AccessTable(()), 4)
    seen = []
    for number, proposed in enumerate([100, 50, 50, 200, 0, 201, 2**63 - 1, 5], start=1):
        tables.advance(proposed, number, b"d" * 32)
        seen.append(tables.time)
    assert seen == [100, 101, 102, 200, 201, 202, 2**63 - 1, 2**63]


def test_time_1_every_replica_executes_with_the_same_time_and_seed() -> None:
    """4.6: "all non-faulty replicas ... agree on the value"; nothing else of the outside world is seen."""
    group, services = clockworks()
    session = group.open_session()
    for timestamp in range(1, 6):
        group.submit(group.request((b"add 1", b"get"), session, timestamp), 0)
        group.advance(20)
    assert all(service.seen == services[0].seen for service in services)
    times = [context.time for context in services[0].seen]
    assert times == sorted(times)
    assert len(set(times)) == 5
    assert {context.client for context in services[0].seen} == {group.clients[0].client_id}


def test_time_1_the_seed_follows_from_the_order_alone() -> None:
    """Decisions, seed: "derived at execution from the previous seed, the sequence number and the batch digest, never
    proposed"."""
    tables = ReplicatedTables(AccessTable(()), 4)
    tables.advance(5, 1, b"a" * 32)
    assert tables.seed == sha256(GENESIS_SEED + (1).to_bytes(8, "big") + b"a" * 32).digest()
    other = ReplicatedTables(AccessTable(()), 4)
    other.advance(99, 1, b"a" * 32)
    assert other.seed == tables.seed
    other.advance(99, 2, b"b" * 32)
    tables.advance(99, 2, b"c" * 32)
    assert other.seed != tables.seed


def test_time_2_the_primary_orders_a_tick_when_the_service_waits_for_the_time() -> None:
    """Decisions, time: "when a deadline of the service passes while no request arrives, the primary orders a
    tick"."""
    group, services = clockworks()
    group.open_session()
    for service in services:
        service.wanted = group.wall + 2 * SECOND
    group.advance(1900)
    assert [service.ticks for service in services] == [[]] * 4
    group.advance(200)
    (first,) = {tuple(service.ticks) for service in services}
    assert len(first) == 1
    assert first[0].time >= group.wall - 200_000
    assert [group.core(number).last_executed for number in range(4)] == [2] * 4


@pytest.mark.parametrize(("state_format", "ticks"), [(6, 7), (7, 1)])
def test_cp_6_a_backlog_of_timers_does_not_run_in_the_batches_that_fill_an_interval(state_format, ticks) -> None:
    group = Group(4, Settings(checkpoint_interval=8), state_format=state_format)
    group.open_session()
    group.advance(100)
    seen: list[int] = []
    group.services[1].next_deadline = lambda: 0
    group.services[1].tick = lambda context: seen.append(context.sequence_number)
    fill_interval(group.core(0))
    group.settle(0)
    group.run()
    assert (group.core(1).last_executed, len(seen)) == (8, ticks)


def test_time_2_a_tick_comes_before_the_batch_that_passes_the_deadline() -> None:
    """A key that has expired is gone for the first request after it."""
    group, services = clockworks()
    session = group.open_session()
    for service in services:
        service.wanted = group.wall + 1
    group.now += 10
    group.wall += 10
    group.submit(group.request((b"get",), session, 1), 0)
    assert all(service.ticks[0].time <= service.seen[-1].time for service in services)


def test_time_2_a_due_tick_waits_for_what_is_in_flight_and_nobody_spins() -> None:
    """While a batch is in flight no tick is ordered, and the next deadline is not `now` again and again."""
    group, services = clockworks()
    group.open_session()
    group.reaches = lambda sender, receiver, message: False
    group.submit(group.request((), 0, 2), 0)
    services[0].wanted = group.wall - 1
    group.advance(500)
    deadline = group.replicas[0].next_deadline()
    assert deadline is not None
    assert deadline > group.now


@pytest.mark.parametrize("is_dead", [True, False])
def test_timer_11_a_primary_that_orders_no_tick_is_left_although_no_client_waits(is_dead: bool) -> None:
    group, services = clockworks()
    group.open_session()
    group.reaches = lambda sender, receiver, message: not is_dead or 0 not in (sender, receiver)
    for service in services:
        service.wanted = group.wall + SECOND
    group.advance(5900)
    assert [group.core(number).view for number in (1, 2, 3)] == [0] * 3, "its clock may be five seconds behind"
    group.advance(3000)
    assert [(group.core(number).view, len(services[number].ticks)) for number in (1, 2, 3)] == [(int(is_dead), 1)] * 3


HOUR = 3600 * SECOND
START = 1_700_000_000 * SECOND


def test_time_3_after_the_clocks_were_set_back_the_agreed_time_goes_on_until_they_catch_up() -> None:
    tables = ReplicatedTables(AccessTable(()), 4)
    seen = []
    for proposed in (0, HOUR, 0, 8 * SECOND, 7 * SECOND, 16 * SECOND, 2 * HOUR, 3 * HOUR):
        tables.advance(START + proposed, 1, b"d" * 32)
        seen.append(tables.time - START)
    # It does not go back, nor does the clock that wavers count twice; in the end all is as ever.
    assert seen == [
        0,
        HOUR,
        HOUR + 1,
        HOUR + 1 + 7 * SECOND,
        HOUR + 2 + 7 * SECOND,
        HOUR + 2 + 14 * SECOND,
        2 * HOUR,
        3 * HOUR,
    ]


DAY = 24 * HOUR
OFFSETS = [-365 * DAY, -DAY, -HOUR, -30 * SECOND, 0, HOUR, DAY, 365 * DAY]


def test_time_3_however_often_the_clocks_jump_the_agreed_time_neither_stands_still_nor_passes_them() -> None:
    for offsets in product(OFFSETS, repeat=4):
        tables, real, highest = ReplicatedTables(AccessTable(()), 4), START, 0
        for offset in (0, *offsets):
            times = []
            for _ in range(9):
                real += 8 * SECOND
                tables.advance(real + offset, 1, b"d" * 32)
                times.append(tables.time)
            highest = max(highest, offset)
            assert times[-1] - times[-2] >= 7 * SECOND, offsets
            assert times[-1] <= real + highest + 60 * SECOND, offsets


def test_time_3_format_2_takes_a_jump_for_time_that_has_passed() -> None:
    tables = ReplicatedTables(AccessTable(()), 4, state_format=2)
    for proposed in (0, -16 * HOUR, -8 * HOUR, -12 * HOUR, -11 * HOUR):
        tables.advance(START + proposed, 1, b"d" * 32)
    assert tables.time == START + 7 * HOUR + 3


def test_time_3_a_pause_is_not_taken_for_a_jump() -> None:
    group, _ = clockworks()
    session = group.open_session()
    for timestamp, jump in enumerate((HOUR, -HOUR), 1):
        group.wall += jump
        group.submit(group.request((b"add 1",), session, timestamp))
    before = group.core(1).tables.time
    group.advance(160_000)
    group.submit(group.request((b"add 1",), session, 3))
    assert group.core(1).tables.time - before == pytest.approx(140 * SECOND, abs=SECOND)
    assert group.core(1).view == 0


def test_time_3_version_0_1_stands_still() -> None:
    """Clusters with format 1 of the state may have such members."""
    tables = ReplicatedTables(AccessTable(()), 4, state_format=1)
    for proposed in (HOUR, 0, 8 * SECOND):
        tables.advance(START + proposed, 1, b"d" * 32)
    assert tables.time == START + HOUR + 2


def test_time_3_what_falls_due_does_so_although_nobody_asks_for_anything() -> None:
    """For a moment all clocks were an hour ahead; a service waits for five seconds later."""
    group, services = clockworks()
    session = group.open_session()
    group.wall += HOUR
    group.submit(group.request((b"add 1",), session, 1))
    agreed = group.core(1).tables.time
    group.wall -= HOUR
    for service in services:
        service.wanted = agreed + 5 * SECOND
    group.advance(4500)
    assert not any(service.ticks for service in services)
    group.advance(2000)
    assert all(service.ticks for service in services)
    assert group.core(1).view == 0


def test_time_3_a_primary_cannot_pretend_that_the_clocks_were_set_back() -> None:
    """It would propose a time of long ago, and then the present one: all in between would count."""
    group, _ = clockworks()
    session = group.open_session()
    group.advance(100)
    before = group.core(1).tables.time
    group.core(0).wall -= HOUR
    lie = group.core(0).wall
    group.stopped.add(0)
    batch = open_batch(encode_batch(Batch(lie, (group.request((b"add 1",), session, 1),))))
    for backup in (1, 2, 3):
        group.say(0, PrePrepare(0, 2, batch.digest, 0), backup, attachments=(batch.data,))
    group.advance(50)
    assert [group.core(backup).last_executed for backup in (1, 2, 3)] == [1] * 3
    assert group.core(1).tables.time == before
    assert group.core(1).incidents["PRE-PREPARE: its time is too far behind"] > 0
