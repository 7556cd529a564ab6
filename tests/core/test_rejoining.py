"""A replica that was away or busy comes back into the view in which the others work."""

from __future__ import annotations

import pytest

from support.core.client import Client
from support.core.group import Group, total_of
from support.core.reach import reasons, views


@pytest.mark.parametrize("pause", [20, 120, 1000, 3000])
def test_who_was_down_does_not_take_old_proposals_for_a_slow_clock(pause: int) -> None:
    """A backup is down for 15 seconds, in which the client asks every 300 milliseconds. When it is up again it accepts
    the proposals of that time, which are up to 15 seconds old, while the client goes on."""
    group = Group()
    client = Client(group)
    for _ in range(30):
        client.ask(50)
    group.stopped.add(3)
    for _ in range(50):
        client.ask(300)
    group.restart(3)
    for _ in range(8):
        client.ask(pause)
    group.advance(3000)
    assert reasons(group, 3) == []
    assert views(group) == [0, 0, 0, 0]


def test_a_replica_alone_in_a_higher_view_keeps_nobody_from_being_served_when_another_dies() -> None:
    """It comes back into the view of the others, or they into its."""
    group = Group()
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: 0 not in (sender, receiver) or 3 not in (sender, receiver)
    group.submit(group.request((b"add 1",), session, 1), 3)
    group.reaches = lambda sender, receiver, message: 3 not in (sender, receiver)
    group.advance(1500)
    assert [group.core(n).view for n in range(4)] == [0, 0, 0, 1]
    group.reaches = lambda sender, receiver, message: True
    group.submit(group.request((b"add 10",), session, 2))
    group.stopped.add(2)
    group.submit(group.request((b"add 100",), session, 3))
    group.advance(3000)
    assert [total_of(group.services[n]) for n in (0, 1, 3)] == [total_of(group.services[0])] * 3
    row = group.core(0).tables.session(group.clients[0].client_id, session)
    assert row is not None
    assert row.timestamp == 3
