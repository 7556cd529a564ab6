"""The sessions of processes that share a key."""

from random import Random

import pytest

from quorate.config import Settings
from quorate.core.access import AccessTable
from quorate.core.tables import CLIENT_BYTES_MAX, ReplicatedTables, encode_snapshot
from quorate.messages.access import Grant
from quorate.messages.protocol import Outcome, Request
from quorate.services.counter import CounterService
from support.core.group import Group

KEY = b"k" * 32


def tables_of(state_format=4):
    return ReplicatedTables(AccessTable((Grant(KEY, "web"),)), 1, state_format=state_format)


def submit_together(group, frames, receivers=range(4)):
    for frame in frames:
        for replica in receivers:
            group.receive(replica, frame)
    group.run()


def test_sess_2_openings_in_any_order_are_each_executed_once():
    group = Group()
    openings = [group.request((), 0, timestamp) for timestamp in (5, 9, 2, 7)]
    for _ in range(2):
        submit_together(group, openings)
        assert {reply.outcome for _, reply in group.replies} == {Outcome.SESSION_OPENED}
        assert len({(reply.timestamp, reply.results) for _, reply in group.replies}) == 4
        assert group.core(0).tables.session_count() == 4


@pytest.mark.parametrize("state_format", [3, 4])
def test_sess_2_an_opening_that_became_stale_at_the_backups_ends_no_view(state_format):
    group = Group(4, Settings(sessions_per_client=1), state_format=state_format)
    group.reaches = lambda sender, receiver, message: not isinstance(message, Request)
    group.submit(group.request((), 0, 1), 1, 2, 3)
    submit_together(group, [group.request((), 0, timestamp) for timestamp in range(2, 20)], [0])
    submit_together(group, [group.request((), 0, timestamp) for timestamp in range(20, 40)], [0])
    assert [reply.outcome for _, reply in group.replies if reply.timestamp == 1] == [Outcome.STALE] * 3
    group.advance(3000)
    assert group.core(1).view == 0


@pytest.mark.parametrize("seed", range(3))
def test_sess_3_no_replay_opens_a_session_and_nothing_executed_is_called_expired(seed):
    """With unequal clocks, an upgrade and restarts."""
    random, tables = Random(seed), tables_of(3)
    openings, executed = [], []
    for number in range(1, 200):
        tables.state_format = 3 if number < 20 else 4
        opening = Request(KEY, 0, number + random.randrange(60), ())
        if (verdict := tables.open_session(opening, number, 0)).is_new:
            openings.append(opening)
            executed.append(Request(KEY, int.from_bytes(verdict.results[0]), random.randrange(1, 999), (b"x",)))
            tables.record(executed[-1], Outcome.EXECUTED, (b"",))
        if number % 10 == 0:
            snapshot, tables = tables.snapshot(), tables_of()
            tables.restore(snapshot)
            assert not any(tables.open_session(replay, number, 1).is_new for replay in openings)
            assert {tables.judge(copy).outcome for copy in executed} <= {Outcome.EXECUTED, Outcome.SESSION_CLOSED}
    assert len(openings) > 96
    assert tables.judge(Request(KEY, executed[20].session, 999, (b"x",))).outcome == Outcome.SESSION_EXPIRED


def test_sess_3_one_clock_far_ahead_harms_no_other_process():
    tables, sessions = tables_of(), []
    for number, timestamp in enumerate([2**62, *range(1, 100)], 1):
        sessions.append(int.from_bytes(tables.open_session(Request(KEY, 0, timestamp, ()), number, 0).results[0]))
        tables.record(Request(KEY, sessions[-1], timestamp, (b"x",)), Outcome.EXECUTED, (b"",))
    assert tables.judge(Request(KEY, sessions[1], 100, (b"x",))).outcome == Outcome.SESSION_EXPIRED


class Echo(CounterService):
    def execute(self, operation, context):
        return operation * 4000


def test_sess_4_checkpoints_stay_small_and_replies_are_still_repeated():
    group = Group(4, Settings(checkpoint_interval=1), service=Echo)
    submit_together(group, [group.request((), 0, timestamp) for timestamp in range(1, 101)], [0])
    sessions = sorted({int.from_bytes(reply.results[0]) for _, reply in group.replies})
    requests = [group.request((b"x",), session, 1) for session in sessions]
    submit_together(group, requests, [0])
    assert CLIENT_BYTES_MAX < len(encode_snapshot(group.core(1).tables.snapshot())) < CLIENT_BYTES_MAX + 10_000
    group.replies.clear()
    submit_together(group, requests[:5], [1])
    assert [reply.results for _, reply in group.replies] == [(b"x" * 4000,)] * 5
