"""VC-9 at the edge: when a replica that is asked to stop hands over, and how long it stays."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.runtime import stopping
from quorate.runtime.stopping import Stopping
from support.core.group import Group
from support.core.hand_over import is_in_view, step_down


class Stage:
    """One replica of a group. It stands for its node and its roster too."""

    def __init__(self, number: int = 0) -> None:
        self.group = Group()
        self.links = [object()] * 3
        self.end: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        parts: Any = SimpleNamespace(step_down=lambda: step_down(self.group, number), replicas=lambda: self.links)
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
