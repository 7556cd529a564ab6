"""Who is warned of a new folder: a replica whose operator forgot `quorate recover`, and none of a new cluster."""

import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import pytest

from quorate.client.sync import connect_sync
from quorate.config import new_settings
from quorate.folders.creation import create_cluster
from quorate.local.addresses import free_ports
from quorate.runtime.health.monitor import LOOK_SECONDS


@pytest.mark.processes
def test_a_new_folder_in_a_used_cluster_is_warned_of(helpers: Any, tmp_path: Path) -> None:
    def start(folder: Path) -> None:
        with (folder / "log").open("w") as log:
            command = [sys.executable, "-m", "quorate", "replica", str(folder)]
            helpers.background.append(subprocess.Popen(command, stderr=log))

    def has_warned(folder: Path) -> bool:
        return "warning new-folder-in-used-cluster" in (folder / "log").read_text()

    addresses = [("127.0.0.1", port) for port in free_ports(4)]
    cluster = create_cluster(tmp_path / "shop", addresses, "counter")
    new = shutil.copytree(cluster.replica(3), tmp_path / "new")
    for folder in cluster.replicas():
        start(folder)
    helpers.eventually(lambda: helpers.status(cluster.path)["healthy"], "a healthy cluster", 60)
    with connect_sync(cluster.client()) as client:
        client.invoke(b"add 1")
    helpers.background[3].kill()
    helpers.background[3].wait()
    start(new)
    helpers.eventually(lambda: has_warned(new), "the warning", 30)


@pytest.mark.processes
def test_a_new_cluster_that_is_used_at_once_is_not_warned(helpers: Any, tmp_path: Path) -> None:
    def replicas() -> list[dict[str, Any]]:
        return helpers.status(cluster.path)["replicas"]

    def all_have_heard() -> bool:
        return all(peer["last_executed"] for each in replicas() for peer in each["peers"].values())

    addresses = [("127.0.0.1", port) for port in free_ports(4)]
    settings = new_settings(durability="memory", status_interval_ms=800)  # the request precedes the first STATUS
    cluster = create_cluster(tmp_path / "shop", addresses, "counter", settings)
    for folder in cluster.replicas():
        with (folder / "log").open("w") as log:
            command = [sys.executable, "-m", "quorate", "replica", str(folder)]
            helpers.background.append(subprocess.Popen(command, stderr=log))
    helpers.eventually(lambda: all(len(each["peers"] or ()) == 3 for each in replicas()), "all links", 60)
    with connect_sync(cluster.client()) as client:
        client.invoke(b"add 1")
    helpers.eventually(all_have_heard, "a STATUS after the request", 60)
    time.sleep(2 * LOOK_SECONDS)
    assert not any("new-folder" in (folder / "log").read_text() for folder in cluster.replicas())
