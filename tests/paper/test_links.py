"""Links are measured, liars stretch the estimate only within bounds, and nothing is sent while it is on its way."""

from __future__ import annotations

import pytest

from quorate.config import Settings
from quorate.core import pings, retransmission, state_transfer, view_change
from quorate.core.estimates import BANDWIDTH_LASTS, BLOCK_BYTES, NEARBY, UNEVEN, Estimate, Estimator, believed
from quorate.core.links import UNDER_WAY_MAX
from quorate.core.suspicion import timers
from quorate.core.transfer import Transfer
from quorate.messages.protocol import Checkpoint, FetchBatches, Message, NewView, PrePrepare, Status, ViewChange
from support.core.group import Group

MILLISECOND = 1000
TIMEOUT = 1000 * MILLISECOND
MEBIBYTE = 1 << 20


def is_ping(message: Message) -> bool:
    return isinstance(message, FetchBatches) and pings.is_ping_or_pong(message)


def connected(round_trip: int) -> Group:
    """A group in which replica 3 has measured its links."""
    group = Group()
    core = group.core(3)
    core.now = group.now
    for peer in range(3):
        group.replicas[3].greet(peer)
        pings.heard(core, peer)
    group.settle(3)
    group.now += round_trip
    group.run()
    return group


def test_link_1_a_pong_says_how_long_the_link_takes() -> None:
    assert connected(100 * MILLISECOND).core(3).network.round_trip == 150 * MILLISECOND
    assert connected(MILLISECOND).core(3).network == NEARBY


def test_link_1_a_link_is_measured_about_once_a_second() -> None:
    group = connected(0)
    group.sent.clear()
    group.advance(10_000)
    assert 3 * 9 <= sum(sender == 3 and is_ping(message) for sender, message in group.sent) <= 3 * 11


def test_link_1_an_older_version_reads_a_ping_and_says_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pings, "is_ping_or_pong", lambda message: False)
    group = connected(100 * MILLISECOND)
    assert [message for sender, message in group.sent if sender != 3 and isinstance(message, FetchBatches)] == []
    assert not any(group.core(number).incidents for number in range(4))
    assert group.core(3).network == NEARBY


@pytest.mark.parametrize("stamp", [0, 1, 2**63, 2**64 - 1])
def test_link_1_a_pong_that_is_old_or_answers_no_ping_is_ignored(stamp: int) -> None:
    group = connected(100 * MILLISECOND)
    link = group.core(3).links.opened[0]
    before = (link.ponged, link.estimator.estimate)
    group.say(0, FetchBatches((pings.PONG + stamp.to_bytes(8, "big"),), 0), 3)
    assert (link.ponged, link.estimator.estimate) == before


def test_link_2_the_estimate_follows_the_answers_and_ignores_a_hitch() -> None:
    estimator = Estimator(TIMEOUT)
    for took in (40, 900, 44, 700):
        estimator.note(took * MILLISECOND, 0, 0)
    assert estimator.estimate.answering(BLOCK_BYTES) == 120 * MILLISECOND
    estimator.note(200 * MILLISECOND, MEBIBYTE, 0)
    assert estimator.estimate.carrying(MEBIBYTE) == 320 * MILLISECOND
    for _ in range(4):
        estimator.note(MILLISECOND, 0, BANDWIDTH_LASTS + 1)
    assert estimator.estimate == NEARBY


def test_link_2_the_estimate_is_bounded() -> None:
    estimator = Estimator(TIMEOUT)
    estimator.note(10**15, 0, 0)
    estimator.note(10**18, MEBIBYTE, 0)
    assert (estimator.estimate.round_trip, estimator.estimate.carrying(1 << 40)) == (TIMEOUT // 2, 4 * TIMEOUT)


@pytest.mark.parametrize("faults", [1, 2, 10])
def test_link_3_liars_stretch_only_their_own_links_and_only_so_far(faults: int) -> None:
    lie = Estimate(TIMEOUT // 2, 4 * TIMEOUT, 4 * TIMEOUT)
    for true in (NEARBY, Estimate(9000, 9000, 4 * TIMEOUT)):
        usual, by_peer = believed({peer: lie if peer < faults else true for peer in range(3 * faults)}, faults)
        assert usual == by_peer[faults] == true
        assert by_peer[0][:2] == (UNEVEN * true.round_trip, UNEVEN * true.block_time)
    assert believed(dict.fromkeys(range(faults), lie), faults) == (NEARBY, {})


def test_link_4_a_batch_is_not_asked_for_again_before_the_pong() -> None:
    group = connected(100 * MILLISECOND)
    core, digest = group.core(3), b"d" * 32

    def asked(after: int) -> list[int]:
        core.now += after
        core.outbox.clear()
        retransmission.fetch(core, [digest])
        return [effect.receiver for effect in core.outbox if effect.message == FetchBatches((digest,), 3)]

    core.missing[digest] = 0
    assert [asked(0), asked(TIMEOUT), asked(4 * TIMEOUT), asked(100 * TIMEOUT)] == [[0], [], [1, 2], []]
    group.now = core.now
    group.say(0, FetchBatches((pings.PONG + core.links.opened[0].pinged.to_bytes(8, "big"),), 0), 3, run=False)
    assert group.sent.count((3, FetchBatches((digest,), 3))) == 0  # nothing needs it any more
    core.missing[digest] = 1
    assert asked(0) == [0]


def test_link_5_a_proposal_is_repeated_only_if_it_still_lacks_after_a_pong() -> None:
    group = connected(100 * MILLISECOND)
    group.reaches = lambda sender, receiver, message: receiver != 1 and not is_ping(message)
    group.open_session()
    group.sent.clear()
    status = retransmission.own_status(group.core(1))

    def repetitions() -> int:
        group.now += 200 * MILLISECOND
        group.say(1, status, 3)
        return sum(sender == 3 and isinstance(message, PrePrepare) for sender, message in group.sent)

    assert [repetitions(), repetitions()] == [0, 0]
    stamp = group.core(3).links.opened[1].pinged
    group.say(1, FetchBatches((pings.PONG + stamp.to_bytes(8, "big"),), 1), 3)
    assert [repetitions(), repetitions()] == [1, 1]


def test_link_5_what_is_remembered_of_a_link_is_bounded() -> None:
    core = connected(100 * MILLISECOND).core(3)
    for number in range(2 * UNDER_WAY_MAX):
        pings.may_repeat(core, 0, (0, number), 0)
    assert len(core.links.opened[0].lacked) == UNDER_WAY_MAX


def test_timer_14_the_primary_gets_the_networks_time_up_to_ten_timeouts() -> None:
    assert timers.time_for_network(connected(MILLISECOND).core(3)) == 0
    assert timers.time_for_network(connected(100 * MILLISECOND).core(3)) == 600 * MILLISECOND
    core = connected(800 * MILLISECOND).core(3)
    core.parked.add(1)
    assert timers.time_for_network(core) == 10 * TIMEOUT


@pytest.mark.parametrize("kind", [ViewChange, NewView, Checkpoint])
def test_link_7_a_large_group_does_not_flood_a_peer_that_is_late(kind: type) -> None:
    """With 10 of 31 replicas dead, the others did nothing but check the same signatures."""
    group = Group(13, Settings(checkpoint_interval=2, view_change_timeout_ms=10_000))
    group.replicas[3].greet(5)
    status = retransmission.own_status(group.core(5))
    group.say(5, status, 3)
    group.run()
    group.stopped |= {1, 5} if kind is ViewChange else {5}
    for timestamp in (1, 2):
        group.open_session(timestamp=timestamp)
    for number in sorted(set(range(13)) - group.stopped):
        view_change.start(group.core(number), 1, "a test")
        group.settle(number)
    group.run()

    def is_sent(milliseconds: int, has_ponged: bool) -> bool:
        if has_ponged:
            stamp = group.core(3).links.opened[5].pinged
            group.say(5, FetchBatches((pings.PONG + stamp.to_bytes(8, "big"),), 5), 3)
        group.sent.clear()
        group.now += milliseconds * MILLISECOND
        group.say(5, status, 3)
        return any(sender == 3 and isinstance(message, kind) for sender, message in group.sent)

    assert not is_sent(100, has_ponged=False)
    assert not is_sent(200, has_ponged=False)
    assert is_sent(60, has_ponged=True)
    assert not is_sent(60, has_ponged=True)
    assert is_sent(100, has_ponged=True)
    if kind is ViewChange:
        assert {message.replica for _, message in group.sent if isinstance(message, ViewChange)} == {3}
        assert is_sent(1500, has_ponged=True)
        assert sum(isinstance(message, ViewChange) for _, message in group.sent) == 11


@pytest.mark.parametrize(("count", "said"), [(4, 30), (31, 10)])
def test_link_7_a_large_group_says_status_less_often_in_a_view_change(count: int, said: int) -> None:
    group = Group(count)
    group.stopped |= set(range(count)) - {3}
    view_change.start(group.core(3), 1, "a test")
    group.settle(3)
    group.sent.clear()
    group.advance(3000)
    assert sum(isinstance(message, Status) for _, message in group.sent) == said


def test_st_5_no_node_waits_for_a_peer_whose_link_has_never_opened() -> None:
    group, transfer = Group(), Transfer(128, bytes(32), 0)
    for peer in (1, 2):
        group.replicas[3].greet(peer)
    transfer.wanted = {(number,): bytes(32) for number in range(3 * state_transfer.PATHS_MAX)}
    state_transfer.ask(group.core(3), transfer)
    assert set(transfer.questions) == {1, 2}
    group.replicas[3].greet(0)
    state_transfer.ask(group.core(3), transfer)
    assert set(transfer.questions) == {0, 1, 2}
