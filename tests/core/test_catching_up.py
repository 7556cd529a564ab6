"""One state transfer, and then the log, while the group keeps ordering (GC-2, ST-9, TIMER-4)."""

from __future__ import annotations

import pytest

from quorate.config import Settings
from quorate.core import backlog, checkpoints, state_transfer
from quorate.core.replica import Replica
from quorate.messages.protocol import Batches, Chosen, Decided, FetchState, StatePieces
from support.core.compiled import BOTH_RULES
from support.core.group import Group, total_of

LAGGARD = 3


class LoadedGroup(Group):
    """A group that orders a batch every 10 ms. The `slow` messages take as long as two windows."""

    slow, slow_at = StatePieces, (LAGGARD,)

    def __init__(self, rules: type[Replica] = Replica, **settings: int) -> None:
        super().__init__(4, Settings(checkpoint_interval=4, **settings), rules=rules)
        self.delayed: list[tuple[int, int, bytes]] = []
        self.session, self.timestamp = self.open_session(), 0

    def receive(self, receiver: int, frame: bytes) -> None:
        if receiver in self.slow_at and isinstance(self.authenticators[receiver].open(frame).message, self.slow):
            self.delayed.append((self.now + 160_000, receiver, frame))
        else:
            super().receive(receiver, frame)

    def load(self, batches: int) -> None:
        for _ in range(batches):
            self.timestamp += 1
            self.submit(self.request((b"add 1",), self.session, self.timestamp), 0)
            while self.delayed and self.delayed[0][0] <= self.now:
                super().receive(*self.delayed.pop(0)[1:])
            self.advance(10)

    def fall_behind(self) -> None:
        self.stopped.add(LAGGARD)
        self.load(30)
        self.stopped.clear()

    def transfers(self) -> int:
        return sum(trace.event == "state-transfer" for trace in self.traces[LAGGARD])

    def assert_level(self) -> None:
        assert [total_of(service) for service in self.services] == [self.timestamp] * 4
        assert {replica.report().view for replica in self.replicas} == {0}


@BOTH_RULES
def test_st_9_one_transfer_is_enough_under_load(rules):
    group = LoadedGroup(rules)
    group.fall_behind()
    group.load(120)
    group.assert_level()
    assert group.transfers() == 1
    group.advance(8000)
    assert not group.replicas[LAGGARD].report().is_catching_up
    assert not any(group.core(peer).backlog.size or group.core(peer).backlog.leases for peer in range(4))


@BOTH_RULES
def test_st_2_a_transfer_succeeds_although_checkpoints_are_faster_than_the_network(rules):
    group = LoadedGroup(rules)
    group.slow, group.slow_at = FetchState, (0, 1, 2)
    group.fall_behind()
    group.load(200)
    group.assert_level()
    assert group.transfers() == 1


@BOTH_RULES
def test_st_2_late_requests_retain_a_bounded_number_of_checkpoints_for_a_bounded_time(rules, monkeypatch):
    monkeypatch.setattr(checkpoints, "LINGERING_MAX", 3)
    group = LoadedGroup(rules)
    group.load(12)
    for _ in range(3):
        group.say(1, FetchState(4, (), 1), 0)
        group.load(16)
        assert len(group.core(0).checkpoints.held) == 1 + 3
    group.advance(8000)
    assert len(group.core(0).checkpoints.held) == 1
    assert group.core(0).backlog.size == 0


def test_st_9_a_peer_that_withholds_batches_causes_no_delay():
    group = LoadedGroup()
    group.reaches = lambda sender, receiver, message: sender != 1 or not isinstance(message, Batches)
    group.fall_behind()
    group.load(120)
    group.assert_level()


def test_st_9_the_state_is_fetched_again_if_the_log_does_not_come():
    group = LoadedGroup()
    group.reaches = lambda sender, receiver, message: not isinstance(message, Batches)
    group.fall_behind()
    group.load(120)
    assert group.replicas[LAGGARD].report().is_catching_up
    group.advance(3000)
    assert group.transfers() == 2
    group.reaches = lambda sender, receiver, message: True
    group.load(120)
    group.assert_level()


def test_st_9_the_offer_of_one_liar_delays_no_transfer():
    group = LoadedGroup()
    group.reaches = lambda sender, receiver, message: not isinstance(message, Decided)
    group.fall_behind()
    group.load(20)
    group.say(1, Decided((Chosen(group.core(LAGGARD).transfer.sequence_number + 1, bytes(32)),), 1), LAGGARD)
    group.load(80)
    assert group.transfers() == 2


@BOTH_RULES
def test_gc_2_a_liar_gets_bounded_bytes_for_a_bounded_time(rules, monkeypatch):
    monkeypatch.setattr(backlog, "BYTES_MAX", 5000)
    monkeypatch.setattr(state_transfer, "PIN_INTERVALS_MAX", 10)
    group = LoadedGroup(rules)
    group.load(12)
    kept = group.core(0).backlog
    assert kept.size == 0
    question = FetchState(group.core(0).log.low_watermark, (), 1)
    for _ in range(3):
        group.say(1, question, 0)
        group.load(12)
        assert 4000 < kept.size <= 5000
        assert max(kept.digests) == group.core(0).log.low_watermark
    group.advance(3000)
    assert (kept.size, kept.digests, kept.bodies, kept.leases) == (0, {}, {}, {})


@BOTH_RULES
@pytest.mark.parametrize("delay", ["worked", "stood_still"])
def test_timer_4_a_replicas_own_delay_excuses_old_proposals_for_a_while(rules, delay):
    group = LoadedGroup(rules)
    group.advance(1100)
    replica, settle = group.replicas[LAGGARD], group.replicas[LAGGARD].settle
    replica.settle = lambda now, wall: settle(now, wall + 8_000_000)
    getattr(replica, delay)(8_000_000)
    views = []
    for _ in range(8):
        group.load(1)
        group.advance(1000)
        views.append(replica.report().view)
    assert views[:5] == [0] * 5
    assert views[-1] == 1
