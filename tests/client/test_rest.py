"""A quiet session of a far client, before the real rules of four replicas."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from quorate.client import pacing, rest
from quorate.client.aio import connect
from quorate.client.pacing import FAR, Pacing
from quorate.client.session import Completed, Failed, SendRequest, Session
from quorate.config import Settings
from support.core.group import Group

SECOND = 1_000_000


class Caller:
    """A process with the group's first key, whose answers take *distance*."""

    def __init__(self, group: Group, distance: int = FAR) -> None:
        self.group, self.distance, self.now = group, distance, SECOND
        self.heard = {0, 1, 2, 3}
        self.session = Session(
            group.clients[0], group.configuration, 1 + len(group.replies) * 10**12, pacing=Pacing(group.configuration)
        )

    def send(self, effect: SendRequest) -> None:
        before = len(self.group.replies)
        self.group.submit(effect.frame, *effect.receivers)
        self.now += self.distance
        for _, reply in self.group.replies[before:]:
            if reply.replica in self.heard and self.session.awaits(reply.session, reply.timestamp):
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

    def rest(self, seconds: int) -> int:
        """Returns how often it has asked."""
        end, questions = self.now + seconds * SECOND, 0
        while (due := self.session.next_question()) is not None and due < end:
            self.now, questions = due, questions + 1
            question = self.session.ask_if_open(due)
            assert question is not None
            self.send(question)
        self.now = max(self.now, end)
        return questions


def test_a_write_after_a_rest_needs_no_opening_and_the_rest_orders_nothing() -> None:
    caller = Caller(Group(4, Settings(), state_format=3))
    caller.add()
    primary = caller.group.replicas[0].core
    before = primary.next_sequence_number
    caller.rest(10)
    assert caller.add() == Completed((b"2",))
    assert primary.next_sequence_number == before + 1


def test_a_session_that_others_have_closed_meanwhile_is_opened_anew() -> None:
    caller = Caller(Group(4, Settings(), state_format=3))
    caller.add()
    for _ in range(Settings().sessions_per_client):
        Caller(caller.group).add()
    assert caller.rest(10) == 1
    assert caller.add() == Completed((b"66",))


def test_less_than_a_quorum_confirms_nothing() -> None:
    caller = Caller(Group(4, Settings(), state_format=3))
    caller.add()
    caller.heard = {0, 1}
    assert caller.rest(10) == 1
    assert caller.session.needs_opening(caller.now)


@pytest.mark.parametrize(("distance", "sessions", "questions"), [(FAR - 1, 64, 0), (FAR, 2, 0), (FAR, 64, 5)])
def test_who_asks_and_for_how_long(
    distance: int, sessions: int, questions: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rest, "REST_MAX", 5 * SECOND)
    caller = Caller(Group(4, Settings(sessions_per_client=sessions), state_format=3), distance)
    caller.add()
    assert caller.rest(10) == questions
    assert caller.session.needs_opening(caller.now)


def test_a_real_client_goes_on_asking(fake_cluster: Any, run: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pacing, "FAR", 0)
    monkeypatch.setattr(rest, "ASK_MICROSECONDS", 10_000)

    async def scenario() -> None:
        async with fake_cluster() as cluster, connect(cluster.path) as client:
            client._authenticator.forms.has_lasting_sessions = False
            replica = cluster.replicas[0]
            for operation in (b"a", b"b"):  # the second is sent by the native extension
                await client.invoke(operation)
                replica.requests.clear()
                while sum(request.session == 0 for request in replica.requests) < 20:
                    await asyncio.sleep(0.01)
            assert replica.executed == [b"a", b"b"]

    run(scenario())


def test_in_format_4_a_rest_needs_neither_questions_nor_an_opening() -> None:
    caller = Caller(Group())
    caller.add()
    assert caller.rest(3600) == 0
    assert caller.add() == Completed((b"2",))
    assert caller.group.core(0).last_executed == 3


def test_a_caller_whose_session_was_displaced_long_ago_is_told_to_send_again() -> None:
    group = Group(4, Settings(sessions_per_client=1))
    caller = Caller(group)
    caller.add()
    for timestamp in range(10, 80):
        group.submit(group.request((b"get",), group.open_session(timestamp=timestamp), timestamp), 0)
    caller.rest(10)
    assert [caller.add(), caller.add()] == [Completed(()), Completed((b"2",))]
