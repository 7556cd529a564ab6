"""STUCK-1 to STUCK-7: the vote on an operation that replicas cannot finish."""

from contextlib import suppress

import msgspec
import pytest

from quorate.core import execution, reads
from quorate.core.guard import CallInterrupted, LocalFailure
from quorate.core.ports import Context
from quorate.core.replay import Replay, repair_ring, ring_bytes
from quorate.core.state import Mode
from quorate.errors import NotReady
from quorate.lab.sim.stuck_calls import MemoryAttempts
from quorate.messages.codec import encode
from quorate.messages.protocol import Commit, Outcome, Prepare, PrePrepare, Stuck
from quorate.messages.reads import Await
from quorate.messages.skips import Stance
from support.core.compiled import BOTH_RULES
from support.core.group import total_of
from support.core.slow_group import SLOW, SlowGroup


def exceed_limit(core):
    core.guard.attempts.exceed_limit(core)


def lack_memory(core):
    raise MemoryError


def lack_a_file(core):
    raise NotReady("a file is missing")


def without_replica_3(slow=range(4)):
    group = SlowGroup(slow)
    group.stopped.add(3)
    return group, group.ask()


@BOTH_RULES
@pytest.mark.parametrize("fail", [exceed_limit, lack_memory])
def test_stuck_4_only_the_operation_is_dropped_and_its_client_is_charged(rules, fail):
    group = SlowGroup(rules=rules)
    group.fail, other = fail, group.open_session(client=1, timestamp=2)
    for frame in (group.request((b"add 2", b"add 3"), other, 1, 1), group.request((SLOW, b"get"), group.session, 1)):
        group.replicas[0].receive(group.authenticators[0].open(frame), group.now, group.wall)
    group.settle(0)
    group.advance(300)

    replies = {(reply.outcome, reply.results) for _, reply in group.replies if reply.session}
    assert replies == {(Outcome.EXECUTED, (b"2", b"5")), (Outcome.ABORTED, (None,))}
    assert (group.totals(), group.attempts[1].stuck[0].position) == ([5] * 4, 2)
    assert list(group.core(1).tables.penalties.rows) == [group.clients[0].client_id]


def test_stuck_1_catching_the_interrupt_does_not_help():
    def catch(core):
        with suppress(LocalFailure):
            exceed_limit(core)

    group = SlowGroup()
    group.fail = catch
    group.ask()
    assert group.totals() == [1] * 4


@pytest.mark.parametrize(("fail", "state_format"), [(lack_a_file, 5), (lack_memory, 4)])
def test_stuck_1_other_trouble_and_older_formats_have_no_vote(fail, state_format):
    group = SlowGroup(state_format=state_format)
    group.fail = fail
    group.ask()
    assert group.totals() == [0] * 4
    assert not any(isinstance(message, Stuck) for _, message in group.sent)


def test_stuck_1_a_restarted_replica_still_waits_and_a_laggard_completes_the_vote():
    group, _ = without_replica_3()
    group.slow = {3}
    group.restart(1)
    group.advance(300)
    assert group.totals() == [0] * 4
    assert "`quorate skip DIR 2.1`" in group.replicas[1].report().service_trouble

    group.restart(3)
    group.advance(1500)
    assert group.totals() == [1] * 4


def test_stuck_2_a_slower_replay_undoes_no_result():
    group = SlowGroup(slow=())
    group.ask()
    group.slow = set(range(4))
    for number in range(4):
        group.restart(number)
    group.advance(500)
    assert group.totals() == [111] * 4


@BOTH_RULES
def test_stuck_2_the_numbers_of_a_replaced_chain_have_a_limit_again(rules):
    group = SlowGroup(rules=rules)
    group.core(3).replay = Replay(memoryview(bytearray(ring_bytes(16))))
    group.reaches = lambda _, receiver, message: isinstance(message, PrePrepare) or receiver == 3
    for timestamp in (1, 2):
        group.submit(group.request((b"add 1000",), group.session, timestamp), 0)
    assert (group.totals(), group.attempts[3].done) == ([0, 0, 0, 2000], 3)

    group.reaches = lambda sender, receiver, message: (
        3 not in (sender, receiver) and not (isinstance(message, Prepare | Commit) and message.view == 0)
    )
    group.advance(5000)
    group.reaches = lambda *_: True
    group.advance(3000)
    assert (group.totals(), group.core(3).last_executed) == ([1000] * 4, 2)

    group.submit(group.request((b"add 1", SLOW), group.session, 3))
    group.advance(1500)
    assert group.totals() == [1001] * 4


def test_stuck_2_a_replaced_chain_stays_forgotten_when_its_notes_are_repaired():
    replay = Replay(ring := memoryview(bytearray(ring_bytes(16))))
    for number in (1, 2, 3):
        replay.note(number, b"seed", ())
    synced = bytes(ring)
    replay.forget_from(2)
    repair_ring(ring, synced)
    assert Replay(ring).until == 1


def test_stuck_3_a_liar_and_two_slow_replicas_drop_nothing():
    group = SlowGroup(slow=(0, 1))
    group.stopped.add(3)
    group.reaches = lambda sender, receiver, message: not (sender == 2 and isinstance(message, Stuck))
    group.say(3, Stuck(*group.ask(), Stance.DROP, 3, 1))
    assert group.totals()[:3] == [0, 0, 111]

    group.reaches = lambda *_: True
    group.advance(1500)
    assert group.totals()[:3] == [111] * 3


@pytest.mark.parametrize(("skip", "total"), [(False, 111), ((1,), 1)])
def test_stuck_3_without_one_replica_the_operation_runs_unless_an_operator_skips_it(skip, total):
    group, operation = without_replica_3()
    group.skips[operation[:2]] = skip
    group.advance(4000)
    assert group.totals()[:3] == [total] * 3


@pytest.mark.parametrize(("state_format", "total"), [(5, 0), (6, 1)])
def test_stuck_7_a_replica_that_returns_after_several_rounds_completes_the_vote(state_format, total):
    group = SlowGroup(state_format=state_format)
    group.fail = lack_memory
    group.stopped.add(3)
    group.ask()
    group.advance(9000)
    assert group.attempts[0].stuck[0].round == (4 if state_format == 6 else 0)

    group.restart(3)
    group.advance(1500)
    assert group.totals() == [total] * 4
    assert state_format == 5 or group.restarts[3] == 1


def test_stuck_4_each_round_doubles_the_limit_until_the_operation_finishes():
    group = SlowGroup(slow=(0, 1, 2))
    group.fail = lambda core: core.guard.attempts.exceed_limit(core, cost=8)
    group.ask()
    group.advance(3000)
    assert (group.totals(), group.restarts) == ([111] * 4, dict.fromkeys(range(3), 3))


def test_stuck_7_one_liar_moves_nobody_to_another_round():
    group, operation = without_replica_3()
    group.say(3, Stuck(*operation, Stance.STUCK, 3, 7))
    assert [one.stuck[0].round for one in group.attempts[:3]] == [1] * 3


def test_without_rounds_the_message_is_that_of_release_0_5():
    assert msgspec.msgpack.decode(encode(Stuck(2, bytes(32), 1, Stance.RUN, 3))) == [31, 2, bytes(32), 1, 2, 3]


@pytest.mark.parametrize(("stance", "total"), [(Stance.DROP, 1), (Stance.RUN, 111)])
def test_stuck_5_a_quorum_that_a_liar_shows_to_one_replica_reaches_all(stance, total):
    group, operation = without_replica_3()
    group.reaches = lambda *_: False
    group.say(3, Stuck(*operation, Stance.RUN if stance is Stance.DROP else Stance.DROP, 3, 1), 2)
    group.say(3, Stuck(*operation, stance, 3, 1), 0, 1)
    group.restart(1)  # it keeps its own vote, and forgets the liar's
    group.reaches = lambda *_: True
    group.advance(1500)
    assert group.totals()[:3] == [total] * 3


@pytest.mark.parametrize("slow", [{3}, set()], ids=["stuck", "finishes"])
def test_stuck_6_a_replica_without_its_records_ends_with_the_state_after_the_drop(slow):
    group = SlowGroup(has_entropy=True)
    group.ask()
    assert group.core(0).log.low_watermark == 8

    group.slow, group.attempts[3] = slow, MemoryAttempts({})
    group.restart(3, (), lost_votes=True)
    group.advance(5000 + group.core(3).settings.recovery_pause_ms * len(slow))  # its restart begins another recovery
    assert (group.totals(), group.core(3).mode) == ([1] * 4, Mode.NORMAL)


@pytest.mark.parametrize("down_ms", [0, 10_000], ids=["first round", "later round"])
def test_stuck_6_a_recovering_replica_lets_the_others_drop_a_call_and_casts_no_vote(down_ms):
    group = SlowGroup(has_entropy=True)
    group.fail = lambda core: core.guard.attempts.exceed_limit(core, cost=2**30)
    group.stopped.add(3)
    group.ask()
    group.advance(down_ms)
    group.stopped.clear()
    group.attempts[3] = MemoryAttempts({})
    group.restart(3, (), lost_votes=True)
    group.advance(5000 + group.core(3).settings.recovery_pause_ms)
    assert (group.totals(), group.core(3).mode) == ([1] * 4, Mode.NORMAL)
    assert {one.stance for _, one in group.sent if isinstance(one, Stuck) and one.replica == 3} == {Stance.STUCK}


@BOTH_RULES
@pytest.mark.parametrize("fail", [exceed_limit, lack_memory])
def test_guard_8_an_interrupted_service_is_never_called_again(rules, fail):
    group = SlowGroup(rules=rules)
    group.fail, interrupted = fail, list(group.services)
    group.ask()
    assert (group.totals(), group.restarts) == ([1] * 4, dict.fromkeys(range(4), 1))
    assert list(map(total_of, interrupted)) == [11] * 4  # neither rolled back nor continued
    assert group.core(0).view == 0


def test_guard_8_the_pause_before_a_retry_grows_across_restarts():
    group = SlowGroup(slow=(3,), state_format=4)
    group.fail = lack_memory
    group.ask()
    group.advance(8000)
    assert group.restarts == {3: 4}  # after 0, 1, 3 and 7 seconds


def test_disk_7_a_rollback_with_other_results_restarts_the_replica():
    group = SlowGroup(slow=())
    core = group.core(0)
    core.replay = Replay(memoryview(bytearray(ring_bytes(core.settings.window))))
    group.ask()
    execution.go_back(core)
    assert core.guard.restart_cause is None

    group.services[0].execute = lambda operation, context: b"other"
    execution.go_back(core)
    group.settle(0)
    group.advance(500)
    assert (group.totals(), group.restarts) == ([111] * 4, {0: 1})


@BOTH_RULES
@pytest.mark.parametrize("is_watch", [False, True])
def test_ro_10_an_interrupted_query_has_only_the_reads_of_its_key_ordered_for_a_while(rules, is_watch):
    def query(operation, context):
        queries.append(operation)
        raise CallInterrupted("it exceeded call_cpu_ms of 100")

    group, queries = SlowGroup(rules=rules), []
    group.services[0].query, client = query, group.clients[0]
    if is_watch:
        for nonce in range(1, 21):
            watch = group.authenticators[0].open(client.seal_read(Await(client.client_id, nonce, b"get", bytes(32))))
            group.replicas[0].receive(watch, group.now, group.wall)
        group.now += 1  # the native core does not tell Python the time before it compares a watch
        group.settle(0)
    else:
        group.read(0, operations=(b"get",) * 20)
    assert (len(queries), group.restarts) == (1, {0: 1})

    group.read(0, nonce=31)
    group.read(0, nonce=32, client=1)
    group.now += reads.DECLINE_MIN
    group.read(0, nonce=33)
    assert [answer.answers == (None,) for answer in group.answers if answer.nonce > 30] == [True, False, False]


def test_an_interrupted_read_is_not_reported_as_an_exception_of_the_service():
    def query(operation, context):
        raise LocalFailure("it exceeded call_cpu_ms of 100")

    group = SlowGroup()
    group.services[0].query = query
    assert reads.look(group.core(0), b"get", Context(b"", 0, b"", 0)) is None
    (incident,) = group.replicas[0].report().incidents
    assert "could not finish a read" in incident
