"""VC-7 to VC-9, TIMER-13: a primary ends its own view, and views that end in no time, or with a dead primary."""

from __future__ import annotations

from random import Random

import pytest

from quorate.config import Settings
from quorate.core import view_change
from quorate.core.hand_over import refusal_to_step_down
from quorate.lab.adversary.registry import make_traitor
from quorate.lab.adversary.traitor import Conspiracy, Tools
from quorate.messages.access import PermitAction, action_of_move
from quorate.messages.protocol import NewView, Prepare, PrePrepare, Status, StepDown, StepDownRefusal, ViewChange
from support.core.client import Client
from support.core.group import Group
from support.core.hand_over import is_in_view, step_down
from support.core.reach import views

SECOND = 1_000_000


def leave_alone(group: Group, lone: int) -> None:
    """The timer of one backup rings, and the others hear of it."""
    core = group.core(lone)
    core.now = group.now
    view_change.start(core, core.view + 1, "its timer rang")
    group.settle(lone)
    group.run()


def blank(group: Group, view: int, sender: int) -> ViewChange:
    """The VIEW-CHANGE of a replica that knows of nothing."""
    own = view_change.own_view_change(group.core(sender))
    return ViewChange(view, own.low_watermark, own.checkpoints, (), (), sender, 0)


def waiting_for(view: int, sender: int) -> Status:
    return Status(view, True, 0, 0, b"", 0, (), sender)


def test_vc_7_backups_follow_to_the_next_view_whichever_the_primary_names() -> None:
    group = Group()
    group.stopped.add(0)
    group.say(0, blank(group, 7, 0))
    assert is_in_view(group, 1)


def test_vc_7_what_the_primary_tells_one_backup_reaches_all() -> None:
    group = Group(7)
    group.stopped.add(0)
    group.say(0, blank(group, 1, 0), 3)
    group.advance(1100)
    assert is_in_view(group, 1)


def test_vc_7_a_replica_that_waits_alone_does_not_follow_the_next_primary() -> None:
    group = Group()
    leave_alone(group, 3)
    group.say(1, blank(group, 2, 1), 3, run=False)
    assert group.core(3).view == 1


def test_vc_8_the_primary_hands_over_after_four_timeouts() -> None:
    group = Group()
    leave_alone(group, 3)
    group.advance(3900)
    assert views(group) == [0, 0, 0, 1]
    group.advance(500)
    assert is_in_view(group, 1)


def test_vc_8_a_status_or_a_view_change_alone_ends_no_view() -> None:
    """Replica 5 recovers, and replica 6 has left the view and died."""
    group = Group(7)
    group.stopped |= {5, 6}
    group.say(6, blank(group, 1, 6))
    for _ in range(6):
        group.say(5, waiting_for(1, 5))
        group.advance(1000)
    assert is_in_view(group, 0)


def test_vc_8_no_backup_leaves_for_a_replica_that_the_primary_does_not_hear() -> None:
    group = Group()
    group.reaches = lambda sender, receiver, message: (sender, receiver) != (3, 0)
    leave_alone(group, 3)
    group.advance(6000)
    assert views(group) == [0, 0, 0, 1]


def seconds_until_hand_over(group: Group) -> int:
    """Replica 3 leaves the view that replica 0 leads. Afterwards replica 0 is made the primary again."""
    view, seconds = group.core(0).view, 0
    leave_alone(group, 3)
    group.say(3, waiting_for(view + 1, 3), 0)
    while group.core(0).view == view and seconds < 20:
        group.now += SECOND
        seconds += 1
        group.say(3, waiting_for(view + 1, 3), 0)
    for primary in (1, 2, 3):
        step_down(group, primary)
    return seconds


def test_vc_8_the_pause_between_hand_overs_doubles() -> None:
    group = Group()
    assert [seconds_until_hand_over(group) for _ in range(3)] == [4, 8, 16]


def test_vc_8_the_wait_begins_anew_in_each_view() -> None:
    group = Group()
    seconds_until_hand_over(group)
    group.now += 100 * SECOND
    assert seconds_until_hand_over(group) == 4


@pytest.mark.parametrize("replica_count", [4, 7])
def test_vc_9_a_primary_that_steps_down_is_replaced_in_no_time(replica_count: int) -> None:
    group = Group(replica_count)
    step_down(group, 0)
    assert is_in_view(group, 1)


def test_vc_9_a_backup_just_stops() -> None:
    group = Group()
    step_down(group, 2)
    assert is_in_view(group, 0)


def test_vc_9_a_request_that_is_under_way_is_executed_and_its_client_is_not_doubted() -> None:
    group = Group()
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: not isinstance(message, Prepare) or message.view > 0
    group.submit(group.request((b"add 1",), session, 2), 0)
    step_down(group, 0)
    assert {sender for sender, reply in group.replies if reply.session == session} == {0, 1, 2, 3}
    assert not group.core(0).doubted


def test_timer_3_hand_overs_of_an_idle_group_leave_the_timeout_as_it_is() -> None:
    group = Group()
    for primary in range(4):
        step_down(group, primary)
    assert is_in_view(group, 4)
    assert {group.core(number).timers.timeout for number in range(4)} == {SECOND}


def test_timer_3_a_primary_that_leaves_while_a_request_waits_doubles_the_timeout() -> None:
    group = Group()
    group.stopped.add(0)
    group.submit(group.request((), 0, 1))
    group.say(0, blank(group, 1, 0))
    assert {group.core(number).timers.timeout for number in (1, 2, 3)} == {2 * SECOND}


@pytest.mark.parametrize(("waited", "hand_overs"), [(100, 1), (800, 0)])
def test_a_primary_that_leaves_when_a_request_is_late_is_no_orderly_hand_over(waited, hand_overs) -> None:
    group = Group()
    group.stopped.add(0)
    group.submit(group.request((), 0, 1))
    group.advance(waited)
    group.say(0, blank(group, 1, 0))
    reports = [replica.report() for replica in group.replicas[1:]]
    assert {(report.view_changes, report.hand_overs) for report in reports} == {(1, hand_overs)}


def after_some_work(replica_count: int) -> tuple[Group, Client]:
    group = Group(replica_count)
    group.waits_for_quorum = True
    client = Client(group)
    client.ask(20)
    return group, client


def test_timer_13_each_dead_primary_costs_one_timeout() -> None:
    group, client = after_some_work(10)
    group.stopped |= {0, 1, 2}
    group.submit(group.request((b"add 1",), client.session, 1_000_000))
    group.advance(3100)
    assert is_in_view(group, 3)


def test_timer_13_a_primary_that_talks_and_begins_no_view_doubles_the_timeout() -> None:
    group, client = after_some_work(7)
    group.stopped.add(0)
    group.reaches = lambda sender, receiver, message: not isinstance(message, NewView) or message.view > 1
    group.submit(group.request((b"add 1",), client.session, 1_000_000))
    group.advance(2100)
    assert (group.core(3).view, group.core(3).timers.timeout) == (2, 2 * SECOND)


def test_timer_13_only_f_silent_primaries_are_excused_until_something_is_executed() -> None:
    """Only VIEW-CHANGEs arrive in time, so every primary seems silent."""
    group, client = after_some_work(4)
    group.reaches = lambda sender, receiver, message: isinstance(message, ViewChange)
    group.submit(group.request((b"add 1",), client.session, 1_000_000))
    for lone in (1, 2):
        leave_alone(group, lone)
    timers, timeouts = group.core(0).timers, []
    for _ in range(2):
        group.advance(timers.timeout // 1000 + 10)
        timeouts.append((group.core(0).view, timers.timeout))
    assert timeouts == [(2, SECOND), (3, 2 * SECOND)]
    group.reaches = lambda sender, receiver, message: True
    group.submit(group.request((b"add 1",), client.session, 1_000_000, is_signed=True))
    group.advance(1000)
    step_down(group, group.core(0).primary)
    assert timers.silent_primaries == 0


@pytest.mark.parametrize("is_traitor", [False, True])
def test_vc_8_a_traitor_neither_hands_over_nor_times_out(is_traitor: bool) -> None:
    """Either would end its own attack."""
    group = Group()
    session = group.open_session()
    if is_traitor:
        tools = Tools(0, group.authenticators[0], group.configuration, Random(0), Conspiracy())
        make_traitor([], tools, lambda: group.replicas[0])
    leave_alone(group, 3)
    group.advance(6000)
    assert group.core(0).view == (0 if is_traitor else 1)
    group.reaches = lambda sender, receiver, message: not isinstance(message, PrePrepare)
    group.submit(group.request((b"add 1",), session, 1), 0)
    group.advance(3000)
    assert (group.core(0).view == 0) == is_traitor


@pytest.mark.parametrize(
    ("replica", "client", "view", "multi_party", "permitted", "refusal"),
    [
        (0, 0, 3, False, None, None),
        (0, 1, 3, False, None, StepDownRefusal.NO_ADMINISTRATOR),
        (1, 0, 3, False, None, StepDownRefusal.OTHER_VIEW),
        (0, 0, 0, False, None, StepDownRefusal.OTHER_VIEW),
        (0, 0, 4, False, None, StepDownRefusal.OTHER_VIEW),
        (0, 0, 3, True, None, StepDownRefusal.NO_PERMIT),
        (0, 0, 3, True, 2, StepDownRefusal.NO_PERMIT),
        (0, 0, 3, True, 3, None),
    ],
)
def test_vc_10_who_may_have_the_primary_step_down(replica, client, view, multi_party, permitted, refusal) -> None:
    group = Group(4, Settings(multi_party=multi_party))
    core, key = group.core(replica), group.clients[client].client_id
    if permitted is not None:
        core.tables.approvals.permit(PermitAction(key, action_of_move(0, permitted, permitted)), group.wall, 1)
    assert refusal_to_step_down(core, StepDown(key, 1, view)) is refusal
