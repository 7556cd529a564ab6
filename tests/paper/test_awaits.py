"""RO-9: replicas tell a client when the answer that it knows is another one."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from quorate.config import Settings
from quorate.core import awaited, awaits
from quorate.core.awaits import COMPARED_MAX, KEPT, PAUSE, SAVED_MAX
from quorate.core.meter import AWAIT, WATCH_SLOWDOWN
from quorate.messages.access import Mark, RevokeClient
from quorate.messages.reads import Await, ReadReply
from support.core.awaits import shut_out_from, wait_for_another
from support.core.backup_client import FakeAccess
from support.core.group import Group

SETTINGS = Settings(checkpoint_interval=4)


def told(group: Group) -> list[tuple[int, int, tuple[object, ...]]]:
    """Which replicas said "ask again": replica, nonce, answers."""
    answers: list[ReadReply] = group.answers
    return sorted((answer.replica, answer.nonce, answer.answers) for answer in answers)


def test_ro_9_nothing_is_said_until_the_answer_is_another_one() -> None:
    group = Group(4, SETTINGS)
    session = group.open_session()
    wait_for_another(group, b"0")
    group.advance(1000)
    group.submit(group.request((b"get",), session, 1))
    assert told(group) == []

    group.submit(group.request((b"add 5",), session, 2))
    group.advance(50)
    assert told(group) == [(replica, 1, ()) for replica in range(4)]
    group.submit(group.request((b"add 5",), session, 3))
    group.advance(1000)
    assert len(group.answers) == 4, "it is said once"
    assert not any(len(group.core(replica).awaits) for replica in range(4))


def test_ro_9_the_watches_of_a_throttled_client_wait_and_others_do_not() -> None:
    group, time = Group(4, SETTINGS), 50_000
    meter, heavy = group.core(0).meter, group.clients[0].client_id
    meter.clock, meter.throttled = lambda: time, {heavy}
    meter.charge(heavy, AWAIT, 0, 1, began=0)
    wait_for_another(group, b"old", nonce=1)
    wait_for_another(group, b"old", nonce=2, client=1)
    group.advance(50)
    assert [nonce for replica, nonce, _ in told(group) if replica == 0] == [2]

    time *= WATCH_SLOWDOWN
    group.advance(50)
    assert [nonce for replica, nonce, _ in told(group) if replica == 0] == [1, 2]
    assert [charge[2] for charge in meter.charges] == [0, 2, 1]


def test_ro_9_the_marks_of_a_backup_run_no_watch_again() -> None:
    group = Group(4, SETTINGS)
    access, watches = FakeAccess(group, 0), type(group.core(0).awaits)
    with patch.object(watches, "invalidate", autospec=True, side_effect=watches.invalidate) as invalidate:
        access.execute(Mark())
        assert not invalidate.called
        access.execute(RevokeClient(group.clients[1].client_id))
        assert invalidate.called


def test_ro_9_who_knows_an_old_answer_is_told_at_once() -> None:
    group = Group(4, SETTINGS)
    session = group.open_session()
    group.submit(group.request((b"add 5",), session, 1))
    group.advance(50)
    wait_for_another(group, b"4")
    group.advance(10)
    assert [replica for replica, _, _ in told(group)] == [0, 1, 2, 3]


def test_ro_9_of_what_has_to_be_ordered_replicas_say_that_they_cannot_tell() -> None:
    group = Group(4, SETTINGS)
    wait_for_another(group, b"1", operation=b"add 1")
    group.advance(10)
    assert told(group) == [(replica, 1, (None,)) for replica in range(4)]


def test_ro_9_it_is_forgotten_after_a_while() -> None:
    group = Group(4, SETTINGS)
    session = group.open_session()
    wait_for_another(group, b"0")
    group.now += KEPT
    group.submit(group.request((b"add 5",), session, 1))
    group.advance(50)
    assert told(group) == []
    assert not len(group.core(0).awaits)


def test_ro_9_whoever_may_not_use_the_cluster_is_not_told() -> None:
    group = Group(4, SETTINGS)
    session = group.open_session()
    wait_for_another(group, b"0")
    wait_for_another(group, b"0", client=1)
    for replica in range(4):
        shut_out_from(group, replica, client=1)
    wait_for_another(group, b"0", nonce=2, client=1)
    group.submit(group.request((b"add 5",), session, 1))
    group.advance(50)
    assert {answer.client for answer in group.answers} == {group.clients[0].client_id}


def kept(client: bytes, nonce: int) -> awaited.Awaited:
    return awaited.Awaited(Await(client * 32, nonce, b"get", b"d" * 32), 9)


def test_ro_9_one_client_has_no_more_than_its_share() -> None:
    """Of the room, and of the comparisons."""
    table = awaited.Awaits()
    dropped = [table.add(kept(b"a", nonce)) for nonce in range(awaited.AWAITS_MAX + 2)]
    assert dropped == [None] * awaited.AWAITS_MAX + [kept(b"a", 0), kept(b"a", 1)]
    assert table.add(kept(b"b", 1)) == kept(b"a", 2)
    assert table.add(kept(b"b", 1)) is None, "it takes the place of the one with its nonce"
    assert len(table) == awaited.AWAITS_MAX
    taken = [table.take(1, 0) for _ in range(awaited.AWAITS_MAX)]
    assert kept(b"b", 1) in taken[:2]
    assert len(set(taken) - {None}) == awaited.AWAITS_MAX
    assert table.take(1, 0) is None


def test_ro_9_each_is_compared_although_the_state_changes_all_the_time() -> None:
    table = awaited.Awaits()
    for nonce in range(100):
        table.add(kept(b"a", nonce))
    for first in (0, 100):
        taken = set()
        for changed_at in range(first, first + 100):
            taken.add(message := table.take(changed_at, 0).message)
            table.depend(message, ())
        assert len(taken) == 100


def test_ro_9_whoever_loses_its_place_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(awaited, "AWAITS_MAX", 3)
    group = Group(4, SETTINGS)
    for nonce in range(4):
        wait_for_another(group, b"0", nonce=nonce)
    assert told(group) == [(replica, 0, (None,)) for replica in range(4)]


def test_ro_9_a_turn_compares_no_more_than_its_share(monkeypatch: pytest.MonkeyPatch) -> None:
    """Turns follow each other at once after a quiet time, but not for long."""
    group = Group(1, SETTINGS)
    core, turns = group.core(0), []
    for nonce in range(200 * COMPARED_MAX):
        core.awaits.add(kept(b"a", nonce)._replace(until=1 << 62))
    monkeypatch.setattr(awaits, "compare", lambda core, message: turns[-1].append(message) or 0)
    core.now += 5 * SAVED_MAX
    while core.awaits.due <= core.now:
        turns.append([])
        awaits.settle(core)
    assert [len(turn) for turn in turns] == [COMPARED_MAX] * (1 + SAVED_MAX // PAUSE)
    assert core.awaits.due == core.now + PAUSE
