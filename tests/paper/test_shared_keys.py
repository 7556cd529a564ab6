"""The sessions of processes that share a key."""

from random import Random

import pytest

from quorate.client.votes import Votes
from quorate.config import Settings
from quorate.core.access import AccessTable
from quorate.core.quorum import quorums_of
from quorate.core.replica import Replica
from quorate.core.sessions import IDLE_MAX
from quorate.core.tables import CLIENT_BYTES_MAX, ReplicatedTables, encode_snapshot
from quorate.messages.access import Grant
from quorate.messages.protocol import Outcome, Reply, Request
from quorate.native.replica import replica_for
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


def mixed_cores(number, configuration, service, authenticator, entropy):
    if number % 2:
        return Replica(number, configuration, service, authenticator)
    return replica_for(configuration, authenticator, replica_id=number, service=service)


@pytest.mark.parametrize(("state_format", "left"), [(4, 3), (5, 1)])
def test_sess_1_idle_sessions_close_alike_after_a_restart_and_a_transfer(state_format, left):
    group = Group(4, Settings(checkpoint_interval=2), rules=mixed_cores, state_format=state_format)
    used, _, live = group.open_session(1), group.open_session(1, 2), group.open_session(0, 3)
    group.submit(executed := group.request((b"add 1",), used, 1, client=1))
    group.stopped.add(3)
    for timestamp in range(1, 21):
        group.wall += IDLE_MAX // 10
        group.submit(group.request((b"add 1",), live, timestamp))
        if timestamp == 5:
            group.restart(1)
            group.advance(500)
            assert group.core(1).tables.session_count() == 3
    group.stopped.clear()
    group.advance(3000)
    assert [group.core(number).tables.session_count() for number in range(4)] == [left] * 4
    assert len({group.core(number).tables.digest() for number in range(4)}) == 1
    later = group.request((b"add 1",), used, 2, client=1)
    for frame, outcome in (executed, Outcome.SESSION_CLOSED), (later, Outcome.SESSION_EXPIRED):
        group.replies.clear()
        group.submit(frame)
        assert {reply.outcome for _, reply in group.replies} == {outcome if left == 1 else Outcome.EXECUTED}


def run_programs(tables, count, results):
    for number in range(1, count + 1):
        tables.advance(number, number, bytes(32))
        session = int.from_bytes(tables.open_session(Request(KEY, 0, number, ()), number, 0).results[0])
        tables.record(Request(KEY, session, 1, (b"x",)), Outcome.EXECUTED, results, bytes(32), number)


@pytest.mark.parametrize("state_format", [3, 4, 5])
def test_sess_1_idle_sessions_of_any_format_close_and_no_replay_opens_them(state_format):
    run_programs(tables := tables_of(state_format), 20, (b"",))
    tables.state_format = 5
    tables.advance(2 * IDLE_MAX, 21, bytes(32))
    assert tables.close_idle_sessions(0) == [], "a jump of the time alone closes none"
    tables.restore(tables.snapshot())
    tables.advance(4 * IDLE_MAX, 22, bytes(32))
    assert tables.close_idle_sessions(21)
    assert not any(tables.open_session(Request(KEY, 0, number, ()), 23, 0).is_new for number in range(1, 21))
    assert tables.session_count() == 0


def test_sess_4_refused_operations_count_and_their_digest_vouches_for_them():
    tables = ReplicatedTables(AccessTable((Grant(KEY, "web"),)), 64)
    run_programs(tables, 100, (None,) * 4096)
    (_, digest, results), *_ = tables.trim_results()
    assert len(encode_snapshot(tables.snapshot())) < CLIENT_BYTES_MAX
    votes = Votes(quorums_of(4))
    for replica, said in enumerate([digest, results]):
        votes.take(Reply(0, KEY, 1, 1, Outcome.EXECUTED, said, replica, False))
    assert votes.certified().results == results
