"""All replicas end with `quorate up`, so a defect in watching them must not end it."""

import asyncio

import pytest

from quorate.cli import supervisor
from quorate.config import Settings
from quorate.folder import create_cluster


def test_a_failure_to_watch_is_told_once_and_ends_nothing(tmp_path, monkeypatch, capsys):
    failures = iter([KeyError("oslo"), KeyError("oslo"), OSError("full"), asyncio.CancelledError()])

    async def fail(client, timeout):
        raise next(failures)

    async def watch():
        cluster = create_cluster(tmp_path / "cluster", [("127.0.0.1", 1)], "redis", Settings())
        await supervisor.Supervisor(cluster, None, "warning")._watch_views(None)

    monkeypatch.setattr(supervisor, "standing_of", fail)
    monkeypatch.setattr(supervisor, "_WATCH_SECONDS", 0)
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(watch())
    told = [line.rpartition(": ")[2] for line in capsys.readouterr().out.splitlines()]
    assert told == ["KeyError('oslo')", "OSError('full')"]
