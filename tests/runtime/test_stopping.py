"""CP-7 and VC-9 at the edge: when a replica that is asked to stop orders a checkpoint or hands over,
and how long it stays."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.config import Settings
from quorate.runtime import stopping
from quorate.runtime.stopping import Stopping, what_is_left
from support.core.group import Group
from support.core.hand_over import is_in_view, step_down


class Stage:
    """One replica of a group. It stands for its node and its roster too."""

    def __init__(self, number: int = 0, service: str = "counter") -> None:
        self.group = Group(settings=Settings(durability="sync"), service_name=service)
        self.links = [object()] * 3
        self.end: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        parts: Any = SimpleNamespace(step_down=lambda: step_down(self.group, number), replicas=lambda: self.links)
        parts.with_next_time = lambda name, action: (self.group.settle(number), self.group.run())
        self.ask = Stopping(self.group.replicas[number], parts, parts, self.end).ask

    async def stopped(self) -> None:
        assert await asyncio.wait_for(self.end, 60) is False


@pytest.fixture(autouse=True)
def without_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stopping, "GRACE_SECONDS", 0)
    monkeypatch.setattr(stopping, "WAIT_SECONDS", 3600)


def test_vc_9_a_primary_stops_when_the_next_view_has_begun() -> None:
    async def scenario() -> None:
        stage = Stage()
        stage.ask()
        await stage.stopped()
        assert is_in_view(stage.group, 1)

    asyncio.run(scenario())


@pytest.mark.parametrize(("number", "signals"), [(2, 1), (0, 2)], ids=["a backup", "a second signal"])
def test_vc_9_what_stops_at_once(number: int, signals: int) -> None:
    async def scenario() -> None:
        stage = Stage(number)
        for _ in range(signals):
            stage.ask()
        assert stage.end.done()
        await asyncio.sleep(0.01)
        assert is_in_view(stage.group, 0)

    asyncio.run(scenario())


def test_vc_9_a_cluster_that_is_stopped_as_a_whole_keeps_its_view() -> None:
    async def scenario() -> None:
        stage = Stage()
        stage.ask()
        stage.links.pop()
        await stage.stopped()
        assert is_in_view(stage.group, 0)

    asyncio.run(scenario())


def test_vc_9_a_next_primary_that_says_nothing_does_not_keep_it_running(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stopping, "WAIT_SECONDS", 0.02)

    async def scenario() -> None:
        stage = Stage()
        stage.group.stopped.add(1)
        stage.ask()
        await stage.stopped()
        assert stage.group.core(2).view == 1

    asyncio.run(scenario())


def test_cp_7_the_primary_of_a_users_service_ends_at_a_checkpoint_and_then_hands_over() -> None:
    async def scenario() -> None:
        stage = Stage(service="till")
        stage.group.open_session()
        stage.ask()
        await stage.stopped()
        assert [what_is_left(stage.group.core(number)) for number in range(4)] == [{"batches_to_replay": 0}] * 4
        assert is_in_view(stage.group, 1)

    asyncio.run(scenario())


@pytest.mark.parametrize(("number", "links", "patience"), [(2, 3, "PRIMARY_SECONDS"), (0, 1, None)])
def test_cp_7_a_stop_that_cannot_reach_a_checkpoint_says_what_is_left(monkeypatch, number, links, patience) -> None:
    for name in ("PRIMARY_SECONDS", "CHECKPOINT_SECONDS"):
        monkeypatch.setattr(stopping, name, 0.02 if name == patience else 3600)

    async def scenario() -> None:
        stage = Stage(number, "till")
        stage.group.open_session()
        del stage.links[links:]
        stage.group.stopped.update(range(links + 1, 4))
        stage.ask()
        await stage.stopped()
        left = what_is_left(stage.group.core(number))
        assert left["batches_to_replay"] == 1
        assert ("primary did not stop" if number else "too few replicas") in str(left["why"])

    asyncio.run(scenario())


def test_cp_7_replicas_whose_states_differ_do_not_wait_for_the_checkpoint(monkeypatch) -> None:
    monkeypatch.setattr(stopping, "CHECKPOINT_SECONDS", 3600)

    async def scenario() -> None:
        stage = Stage(service="till")
        stage.group.open_session()
        for number in range(4):
            stage.group.services[number].checkpoint = lambda _, digest=bytes([number] * 32): digest
        stage.ask()
        await stage.stopped()
        assert "too few replicas confirmed" in str(what_is_left(stage.group.core(0))["why"])

    monkeypatch.setattr(stopping, "WAIT_SECONDS", 0)
    asyncio.run(scenario())
