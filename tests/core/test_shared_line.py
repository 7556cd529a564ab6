"""A replica catches up through one narrow line that all its links share. Nothing travels twice, and liars delay it only
within a bound (LINK-4, LINK-9, LINK-10, FETCH-3, FETCH-4)."""

from __future__ import annotations

from collections import deque

import pytest
from msgspec.structs import replace

from quorate.core import pings, retransmission, state_transfer
from quorate.core.context import Core
from quorate.core.transfer import Transfer
from quorate.messages.protocol import Batches, Chosen, Decided, FetchBatches, FetchState, Status
from support.core.group import Group

SECOND = 1_000_000
STEP = 50_000
LINE = 2_500_000
"""Bytes a second."""
DIGESTS = [bytes([number]) * 32 for number in range(1, 5)]


def far_replica(round_trip: int = 40_000) -> tuple[Group, Core]:
    group = Group()
    core = group.core(3)
    core.now = group.now
    for peer in range(3):
        group.replicas[3].greet(peer)
        pings.heard(core, peer)
    group.settle(3)
    group.now += round_trip
    group.run()
    return group, core


def pong(group: Group, peer: int) -> None:
    core = group.core(3)
    message = FetchBatches((pings.PONG + core.links.opened[peer].pinged.to_bytes(8, "big"),), peer)
    opened = group.authenticators[3].open(group.authenticators[peer].seal(message, (), 3))
    group.replicas[3].receive(opened, core.now, group.wall)


def fetch_nodes(count: int, size: int, liar_rate: int | None = None, round_trip: int = 40_000) -> tuple[float, float]:
    """The copies of each node that are asked for, and the seconds until all are here. An answer has one node. Replica 0
    never ends its answer if it has a *liar_rate*."""
    group, core = far_replica(round_trip)
    transfer, began, copies = Transfer(128, bytes(32), 0), core.now, 0
    transfer.tables = core.tables.snapshot()
    transfer.wanted = {(number,): bytes(32) for number in range(count)}
    coming: dict[int, deque[list]] = {peer: deque() for peer in range(3)}
    received = dict.fromkeys(range(3), 0)
    while not transfer.is_complete:
        core.outbox.clear()
        state_transfer.ask(core, transfer)
        for effect in core.outbox:
            if isinstance(effect.message, FetchState):
                coming[effect.receiver].append([effect.message.paths[0], size])
                copies += 1
        core.now += STEP
        busy = [peer for peer in coming if coming[peer]]
        for peer in busy:
            lies = peer == 0 and liar_rate is not None
            share = (liar_rate if lies else LINE // len(busy)) * STEP // SECOND
            received[peer] += share
            group.replicas[3].note_received(peer, received[peer])
            coming[peer][0][1] -= 0 if lies else share
            if coming[peer][0][1] <= 0:
                transfer.want_no_more(coming[peer].popleft()[0])
                transfer.end_question(peer)
                pong(group, peer)
    return copies / count, (core.now - began) / SECOND


@pytest.mark.parametrize("round_trip", [10_000, 40_000, 300_000])
@pytest.mark.parametrize(("count", "size"), [(10, 1_900_000), (4, 12_000_000)])
def test_link_9_a_node_that_is_arriving_is_asked_of_nobody_else(count: int, size: int, round_trip: int) -> None:
    copies, seconds = fetch_nodes(count, size, round_trip=round_trip)
    assert copies == 1
    assert seconds < 1.1 * count * size / LINE


@pytest.mark.parametrize(("rate", "seconds_max"), [(0, 2), (1000, 2), (10**9, 2 + pings.EARNED_TIMEOUTS)])
def test_link_9_a_liar_earns_time_only_by_bytes_and_only_so_much(rate: int, seconds_max: int) -> None:
    assert fetch_nodes(3, 100_000, liar_rate=rate)[1] < seconds_max


def test_link_9_within_one_site_a_liar_earns_nothing() -> None:
    assert fetch_nodes(3, 100_000, liar_rate=10**9, round_trip=1000)[1] < 1


def lacking_batches(round_trip: int = 40_000) -> tuple[Group, Core]:
    group, core = far_replica(round_trip)
    entries = tuple(Chosen(number, digest) for number, digest in enumerate(DIGESTS, start=1))
    for peer in range(3):
        opened = group.authenticators[3].open(group.authenticators[peer].seal(Decided(entries, peer), (), 3))
        group.replicas[3].receive(opened, group.now, group.wall)
    return group, core


def asked(core: Core, digests: list[bytes], after: int = 0) -> list[int]:
    core.now += after
    core.outbox.clear()
    for digest in digests:
        core.missing.setdefault(digest, 0)
    retransmission.fetch(core, digests)
    return [effect.receiver for effect in core.outbox if not pings.is_ping_or_pong(effect.message)]


def test_link_9_a_batch_that_waits_behind_others_is_asked_of_nobody_else() -> None:
    group, core = lacking_batches()
    assert [asked(core, [digest]) for digest in DIGESTS] == [[1]] * 4
    for second in range(1, 7):
        group.replicas[3].note_received(1, second * LINE)
        assert asked(core, DIGESTS, SECOND) == []
    assert asked(core, DIGESTS, pings.EARNED_TIMEOUTS * SECOND) == [0]


def test_fetch_3_over_long_links_holders_are_asked_in_turn_and_then_all() -> None:
    group, core = lacking_batches()
    for expected in ([1], [2], [0, 1, 2]):
        assert asked(core, DIGESTS) == expected
        for peer in expected:
            pong(group, peer)


def test_fetch_3_within_one_site_all_are_asked_the_second_time() -> None:
    _, core = lacking_batches(1000)
    assert [asked(core, DIGESTS), asked(core, DIGESTS, STEP)] == [[1], [0, 2]]


def test_fetch_3_a_holder_that_is_late_is_passed_over() -> None:
    _, core = lacking_batches()
    assert asked(core, DIGESTS[:1]) == [1]
    assert asked(core, DIGESTS[1:], 5 * SECOND) == [2]


def test_fetch_4_what_the_state_covers_is_not_fetched_beside_it_or_afterwards() -> None:
    _, core = lacking_batches()
    core.missing = dict.fromkeys(DIGESTS, 1)
    core.transfer = Transfer(3, bytes(32), 0)
    for _ in range(2):
        core.now += SECOND
        retransmission.settle(core)
        assert list(core.missing) == DIGESTS[3:]


def test_fetch_4_a_far_replica_that_fetches_the_state_says_status_seldom() -> None:
    _, core = lacking_batches()
    core.transfer, core.missing = Transfer(3, bytes(32), 0), dict.fromkeys(DIGESTS, 1)
    core.outbox.clear()
    for _ in range(5 * SECOND // STEP):
        core.now += STEP
        retransmission.settle(core)
    assert 4 <= sum(isinstance(getattr(effect, "message", None), Status) for effect in core.outbox) <= 6


@pytest.mark.parametrize("pongs", [True, False], ids=["this version", "an older one"])
def test_link_10_batches_wait_for_the_first_pongs_but_not_for_long(pongs: bool) -> None:
    group = Group()
    core = group.core(3)
    core.now = group.now
    for peer in range(3):
        group.replicas[3].greet(peer)
        pings.heard(core, peer)
    assert asked(core, DIGESTS, 150_000) == []
    for peer in (1, 2) if pongs else ():
        pong(group, peer)
    assert asked(core, DIGESTS, 0 if pongs else SECOND // 2) == [0]
    assert asked(core, DIGESTS, 100_000) == ([] if pongs else [0, 1, 2])


def test_link_10_the_first_pong_does_not_wait_behind_an_answer() -> None:
    group, core = lacking_batches()
    group.replicas[3].greet(1)
    asked(core, DIGESTS)
    assert [pings.is_ping_or_pong(effect.message) for effect in core.outbox] == [True, False, True]


def test_link_10_a_status_on_a_new_link_brings_batches_only_if_no_pong_comes() -> None:
    group = Group()
    group.open_session()
    group.replicas[0].greet(3)
    group.stopped.add(3)
    status = replace(retransmission.own_status(group.core(3)), missing=(group.core(0).log.decided_digest(1),))
    for is_sent in (False, False, True):
        group.sent.clear()
        group.say(3, status, 0)
        assert any(isinstance(message, Batches) for _, message in group.sent) == is_sent
        group.now += 300_000
