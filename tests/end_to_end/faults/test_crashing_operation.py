"""An operation that ends every process which executes it (GUARD-4): from the first death to the way out, with real
processes."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import Any

import pytest

from quorate.client.sync import connect_sync
from quorate.config import new_settings
from quorate.errors import QuorateError
from quorate.folders.creation import create_cluster
from quorate.folders.folder import ClusterFolder
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.runtime.disk.attempts import DEATHS_MAX

SERVICE = """
import os
from quorate.services.counter import CounterService

class Poisoned(CounterService):
    def execute(self, operation, context):
        if operation == b"crash" or os.path.exists(__file__ + ".broken"):
            os.abort()
        return super().execute(operation, context)
"""


class Restarted:
    """The replicas' processes. Who dies is started again, as an operator's machine does."""

    def __init__(self, cluster: ClusterFolder, code: Path) -> None:
        self.folders = cluster.replicas()
        self.environment = os.environ | {"PYTHONPATH": str(code)}
        self.processes = [self.start(folder) for folder in self.folders]
        self.deaths = [0] * len(self.folders)

    def start(self, folder: Path) -> subprocess.Popen[bytes]:
        return subprocess.Popen([sys.executable, "-m", "quorate", "replica", str(folder)], env=self.environment)

    def restart(self) -> None:
        for number, process in enumerate(self.processes):
            if process.poll() is not None:
                self.deaths[number] += 1
                self.processes[number] = self.start(self.folders[number])

    def end(self) -> None:
        for process in self.processes:
            process.kill()
        for process in self.processes:
            process.wait()


def ask(cluster: ClusterFolder, operation: bytes, seconds: float) -> bytes:
    with connect_sync(cluster.client(), wait_seconds=30) as client:
        return client.invoke(operation, timeout=seconds)


def ask_in_vain(cluster: ClusterFolder, operation: bytes, seconds: float) -> None:
    with suppress(QuorateError):
        ask(cluster, operation, seconds)


@pytest.mark.processes
def test_it_is_refused_after_some_deaths_and_can_be_skipped(tmp_path: Path, helpers: Any) -> None:
    (tmp_path / "poisoned.py").write_text(SERVICE)
    addresses = [(LOOPBACK, port) for port in free_ports(4)]
    cluster = create_cluster(tmp_path / "cluster", addresses, "poisoned:Poisoned", new_settings(call_cpu_ms=0))
    replicas = Restarted(cluster, tmp_path)

    def refusals() -> list[str]:
        replicas.restart()
        answers = helpers.status(cluster.path)["replicas"]
        return [answer["service_trouble"] for answer in answers if answer.get("service_trouble")]

    try:
        assert ask(cluster, b"add 5", 20) == b"5"
        # The client goes on asking: the first replicas may die before the others have heard of its request.
        asking = Thread(target=ask_in_vain, args=(cluster, b"crash", 60))
        asking.start()
        # The last one may be in a view change by itself by then: nobody follows it, for no primary would help.
        helpers.eventually(lambda: len(refusals()) >= 3, "a quorum refuses", 90)
        assert all("b'crash'" in refusal for refusal in refusals())
        assert max(replicas.deaths) <= DEATHS_MAX + 2

        (number,) = {refusal.partition("quorate skip DIR ")[2].partition("`")[0] for refusal in refusals()}
        assert helpers.quorate("skip", str(cluster.path), number).returncode == 0
        assert ask(cluster, b"add 1", 20) == b"6"
        helpers.eventually(lambda: refusals() == [], "all go on", 90)
        asking.join()
    finally:
        replicas.end()


@pytest.mark.processes
def test_a_restart_ends_the_refusal_of_a_batch_that_was_acknowledged(tmp_path: Path, helpers: Any) -> None:
    """A broken release dies in the replay. Clients know the batch's results, so it cannot be skipped."""
    (tmp_path / "poisoned.py").write_text(SERVICE)
    addresses = [(LOOPBACK, free_ports(1)[0])]
    cluster = create_cluster(tmp_path / "cluster", addresses, "poisoned:Poisoned")
    replicas = Restarted(cluster, tmp_path)

    def is_told_to_restart() -> bool:
        replicas.restart()
        return "restart the replica" in (helpers.status(cluster.path)["replicas"][0]["service_trouble"] or "")

    try:
        assert ask(cluster, b"add 5", 20) == b"5"
        replicas.end()
        (tmp_path / "poisoned.py.broken").touch()
        helpers.eventually(is_told_to_restart, "a refusal", 90)
        replicas.end()
        (tmp_path / "poisoned.py.broken").unlink()
        replicas.restart()
        assert ask(cluster, b"add 1", 20) == b"6"
    finally:
        replicas.end()
