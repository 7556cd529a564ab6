"""When a rolling restart goes on, and what systemd is told."""

from __future__ import annotations

import json
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import ClusterFolder
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.monitor.pulse import BEAT_SECONDS, LIVE_SECONDS, Pulse
from quorate.monitor.rolling import doubt, doubt_after, next_of
from quorate.monitor.service_manager import notify, standing
from support.answers import SILENT, answers_of, cut, health_of


def with_last(**change: Any) -> list[Any]:
    *others, last = answers_of(4)
    return [*others, last | change]


@pytest.mark.parametrize(
    ("answers", "words"),
    [
        ([*answers_of(4)[:3], SILENT], "replica 3 does not take part: connection refused"),
        (with_last(status="recovering"), "replica 3 does not take part: its status is recovering"),
        (with_last(lag=149), "replica 3 is 149 batches behind"),
        (with_last(view=2), "different views"),
        (cut(answers_of(4), (1, 2)), "the link between replicas 1 and 2 is down"),
    ],
)
def test_what_stops_it(cluster_folder: ClusterFolder, answers: list[Any], words: str) -> None:
    assert words in doubt(health_of(cluster_folder.configuration, answers))


def test_a_healthy_replica_has_to_be_a_new_one_and_the_primary_goes_last(cluster_folder: ClusterFolder) -> None:
    report = health_of(cluster_folder.configuration, with_last(uptime_seconds=2.0, version="2"))

    assert doubt_after(report, 3, 5.0) is None
    assert doubt_after(report, 2, 5.0) == "replica 2 has not restarted: it has been running for 60 seconds"
    assert (next_of(report, [0, 2, 3]), next_of(report, [0])) == (2, 0)


@pytest.mark.parametrize(
    ("replicas", "arguments", "code", "words"),
    [
        (4, ["--", "touch", "{host}"], 2, "write {n} where"),
        (4, ["--replica", "4", "--", "touch", "{n}"], 2, "the replicas 0 to 3"),
        (2, ["--", "touch", "{n}"], 2, "needs all its replicas"),
        (4, ["--wait", "0.01", "--timeout", "0.01", "--json", "--", "touch", "{n}"], 1, "replica 0 does not take part"),
    ],
)
def test_nothing_is_run_in_doubt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, replicas: int, arguments: list[str], code: int, words: str
) -> None:
    monkeypatch.chdir(tmp_path)
    create_cluster(tmp_path / "shop", [(LOOPBACK, port) for port in free_ports(replicas)], "counter", Settings())
    result = CliRunner().invoke(cli, ["rolling", "shop", *arguments])

    assert (result.exit_code, [path.name for path in tmp_path.iterdir()]) == (code, ["shop"])
    assert words in result.output
    assert code == 2 or json.loads(result.stdout)["left"] == [0, 1, 2, 3]


@pytest.mark.parametrize("kind", ["path", "abstract"])
def test_systemd_is_told_at_its_socket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str) -> None:
    path = str(tmp_path / "n")
    monkeypatch.setenv("NOTIFY_SOCKET", path if kind == "path" else f"@{path}")
    notify("nobody listens")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(path if kind == "path" else f"\0{path}")
        notify("READY=1")
        assert manager.recv(100) == b"READY=1"


def test_the_watchdog_is_fed_until_the_event_loop_is_stuck(run: Callable[[Awaitable[None]], None]) -> None:
    now = [0.0]
    pulse: Pulse[str] = Pulse(lambda: now[0])

    async def scenario() -> None:
        assert standing(pulse, str, 0) == "WATCHDOG=1\nSTATUS=reads its state, or waits for its address"
        pulse.start(str)
        assert standing(pulse, str, 0) == "WATCHDOG=1\nSTATUS=busy"
        now[0] += BEAT_SECONDS + LIVE_SECONDS
        assert standing(pulse, str, 0) == "STATUS=stands still for 10 seconds"

    run(scenario())
