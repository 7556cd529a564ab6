"""An idle session, before the real rules of four replicas."""

from __future__ import annotations

from quorate.client.pacing import Pacing
from quorate.client.session import Completed, Failed, SendRequest, Session
from quorate.config import Settings
from support.core.group import Group

SECOND = 1_000_000


class Caller:
    """A process with the group's first key."""

    def __init__(self, group: Group) -> None:
        self.group, self.now = group, SECOND
        self.session = Session(
            group.clients[0], group.configuration, 1 + len(group.replies) * 10**12, pacing=Pacing(group.configuration)
        )

    def send(self, effect: SendRequest) -> None:
        before = len(self.group.replies)
        self.group.submit(effect.frame, *effect.receivers)
        self.now += 1000
        for _, reply in self.group.replies[before:]:
            if self.session.awaits(reply.session, reply.timestamp):
                self.session.receive(reply, self.now)

    def add(self) -> Completed | Failed:
        self.session.begin((b"add 1",), self.now)
        for _ in range(10):
            effects = self.session.settle(self.now)
            if not effects:
                self.now += SECOND
            for effect in effects:
                if not isinstance(effect, SendRequest):
                    return effect
                self.send(effect)
        raise AssertionError("no answer")


def test_an_idle_session_needs_no_new_opening() -> None:
    caller = Caller(Group())
    caller.add()
    caller.now += 3600 * SECOND
    assert caller.add() == Completed((b"2",))
    assert caller.group.core(0).last_executed == 3


def test_a_caller_whose_session_was_displaced_long_ago_is_told_to_send_again() -> None:
    group = Group(4, Settings(sessions_per_client=1))
    caller = Caller(group)
    caller.add()
    for timestamp in range(10, 80):
        group.submit(group.request((b"get",), group.open_session(timestamp=timestamp), timestamp), 0)
    caller.now += 10 * SECOND
    assert [caller.add(), caller.add()] == [Completed(()), Completed((b"2",))]
