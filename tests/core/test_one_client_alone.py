"""What one client can do to a group in which no replica lies, with requests that are valid: nothing to the others (C5,
C7, P9)."""

from __future__ import annotations

import pytest

from quorate.config import Settings
from quorate.core.sessions import waiting_max
from support.core.group import Group, total_of


def fill_the_primary(group: Group, turn: int) -> None:
    """Client 1 asks the primary for as much as it may have waiting there, and the backups for something else."""
    places = waiting_max(group.configuration.settings)
    primary = group.core(3).primary
    for session in range(1, places + 1):  # there are no such sessions: each is answered "closed"
        group.receive(primary, group.request((b"get",), session, turn, client=1))
    for number in set(range(4)) - {primary}:
        group.receive(number, group.request((b"get",), 1_000_000 + turn, 1, client=1))
    group.run()


def test_sep_4_a_client_that_fills_its_places_at_the_primary_ends_no_view() -> None:
    """The backups pass its request on, and pass it on once more: the primary had no place for it the first time."""
    group = Group(4, Settings(sessions_per_client=4))
    for turn in range(1, 6):
        fill_the_primary(group, turn)
        group.advance(200 + group.core(3).timers.timeout // 1000)
    assert [group.core(number).view for number in range(4)] == [0] * 4


def test_timer_3_it_does_not_make_others_wait_long_for_the_next_view() -> None:
    """Each view that it could end without progress would double the time that the next primary has."""
    group = Group(4, Settings(sessions_per_client=4))
    session = group.open_session()
    for turn in range(1, 8):
        fill_the_primary(group, turn)
        group.advance(200 + group.core(3).timers.timeout // 1000)
    group.stopped.add(group.core(3).primary)
    group.submit(group.request((b"add 1",), session, 1))
    group.advance(3000)
    alive = sorted(set(range(4)) - group.stopped)
    assert [total_of(group.services[number]) for number in alive] == [1] * 3


def test_timer_1_a_client_that_replaces_its_requests_does_not_keep_a_dead_primary() -> None:
    """It has a hundred sessions, and sends a newer request for the oldest again and again: the timer runs on."""
    group = Group()
    session = group.open_session()
    group.stopped.add(0)
    for number in range(1, 101):
        group.submit(group.request((b"get",), number, 1, client=1), 1, 2, 3)
    group.advance(250)  # a correct client sends again, to all
    group.submit(group.request((b"add 1",), session, 1), 1, 2, 3)
    for number in range(1, 7):
        group.advance(700)
        group.submit(group.request((b"get",), number, 2, client=1), 1, 2, 3)
    assert group.core(1).view > 0


@pytest.mark.parametrize("has_company", [True, False], ids=["another client asks too", "alone"])
def test_sep_4_large_requests_to_the_backups_alone_end_no_view(has_company: bool) -> None:
    """The primary does not get them, and so seems to propose them late, until a backup passes them on."""
    group = Group()
    session, other = group.open_session(client=1), group.open_session(client=0, timestamp=2)
    asked = 0
    for step in range(1, 200):
        row = group.core(3).tables.session(group.clients[1].client_id, session)
        if row is not None and row.timestamp == asked:
            asked += 1
            backups = set(range(4)) - {group.core(3).primary}
            group.submit(group.request((bytes(3000),), session, asked, client=1), *backups)
        if has_company:
            group.submit(group.request((b"add 1",), other, step))
        group.advance(100)
    assert asked > 50
    assert group.core(3).view == 0
