"""A liar cannot keep a replica busy with moving its state between the compiled rules and Python's."""

from __future__ import annotations

import pytest

from quorate.messages.protocol import Decided, Prepare, Request
from quorate.native.replica import replica_for
from support.core.group import Group
from support.needs import needs_native

pytestmark = needs_native
BACKUP, LIAR = 1, 3


class Victim:
    """A compiled backup at which so many requests of 4,000 operations wait."""

    def __init__(self, waiting: int) -> None:
        group = self.group = Group()
        self.authenticator = group.authenticators[BACKUP]
        self.replica = replica_for(
            group.configuration, self.authenticator, replica_id=BACKUP, service=group.services[BACKUP]
        )
        client = group.clients[0]
        for session in range(waiting):
            self.hear(client.seal(Request(client.client_id, 5000 + session, 1, (bytes(25),) * 4000)))
        assert self.replica.report().waiting_requests == waiting

    def hear(self, frame: bytes) -> None:
        self.replica.receive(self.authenticator.open(frame), self.group.now, self.group.wall)

    def is_made_to_take_over(self) -> bool:
        """The liar sends a message that only Python handles, and then a vote. Did the compiled rules take the vote?"""
        liar = self.group.authenticators[LIAR]
        self.hear(liar.seal(Decided((), LIAR), (), BACKUP))
        return self.replica.take(liar.seal(Prepare(0, 9, bytes(32), LIAR)), LIAR, b"", self.group.now, self.group.wall)


@pytest.mark.parametrize(("waiting", "most"), [(0, 501), (40, 6)])
def test_python_keeps_the_state_while_a_liar_alternates_and_hands_it_over_later(waiting: int, most: int) -> None:
    """Each takeover by the native core reads all pending requests, and a liar can force one with two messages."""
    victim = Victim(waiting)
    assert 0 < sum(victim.is_made_to_take_over() for _ in range(1000)) <= most
    victim.group.now += 500_000
    assert victim.is_made_to_take_over()


def test_compiled_turns_pay_for_taking_over() -> None:
    victim = Victim(0)
    for _ in range(1000):
        assert victim.is_made_to_take_over()
        for _ in range(2):
            victim.replica.settle(victim.group.now, victim.group.wall)
