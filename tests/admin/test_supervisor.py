"""All replicas end with `quorate up`, so a defect in watching them must not end it."""

import asyncio
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate.admin import supervisor
from quorate.admin.standing import ClusterStatus
from quorate.admin.ui import UI
from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.monitor.answers import NoAnswer
from support.answers import answers_of, parsed


def test_a_failure_to_watch_is_told_once_and_ends_nothing(tmp_path, monkeypatch, capsys):
    failures = iter([KeyError("oslo"), KeyError("oslo"), OSError("full"), asyncio.CancelledError()])

    async def fail(client, timeout):
        raise next(failures)

    async def watch():
        cluster = create_cluster(tmp_path / "cluster", [("127.0.0.1", 1)], "redis", Settings())
        await supervisor.Supervisor(cluster, {}, print, UI(), None, "warning")._watch_views(None)

    monkeypatch.setattr(supervisor, "standing_of", fail)
    monkeypatch.setattr(supervisor, "_WATCH_SECONDS", 0)
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(watch())
    told = [line.rpartition(": ")[2] for line in capsys.readouterr().out.splitlines()]
    assert told == ["KeyError('oslo')", "OSError('full')"]


@pytest.mark.parametrize("has_quorum", [True, False])
def test_the_start_does_not_wait_for_ever_for_one_replica(monkeypatch, capsys, has_quorum):
    """A wrong move may leave it with an address that it can bind and nobody can reach."""
    clock = iter(range(0, 1000, 5))

    async def look(client):
        return SimpleNamespace(
            answers=[NoAnswer("unreachable")], report=SimpleNamespace(faults_left=0 if has_quorum else -1)
        )

    async def start():
        configuration = SimpleNamespace(number=0, service="redis", replica_count=4)
        one = supervisor.Supervisor(
            SimpleNamespace(configuration=configuration, replica=lambda at: Path("a")), {}, print, UI(), None, ""
        )
        one._look, one._running_members, one._describe_waiting = look, lambda: {0: None}, str
        await one._await_replicas(None)

    monkeypatch.setattr(supervisor, "time", SimpleNamespace(monotonic=lambda: next(clock)))
    monkeypatch.setattr(supervisor, "_POLL_SECONDS", 0)
    with nullcontext() if has_quorum else pytest.raises(RuntimeError, match="StopIteration"):
        asyncio.run(start())
    assert ("going on" in capsys.readouterr().out) == has_quorum


@pytest.mark.parametrize(("service", "can_be_attacked"), [("redis", True), ("objects", False)])
def test_a_lab_suggests_an_attack_only_if_its_service_has_a_workload(tmp_path, service, can_be_attacked):
    async def examples():
        cluster = create_cluster(tmp_path / "cluster", [("127.0.0.1", 1)], service, Settings())
        return list(supervisor.Supervisor(cluster, {}, print, UI(), None, "warning", is_laboratory=True)._examples())

    assert any(" attack " in example for example in asyncio.run(examples())) == can_be_attacked


@pytest.mark.parametrize(
    "change", [{}, {"last_executed": 131}, {"view": 1}, {"is_waiting": True}, {"status": "recovering"}, None]
)
def test_a_cluster_is_idle_only_if_every_replica_is(cluster_folder, change):
    before, after = answers_of(4), answers_of(4)
    after[2] |= change or {}
    answers = parsed(after)
    if change is None:
        answers[2] = NoAnswer("unreachable")
    earlier, later = (ClusterStatus(cluster_folder.configuration, one) for one in (parsed(before), answers))
    assert later.is_idle_since(earlier) == (change == {})
