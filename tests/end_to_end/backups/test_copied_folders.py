"""Clones and snapshots of real replicas, and the remedies in docs/operations/trouble.md."""

from __future__ import annotations

import shutil
import signal
from pathlib import Path
from typing import Any

import pytest

import quorate
from quorate.config import new_settings
from quorate.folders.creation import create_cluster
from quorate.local.addresses import free_ports
from quorate.runtime.disk.old_copy import OLD_COPY_FILE
from support.crashes import kill, start

pytestmark = pytest.mark.processes


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    addresses = [("127.0.0.1", port) for port in free_ports(4)]
    return create_cluster(tmp_path / "cluster", addresses, "counter", new_settings(checkpoint_interval=16)).path


def await_problem(helpers: Any, directory: Path, words: str) -> str:
    def find() -> str | None:
        return next((problem for problem in helpers.status(directory)["problems"] if words in problem), None)

    return str(helpers.eventually(find, words, 30.0))


def test_a_clone_is_named_until_it_is_stopped(helpers: Any, directory: Path, tmp_path: Path) -> None:
    clone = shutil.copytree(directory / "replica-3", tmp_path / "clones" / "replica-3")
    with (clone / "replica.toml").open("a") as file:
        file.write('\nlisten_host = "127.0.0.2"\n')
    for number in range(4):
        start(helpers, directory, number)
    process = start(helpers, clone.parent, 3)

    await_problem(helpers, directory, "replica 3 runs twice")

    kill(process)
    helpers.eventually(lambda: not helpers.status(directory)["problems"], "no problem", 30.0)


def test_snapshots_of_all_replicas_are_named_and_recovered(helpers: Any, directory: Path, tmp_path: Path) -> None:
    def last_has_caught_up() -> bool:
        *others, last = helpers.status(directory)["replicas"]
        return bool(last["stable_checkpoint"]) and all(one["last_executed"] == last["last_executed"] for one in others)

    snapshots, replicas = tmp_path / "snapshots", [start(helpers, directory, number) for number in range(4)]
    with quorate.connect_sync(directory / "client", wait_seconds=60) as cluster:
        for number, writes in enumerate((1, 1, 1, 20)):
            for _ in range(writes):
                cluster.invoke(b"add 1")
            if number == 3:
                helpers.eventually(last_has_caught_up, "a stable checkpoint and all writes at replica 3")
            replicas[number].send_signal(signal.SIGSTOP)
            shutil.copytree(directory / f"replica-{number}", snapshots / f"replica-{number}")
            replicas[number].send_signal(signal.SIGCONT)
    kill(*replicas)
    replicas = [
        start(helpers, snapshots, number) for number in (0, 1, 3)
    ]  # all three old ones might resume by themselves

    await_problem(helpers, directory, "disaster recovery")

    assert not helpers.status(directory)["replicas"][3]["forgotten_checkpoint"]
    kill(*replicas)
    backup = str(tmp_path / "rescued.backup")
    assert helpers.quorate("backup", *map(str, snapshots.iterdir()), backup).returncode == 9, "old copies prove nothing"
    assert helpers.quorate("restore", backup, str(directory), "--replace", "--accept-loss").returncode == 0
    for number in range(4):
        start(helpers, directory, number)
    with quorate.connect_sync(directory / "client", wait_seconds=60) as cluster:
        assert int(cluster.invoke(b"add 0")) == 23


def test_an_old_copy_is_named_until_it_recovers(helpers: Any, directory: Path, tmp_path: Path) -> None:
    def has_caught_up() -> bool:
        return len({one.get("last_executed") for one in helpers.status(directory)["replicas"]}) == 1

    replicas = [start(helpers, directory, number) for number in range(3)]
    with quorate.connect_sync(directory / "client", wait_seconds=60) as cluster:
        cluster.invoke(b"add 1")
        replicas[2].send_signal(signal.SIGSTOP)
        old = shutil.copytree(directory / "replica-2", tmp_path / "snapshots" / "replica-2")
        replicas[2].send_signal(signal.SIGCONT)
        for _ in range(20):
            cluster.invoke(b"add 1")
    kill(replicas[2])
    start(helpers, directory, 3)
    process = start(helpers, old.parent, 2)
    helpers.eventually(lambda: has_caught_up() and any(old.rglob(OLD_COPY_FILE)), "the marker", 30.0)
    kill(process)
    process = start(helpers, old.parent, 2)

    await_problem(helpers, directory, "an old copy")

    kill(process)
    assert helpers.quorate("recover", str(old)).returncode == 0
    start(helpers, old.parent, 2)
    helpers.eventually(lambda: helpers.status(directory)["replicas"][2].get("forgotten_checkpoint") == 0, "no marker")
