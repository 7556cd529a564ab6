"""TIMER-5: a primary that proposes late, though in time, is left."""

from __future__ import annotations

from itertools import cycle

import pytest
from msgspec.structs import replace

from quorate.auth.authenticator import MAC_BYTES
from quorate.config import Settings
from quorate.core.state import CLIENTS_MAX, GAPS, Mode
from quorate.core.suspicion import slow_primary
from quorate.lab.sim.plan import ClientPlan, NetworkPlan, Plan
from quorate.lab.sim.world import World
from quorate.messages.codec import Envelope, decode, decode_envelope, encode_envelope
from quorate.messages.protocol import Batches, Prepare, PrePrepare, Request
from support.core.compiled import BOTH_RULES, needs_native
from support.core.group import Group
from support.core.slow_primary import MILLISECOND, SETTINGS, WHILE, Fetched, Slow, core_with


def test_timer_5_a_primary_that_proposes_late_is_left() -> None:
    slow = Slow()
    for _ in range(GAPS - 1):
        slow.ask(50)
    assert slow.views == {0}
    slow.ask(50)
    assert slow.views == {1}
    assert slow.group.replicas[1].report().last_executed == GAPS + 2
    assert any(
        trace.event == "view-change" and trace.details["reason"] == "the primary proposes late"
        for trace in slow.group.traces[2]
    )


def view_after_recovery(rules, delays):
    """Replica 6 recovers in an idle group. The proposals of replica 0 take these milliseconds, in turn."""
    group = Group(7, replace(SETTINGS, checkpoint_interval=16), has_entropy=True, rules=rules)
    turns, due, held = cycle(delays), {}, []

    def reaches(sender, receiver, message):
        if sender != 0 or not isinstance(message, PrePrepare):
            return True
        if message.sequence_number not in due:
            due[message.sequence_number] = group.now + next(turns) * MILLISECOND
        held.append((due[message.sequence_number], receiver, message, group.core(0).log.batch(message.digest).data))
        return False

    group.reaches = reaches
    group.records[6].clear()
    group.restart(6, [], lost_votes=True)
    for _ in range(1000):
        group.advance(10)
        while held and held[0][0] <= group.now:
            _, receiver, message, data = held.pop(0)
            group.say(0, message, receiver, attachments=(data,))
        if group.core(6).mode is Mode.NORMAL:
            return max(group.core(number).view for number in range(7))
    raise AssertionError("replica 6 has not recovered within ten seconds")


@BOTH_RULES
@pytest.mark.parametrize(
    ("delays", "view"), [([50], 0), ([800] + [10] * 15, 0), ([150], 1), ([900], 1), ([900, 10, 10], 1)]
)
def test_timer_5_a_primary_cannot_draw_out_a_recovery(rules, delays, view) -> None:
    assert view_after_recovery(rules, delays) == view


def test_timer_5_one_that_proposes_as_fast_as_the_others_agree_stays() -> None:
    slow = Slow()
    for _ in range(5 * GAPS):
        slow.ask(2)
    assert slow.views == {0}


@BOTH_RULES
@pytest.mark.parametrize(("stalls", "view"), [(3, 0), (4, 1)])
def test_timer_5_rare_stalls_count_once_they_exceed_the_limit_by_a_timeout(rules, stalls, view) -> None:
    slow = Slow(rules=rules)
    for delay in ([0] * GAPS + [300]) * stalls:
        slow.ask(delay)
    assert slow.views == {view}


@BOTH_RULES
@pytest.mark.parametrize(("stands_still", "stall", "view"), [(True, 70, 0), (False, 70, 1), (True, 400, 1)])
def test_timer_5_stalls_of_the_backups_own_machine_are_excused_up_to_a_limit(rules, stands_still, stall, view) -> None:
    """On an overloaded machine each agreement fits into a burst, and every other gap spans a stall."""
    slow = Slow(rules=rules)
    slow.stands_still = stands_still
    for delay in ([0, stall] * GAPS)[:GAPS]:
        slow.ask(delay)
    assert slow.views == {view}


def test_timer_5_a_backups_lateness_is_forgotten() -> None:
    slow = Slow()
    slow.stands_still = True
    slow.ask(400)
    slow.stands_still = False
    slow.wait(3200)
    for _ in range(GAPS):
        slow.ask(10)
    assert slow.views == {1}


def test_timer_5_each_sample_makes_up_for_a_stall_of_one_agreement() -> None:
    core = core_with({b"client": 0}, 1000).core(2)
    core.pace.overruns[b"client"] = 5000
    assert [slow_primary.overrun_after(core, b"client", gap) for gap in (0, 7000, 9000)] == [4000, 4000, 6000]


def test_timer_5_a_backup_that_is_left_out_allows_twice_as_long() -> None:
    core = core_with({b"client": 10_000}, 1000).core(2)
    assert slow_primary.judge(core)
    core.reach.eager_until = core.now + 1
    assert not slow_primary.judge(core)


@BOTH_RULES
@pytest.mark.parametrize(("delay", "view"), [(42, 0), (45, 1)])
def test_timer_5_the_primary_has_time_to_receive_and_write_large_requests(rules, delay, view) -> None:
    """Half a mebibyte excuses 40 ms, and 3 ms are nobody's fault."""
    slow = Slow(rules=rules)
    for _ in range(GAPS):
        slow.ask(delay, operation=bytes(512 << 10))
    assert slow.views == {view}


@BOTH_RULES
@pytest.mark.parametrize(("is_busy", "view"), [(True, 0), (False, 1)])
def test_timer_5_a_late_proposal_counts_unless_its_votes_are_read_in_the_same_turn(rules, is_busy, view) -> None:
    """Backup 2 reads each proposal after 15 ms. If it has read the vote of backup 1 before, it was not busy."""
    group = Group(4, replace(SETTINGS, tentative_execution=True), rules=rules)
    session, receive, inbox = group.open_session(), group.receive, []
    group.reaches = lambda sender, receiver, message: (sender, receiver) != (3, 2)

    def delay(receiver: int, frame: bytes) -> None:
        kind = type(decode(decode_envelope(frame).payload))
        if receiver == 2 and (kind is PrePrepare or (is_busy and kind is not Request)):
            inbox.append(frame)
        else:
            receive(receiver, frame)

    group.receive = delay
    for timestamp in range(1, GAPS + 1):
        group.submit(group.request((b"add 1",), session, timestamp))
        group.now += 15 * MILLISECOND
        while inbox:
            group.replicas[2].receive(group.authenticators[2].open(inbox.pop(0)), group.now, group.wall)
        for replica in range(4):
            group.settle(replica)
        group.run()
    assert group.core(2).view == view


def test_timer_5_it_can_be_turned_off() -> None:
    slow = Slow(Settings(tentative_execution=False, slow_primary_factor=0))
    for _ in range(5 * GAPS):
        slow.ask(50)
    assert slow.views == {0}


def test_timer_5_where_nobody_may_fail_nobody_is_left_for_it() -> None:
    slow = Slow(replica_count=3)
    for _ in range(5 * GAPS):
        slow.ask(50)
    assert slow.views == {0}


def test_timer_5_what_only_the_primary_was_sent_tells_nothing() -> None:
    slow = Slow()
    for _ in range(5 * GAPS):
        slow.ask(50, 0)
    assert slow.views == {0}


def test_timer_5_where_f_plus_1_others_were_no_faster_the_primary_stays() -> None:
    """Nobody measures itself: all have seen two others in the fourth view."""
    slow = Slow()
    for _ in range(20 * GAPS):
        slow.ask(50)
    assert slow.views == {3}


def test_timer_5_what_one_other_that_was_fast_has_shown_is_not_enough() -> None:
    """It may be faulty, and have done nothing else."""
    core = core_with({b"client": 60_000}, 1000).core(2)
    core.pace.shown = {1: 1000, 3: 60_000}
    assert not slow_primary.judge(core)
    core.pace.shown = {1: 1000, 3: 20_000}
    assert slow_primary.judge(core)


def test_timer_5_what_others_have_shown_protects_a_slow_one_for_a_while_only() -> None:
    """A faulty client, while it is alone, makes the primaries 0, 1 and 2 seem slow. Then replica 3, faulty, is slow."""
    slow = Slow()
    while min(slow.views) < 3:
        slow.ask(450)
    began = slow.group.now
    while slow.views == {3}:
        slow.ask(400, client=1)
    assert slow.views == {4}
    assert WHILE <= slow.group.now - began < WHILE + 500 * MILLISECOND
    for _ in range(5 * GAPS):
        slow.ask(1, client=1)
    assert slow.views == {4}


def test_timer_5_where_all_are_slow_one_view_is_lost_in_a_while() -> None:
    slow = Slow()
    while min(slow.views) < 3:
        slow.ask(500)
    began = slow.group.now
    while slow.group.now < began + 5 * WHILE // 2:
        slow.ask(500)
    assert slow.views == {5}


def test_timer_5_a_slow_one_is_left_for_those_that_were_fast() -> None:
    """All have been the primary once; what they showed then is remembered."""
    slow = Slow()
    for replica in slow.group.replicas:
        replica.core.pace.shown = {1: 1000, 2: 900, 3: 60_000}
    for _ in range(GAPS):
        slow.ask(50)
    assert slow.views == {1}


def test_timer_5_a_few_slow_ones_among_many_are_nothing() -> None:
    slow = Slow()
    for number in range(10 * GAPS):
        slow.ask(50 if number % 6 == 0 else 1)
    assert slow.views == {0}


def test_timer_5_a_primary_that_stops_and_goes_is_slow() -> None:
    """It proposes a few batches at once, and then none for a while: most gaps are short, most of the time is gone."""
    slow = Slow()
    for number in range(GAPS):
        slow.ask(180 if number % 4 == 0 else 1)
    assert slow.views == {1}


def test_timer_5_one_hitch_is_none_however_long() -> None:
    slow = Slow()
    for number in range(3 * GAPS):
        slow.ask(900 if number == GAPS else 2)
    assert slow.views == {0}


def test_timer_5_a_sample_that_came_behind_its_proposal_is_not_the_last_of_its_client() -> None:
    """Another backup's PREPARE vouched for the proposal, so nothing of it waited here; then the client came back with
    another session."""
    slow = Slow()
    group = slow.group
    late = group.request((b"add 1",), slow.sessions[0], 1)
    group.reaches = lambda sender, receiver, message: False
    group.submit(late, 0)
    digest = group.core(0).log.slots[3].digest
    assert digest is not None
    batch = group.core(0).log.batch(digest)
    assert batch is not None
    for backup, other in ((1, 2), (2, 3), (3, 1)):
        group.say(other, Prepare(0, 3, digest, other), backup)
        group.say(0, PrePrepare(0, 3, digest, 0), backup, attachments=(batch.data,))
    group.submit(late, 1, 2, 3)
    group.reaches = lambda sender, receiver, message: True
    group.advance(2_000)
    assert [group.core(number).last_executed for number in range(4)] == [3] * 4
    slow.sessions[0] = group.open_session(timestamp=200)
    group.reaches = slow.reaches
    for _ in range(GAPS):
        slow.ask(50)
    assert slow.views == {1}


def test_timer_5_what_a_client_kept_from_the_backups_is_not_the_primarys_fault() -> None:
    fetched = Fetched()
    for _ in range(2 * GAPS):
        fetched.ask(0)
    assert fetched.group.core(2).last_executed == 2 + 2 * GAPS
    assert fetched.views == {0}


def test_timer_5_a_primary_that_is_late_with_bodies_is_late() -> None:
    """One client that works with it does not hide that."""
    fetched = Fetched()
    for _ in range(GAPS):
        fetched.ask(150)
    assert fetched.views == {1}


@pytest.mark.parametrize(("late", "counts"), [(20, 20), (200, 200)])
def test_timer_5_who_is_let_in_late_knows_that_the_others_needed_time(late: int, counts: int) -> None:
    """A client is a little late with a large request at one backup, each time; the others have voted by then. Were what
    that one waits no part of the agreement, most would seem to take no time, and every gap too long."""
    fetched = Fetched()
    group, core = fetched.group, fetched.group.core(2)
    large = group.request((b"add 1" + b" " * 2000,), fetched.faulty, 1)
    sample = group.request((b"add 1",), fetched.honest, 1, client=1)
    group.reaches = lambda sender, receiver, message: not isinstance(message, Batches)
    group.submit(large, 1, 3)
    for frame in (large, sample):
        group.replicas[0].receive(group.authenticators[0].open(frame), group.now, group.wall)
    group.submit(sample, 1, 2, 3)
    assert core.last_executed == 2
    group.advance(late)
    group.submit(large, 2)
    assert core.last_executed == 3
    assert list(core.pace.agreements) == [counts * MILLISECOND]


def test_timer_5_so_does_who_waits_for_others_to_vouch() -> None:
    """A client's MACs do not hold at one backup, each time."""
    group = Group(4, replace(SETTINGS, request_authentication="mac", status_interval_ms=300))
    faulty, honest = group.open_session(), group.open_session(client=1, timestamp=2)
    good = decode_envelope(group.request((b"add 1",), faulty, 1))
    macs = good.authentication
    spoilt = encode_envelope(Envelope(good.payload, macs[: 2 * MAC_BYTES] + bytes(MAC_BYTES) + macs[3 * MAC_BYTES :]))
    sample = group.request((b"add 1",), honest, 1, client=1)
    core = group.core(2)
    group.reaches = lambda sender, receiver, message: not (isinstance(message, Prepare) and receiver == 2)
    for frame in (spoilt, sample):
        group.replicas[0].receive(group.authenticators[0].open(frame), group.now, group.wall)
    group.submit(sample, 1, 2, 3)
    late = [(sender, message) for sender, message in group.sent if isinstance(message, Prepare)]
    assert core.last_executed == 2
    group.advance(20)
    group.reaches = lambda sender, receiver, message: True
    for sender, message in late:
        if sender != 2 and message.sequence_number == 3:
            group.say(sender, message, 2)
    assert core.last_executed == 3
    assert list(core.pace.agreements) == [20 * MILLISECOND]
    assert list(core.pace.gaps[group.clients[1].client_id]) == [0]


@pytest.mark.parametrize(("slow", "fast", "is_slow"), [(1, 0, True), (1, 1, False), (2, 1, True), (2, 2, False)])
def test_timer_5_half_of_the_clients_cannot_say_so(slow: int, fast: int, is_slow: bool) -> None:
    """One that lies sends what is to wait to the backups, and keeps it from the primary for a while."""
    gaps = {b"slow%d" % number: 90_000 for number in range(slow)} | {b"fast%d" % number: 10 for number in range(fast)}
    assert slow_primary.judge(core_with(gaps, 1000).core(2)) is is_slow


def test_timer_5_who_sees_that_another_has_left_is_less_patient() -> None:
    group = core_with({b"client": 6000}, 1000)  # allowed are 4 * 1 ms and 3 ms
    core = group.core(2)
    assert not slow_primary.judge(core)
    group.settle(2)
    other = group.core(3)
    other.pace.is_slow = True
    group.settle(3)
    group.run()
    assert 3 in core.views.view_changes
    assert slow_primary.judge(core)


def test_timer_5_who_has_left_makes_others_less_patient_for_a_few_samples_once_a_view() -> None:
    """A faulty replica may say so as long as it likes."""
    slow = Slow(Settings(tentative_execution=False, slow_primary_factor=100))
    known = slow.group.core(2).pace
    slow.group.core(3).pace.is_slow = True
    slow.group.settle(3)
    slow.group.run()
    assert known.hurried == GAPS
    known.note_left(3)
    for _ in range(GAPS):
        assert known.hurried > 0
        slow.ask(1)
        known.note_left(3)
    assert known.hurried == 0
    known.begin(slow.group.now)
    known.note_left(3)
    assert known.hurried == GAPS


def test_the_clients_whose_gaps_are_kept_are_bounded() -> None:
    known = Group(4, SETTINGS).core(2).pace
    for number in range(2 * CLIENTS_MAX):
        known.note_gap(b"%d" % number, 1)
        known.note_gap(b"first", 1)
    assert len(known.gaps) == CLIENTS_MAX
    assert b"first" in known.gaps
    assert len(known.gaps[b"first"]) == GAPS


@pytest.mark.parametrize("rules", ["python", pytest.param("compiled", marks=needs_native)])
def test_timer_5_a_primary_with_room_for_one_batch_may_wait_for_its_commit(rules) -> None:
    clients = (ClientPlan(requests=150, think=0, verb="write"),)
    plan = Plan(1, "calm", 4, Settings(batches_in_flight=1), NetworkPlan(), clients, safety=2_000_000, rules=rules)
    outcome = World(plan).run()
    assert (outcome.verdicts, outcome.views) == ((), 0)
    assert outcome.completed >= 150
