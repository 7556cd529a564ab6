"""The bodies that a replica holds: one copy of each, and a bounded number of bytes in the window (CP-6)."""

from __future__ import annotations

import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from quorate import native
from quorate.config import Settings
from quorate.core import normal_case
from quorate.core.log import open_batch
from quorate.core.normal_case import FILL_MAX
from quorate.lab.sim.explore import Campaign, SeedReport
from quorate.lab.sim.world import World
from quorate.messages.codec import batch_bytes, encode_batch
from quorate.messages.protocol import Batch, Commit, PrePrepare
from support.core.compiled import BOTH_RULES, compiled_rules
from support.core.group import Group, total_of
from support.core.hand_over import step_down
from support.needs import needs_native

BODY = 10_000
SETTINGS = Settings(checkpoint_interval=16, checkpoint_bytes=4 * BODY)


def write(group: Group, session: int, timestamp: int, size: int = BODY, client: int = 0) -> None:
    """Each replica gets a copy of its own, as from a socket."""
    frame = group.request((b"add 1", bytes(size)), session, timestamp, client)
    for number in range(4):
        group.receive(number, bytes(bytearray(frame)))
    group.run()


def totals(group: Group) -> list[int]:
    return [total_of(service) for service in group.services]


@BOTH_RULES
@pytest.mark.parametrize(("limit", "work", "checkpoint"), [(900, 900, 16), (900, 899, 0), (9, 499, 0), (0, 10**6, 0)])
def test_cp_6_a_checkpoint_comes_after_so_much_work_even_if_the_primary_has_no_room(
    rules, limit, work, checkpoint
) -> None:
    group = Group(settings=replace(SETTINGS, call_cpu_ms=limit, batches_in_flight=1), rules=rules)
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: not isinstance(message, Commit)
    write(group, session, 1, 1)
    for number, replica in enumerate(group.replicas):
        replica.core.meter.interval_work = 1000 * work
        if replica.must_end_interval():
            replica.end_interval(group.now, group.wall)
        group.settle(number)
    group.reaches = lambda sender, receiver, message: True
    group.advance(500)
    assert (group.core(1).log.low_watermark, group.core(1).view) == (checkpoint, 0)
    assert group.core(1).meter.interval_work == (0 if checkpoint else 1000 * work)


@BOTH_RULES
def test_cp_6_a_checkpoint_comes_after_so_many_bytes(rules) -> None:
    group = Group(settings=SETTINGS, rules=rules)
    session = group.open_session()
    for timestamp in range(1, 14):
        write(group, session, timestamp)
        log = group.core(1).log
        assert log.low_watermark == timestamp // 4 * 16
        assert sum(map(log.body_bytes, log.slots.values())) < SETTINGS.checkpoint_bytes
    assert totals(group) == [13] * 4


@BOTH_RULES
@pytest.mark.parametrize("interval", [16, FILL_MAX + 10])
def test_cp_7_a_stopping_primary_orders_a_checkpoint_and_nothing_after_it(rules, interval: int) -> None:
    group = Group(settings=replace(SETTINGS, checkpoint_interval=interval), rules=rules)
    session = group.open_session()
    write(group, session, 1, 1)
    group.replicas[0].close_interval()
    group.settle(0)
    write(group, session, 2, 1)
    group.advance(20)
    assert {(group.core(one).log.low_watermark, group.core(one).last_run) for one in range(4)} == {(interval, interval)}
    assert totals(group) == [1] * 4
    step_down(group, 0)
    group.advance(20)
    assert totals(group) == [2] * 4


@BOTH_RULES
def test_cp_6_small_requests_use_every_number(rules) -> None:
    group = Group(settings=SETTINGS, rules=rules)
    session = group.open_session()
    for timestamp in range(1, 61):
        write(group, session, timestamp, BODY // 5)
    assert group.replicas[0].last_executed == 61


@BOTH_RULES
def test_cp_6_a_long_interval_is_filled_in_parts(rules) -> None:
    group = Group(settings=replace(SETTINGS, checkpoint_interval=FILL_MAX + 10), rules=rules)
    session = group.open_session()
    write(group, session, 1, 4 * BODY)
    assert group.replicas[0].last_executed == 2 + FILL_MAX
    write(group, session, 2, 1)
    assert group.core(0).log.low_watermark == group.replicas[0].last_executed == FILL_MAX + 10


@BOTH_RULES
def test_cp_6_requests_do_not_wait_for_empty_batches_and_outlast_their_primary(rules) -> None:
    group = Group(settings=replace(SETTINGS, batches_in_flight=2), rules=rules)
    sessions = [group.open_session(timestamp=timestamp) for timestamp in (1, 2, 3)]
    group.reaches = lambda sender, receiver, message: not isinstance(message, Commit)
    for session, size in zip(sessions, (4 * BODY, 1, 1), strict=True):
        write(group, session, 1, size)
    proposed = [message.sequence_number for _, message in group.sent if isinstance(message, PrePrepare)]
    assert max(proposed) == 17, "the second request has number 17, and the third has to wait"
    group.stopped.add(0)
    group.reaches = lambda sender, receiver, message: True
    group.advance(3000)
    assert totals(group)[1:] == [3] * 3


@pytest.mark.parametrize("seed", [0, 2])
def test_cp_6_worlds_with_faults_and_liars_go_well(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    campaign = Campaign("everything", rules="compared" if native.is_used else "python", defaults=False)
    plan = campaign.plan(seed)
    plan = replace(plan, settings=replace(plan.settings, checkpoint_interval=16, checkpoint_bytes=1024))
    intervals, count = [], normal_case.count_bytes
    monkeypatch.setattr(
        normal_case, "count_bytes", lambda core, *rest: intervals.append(core.interval) or count(core, *rest)
    )
    assert SeedReport(campaign, plan, World(plan).run(), 0).verdict is None
    assert any(interval.filled_until for interval in intervals)


@BOTH_RULES
def test_a_body_is_held_once(rules) -> None:
    """Also when the log goes back and forth between the cores."""
    group, size, count = Group(rules=rules), 256 << 10, 16
    session = group.open_session()
    tracemalloc.start()
    try:
        for timestamp in range(1, count + 1):
            write(group, session, timestamp, size)
            for number in range(4):
                group.core(number)
                group.records[number].clear()
        held = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert totals(group) == [count] * 4
    assert 1 <= held / (4 * count * size) < 1.15


@needs_native
def test_both_cores_share_a_request_that_waits() -> None:
    group = Group(rules=compiled_rules())
    session, client = group.open_session(), group.clients[0].client_id
    group.reaches = lambda sender, receiver, message: False
    write(group, session, 1)
    before = group.core(1).waiting.get(client, session)
    write(group, session + 1, 1)
    assert before is not None
    assert group.core(1).waiting.get(client, session) is before


@needs_native
def test_pp_6_the_native_core_counts_large_batches_ahead_itself() -> None:
    settings = Settings(batch_bytes_max=64 << 10, request_bytes_max=64 << 10)
    group, taken = Group(settings=settings, rules=compiled_rules()), []
    group.reaches = lambda sender, receiver, message: False
    for number in range(2, 22):
        data = encode_batch(Batch(group.wall, (group.request((bytes(63 << 10),), number, 1),)))
        frame = group.authenticators[0].seal(PrePrepare(0, number, open_batch(data).digest, 0), (data,))
        taken.append(group.replicas[1].take(frame, 0, b"", group.now, group.wall))
        group.settle(1)
        if number == 9:
            group.core(1)  # some of them are in Python's log
    assert taken == [True] * 16 + [False] * 4


@given(st.integers(0, 2**63 - 1), st.lists(st.sampled_from([0, 255, 256, 65_535, 65_536]), max_size=20))
def test_the_size_of_a_batch_is_known_without_encoding_it(time: int, sizes: list[int]) -> None:
    batch = Batch(time, tuple(map(bytes, sizes)))
    assert batch_bytes(batch) == len(encode_batch(batch))
