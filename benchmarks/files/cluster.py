"""Replicas of the file service as `quorate init` makes them, and a mount of them."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from benchmarks import machine
from benchmarks.measurement import MeasurementFailed
from benchmarks.processes import Processes, free_ports
from quorate.folders.folder import load_cluster

WAIT_SECONDS: Final = 30.0
PYTHON: Final = Path(sys.executable)


class Cluster:
    """Replicas that run, of the Quorate that is installed for *python*."""

    def __init__(self, processes: Processes, count: int, python: Path) -> None:
        self.processes: Final = processes
        self._quorate: Final = [str(python), "-m", "quorate"]
        folder = processes.folder / "cluster"
        options = ["--service", "files", "--replicas", str(count), "--port-base", str(free_ports(count))]
        made = subprocess.run([*self._quorate, "init", folder, *options], capture_output=True, text=True, check=False)
        if made.returncode:
            raise MeasurementFailed(f"`quorate init` failed: {made.stderr[-500:]}")
        self.folders: Final = load_cluster(folder)
        self.client: Final = self.folders.client()
        self.pids: Final = [self.start(one) for one in range(count)]

    def start(self, replica: int) -> int:
        """Start a replica. Returns the id of its process."""
        command = [*self._quorate, "replica", str(self.folders.replica(replica))]
        return self.processes.start(f"replica-{replica}", command).pid

    def processor_seconds(self) -> float:
        """Of all replicas and their clients: the mount, and this process."""
        return sum(map(machine.processor_seconds, (*(pid for _, pid in self.processes.running()), os.getpid())))

    def mount(self) -> Path:
        """Mount it with FUSE, until the processes are stopped."""
        folder = self.processes.folder / "mount"
        command = [*self._quorate, "mount", str(self.client), str(folder), "--wait", str(WAIT_SECONDS)]
        self.processes.start("mount", command)
        self.processes.wait_until(folder.is_mount, WAIT_SECONDS, "mounting")
        return folder


@contextmanager
def running(directory: Path, replicas: int = 4, python: Path = PYTHON) -> Iterator[Cluster]:
    """A new cluster in a temporary folder."""
    with (
        tempfile.TemporaryDirectory(prefix="quorate-benchmark-", dir=directory) as folder,
        Processes(Path(folder)) as processes,
    ):
        yield Cluster(processes, replicas, python)


def counter_of(pid: int, file: str, name: str) -> int:
    """A number that Linux keeps for a process, such as `RssAnon` in `status`."""
    return int(Path(f"/proc/{pid}/{file}").read_text().split(f"\n{name}:")[1].split()[0])
