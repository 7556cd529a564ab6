"""`status` finds out who lags by asking again: however few batches it is, and whichever version the replica has."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.folders.folder import ClusterFolder
from quorate.messages.report import Report, read_report
from quorate.monitor import survey
from quorate.monitor.rolling import doubt
from support.answers import answers_of, health_of

Executed = Callable[[int, float], int]
"""What a replica says that it has executed after so many seconds."""


@pytest.fixture
def status(cluster_folder: ClusterFolder, monkeypatch: pytest.MonkeyPatch) -> Callable[[Executed], Any]:
    clock = SimpleNamespace(now=0.0)

    async def sleep(seconds: float) -> None:
        clock.now += seconds

    monkeypatch.setattr(survey, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(survey, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": sleep}))

    def ask(executed: Executed) -> Any:
        async def inspect(replica_id: int, timeout: float) -> Report:
            return read_report(answers_of(4)[replica_id] | {"last_executed": executed(replica_id, clock.now)})

        client: Any = SimpleNamespace(
            inspections=SimpleNamespace(ask=inspect), configuration=cluster_folder.configuration
        )
        client.next_configuration = asyncio.Event().wait
        return health_of(cluster_folder.configuration, asyncio.run(survey.survey(client, 1)))

    return ask


def test_who_lacks_a_few_batches_for_seconds_is_behind(status: Callable[[Executed], Any]) -> None:
    report = status(lambda replica_id, seconds: 3 + int(seconds) if replica_id == 3 else 22)
    assert (report.healthy, report.faults_left) == (False, 0)
    assert "replica 3 is 16 batches behind" in (doubt(report) or "")


@pytest.mark.parametrize(
    "executed",
    [
        lambda replica_id, seconds: 22,
        lambda replica_id, seconds: 100 + int(10 * seconds) - 10 * (replica_id == 3),
        lambda replica_id, seconds: 10**9 if replica_id == 0 else 22,
    ],
    ids=["idle", "a second away under load", "a liar"],
)
def test_who_keeps_up_is_not_behind(status: Callable[[Executed], Any], executed: Executed) -> None:
    report = status(executed)
    assert (report.healthy, report.faults_left) == (True, 1)
