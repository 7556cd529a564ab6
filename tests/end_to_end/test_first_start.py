"""A replica gets a new folder, and its operator forgets `quorate recover`."""

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from quorate.client.sync import connect_sync
from quorate.config import Settings
from quorate.folder import create_cluster
from quorate.local.addresses import free_ports


@pytest.mark.processes
def test_a_new_folder_in_a_used_cluster_is_warned_of(helpers: Any, tmp_path: Path) -> None:
    def start(folder: Path) -> None:
        with (folder / "log").open("w") as log:
            command = [sys.executable, "-m", "quorate", "replica", str(folder)]
            helpers.background.append(subprocess.Popen(command, stderr=log))

    def has_warned(folder: Path) -> bool:
        return "warning new-folder-in-used-cluster" in (folder / "log").read_text()

    addresses = [("127.0.0.1", port) for port in free_ports(4)]
    cluster = create_cluster(tmp_path / "shop", addresses, "counter", Settings(durability="sync"))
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
