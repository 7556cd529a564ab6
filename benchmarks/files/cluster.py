"""Replicas of the file service as `quorate init` makes them, and a mount of them."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from benchmarks import machine
from benchmarks.processes import LOOPBACK, Processes, free_ports, python_module
from quorate.config import Settings
from quorate.folders.folder import create_cluster
from quorate.services.registry import FILES

WAIT_SECONDS: Final = 30.0
_SETTINGS: Final = Settings(durability="sync")


class Cluster:
    """Replicas that run."""

    def __init__(self, processes: Processes, count: int) -> None:
        self.processes: Final = processes
        first = free_ports(count)
        addresses = [(LOOPBACK, first + one) for one in range(count)]
        self.folders: Final = create_cluster(processes.folder / "cluster", addresses, FILES, _SETTINGS)
        self.client: Final = self.folders.client()
        self.pids: Final = [self.start(one) for one in range(count)]

    def start(self, replica: int) -> int:
        """Start a replica. Returns the id of its process."""
        command = python_module("quorate", "replica", str(self.folders.replica(replica)))
        return self.processes.start(f"replica-{replica}", command).pid

    def processor_seconds(self) -> float:
        """Of all replicas, and of this process, which is their client."""
        return sum(map(machine.processor_seconds, (*self.pids, os.getpid())))

    def mount(self) -> Path:
        """Mount it with FUSE, until the processes are stopped."""
        folder = self.processes.folder / "mount"
        command = python_module("quorate", "mount", str(self.client), str(folder), "--wait", str(WAIT_SECONDS))
        self.processes.start("mount", command)
        self.processes.wait_until(folder.is_mount, WAIT_SECONDS, "mounting")
        return folder


@contextmanager
def running(directory: Path, replicas: int = 4) -> Iterator[Cluster]:
    """A new cluster in a temporary folder."""
    with (
        tempfile.TemporaryDirectory(prefix="quorate-benchmark-", dir=directory) as folder,
        Processes(Path(folder)) as processes,
    ):
        yield Cluster(processes, replicas)


def counter_of(pid: int, file: str, name: str) -> int:
    """A number that Linux keeps for a process, such as `RssAnon` in `status`."""
    return int(Path(f"/proc/{pid}/{file}").read_text().split(f"\n{name}:")[1].split()[0])
