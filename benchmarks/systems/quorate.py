"""Quorate: replicas with the settings of a new cluster, and their gateway, mount and clients."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import time
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from benchmarks.load.process import LoadProcess
from benchmarks.processes import LOOPBACK, Processes, free_ports, is_listening, python_module, temporary_processes
from benchmarks.systems.system import System, in_one_view
from quorate.client.from_folder import connect
from quorate.config import ClientEntry, new_settings
from quorate.folders.creation import create_client, create_cluster
from quorate.folders.folder import CLUSTER_FILE, ClusterFolder, load_client, render_configuration
from quorate.lab.attack.members import make_laboratory
from quorate.monitor.health import assess
from quorate.monitor.survey import ask_all
from quorate.services.loading import service_named

_START_SECONDS = 60.0
_CATCH_UP_SECONDS = 4 * 3600.0
_ANSWER_SECONDS = 5.0
CLASSES = "benchmarks.classes"


class Cluster:
    """A new cluster's folders and processes. With *traitors* it is a laboratory, in which these replicas can lie."""

    def __init__(
        self,
        processes: Processes,
        service: str = "redis",
        *,
        replicas: int = 4,
        clients: int = 1,
        is_native: bool = True,
        traitors: tuple[int, ...] | None = None,
        **settings: Any,
    ) -> None:
        first = free_ports(replicas)
        addresses = [(LOOPBACK, first + replica) for replica in range(replicas)]
        self.processes = processes
        self.folders = create_cluster(
            processes.folder / "cluster", addresses, service_named(service), new_settings(**settings)
        )
        self.client = self.folders.client()
        self.clients = [self.client, *(_identity(self.folders.path, number) for number in range(1, clients))]
        self.pids: dict[int, int] = {}
        """The process id of each running replica."""
        self._traitors = traitors or ()
        self._environment = None if is_native else {**os.environ, "QUORATE_NATIVE": "0"}
        if clients > 1:
            _add_identities(self.folders, clients)
        if traitors is not None:
            make_laboratory(self.folders)

    def start(self, replica: int) -> None:
        """Start a replica."""
        folder = self.folders.replica(replica)
        command = python_module("quorate", "lab-replica" if replica in self._traitors else "replica", str(folder))
        self.pids[replica] = self.processes.start(folder.name, command, self._environment).pid

    def kill(self, replica: int) -> None:
        """Send SIGKILL to a replica."""
        self.processes.kill(self.pids.pop(replica))

    def restart(self, replica: int, *, loses_disk: bool = False) -> None:
        """Kill a replica, start it, and wait until it has caught up."""
        goal = max(self._reported("last_executed"))
        self.kill(replica)
        if loses_disk:
            shutil.rmtree(self.folders.replica(replica) / "storage")
        self.start(replica)

        def has_caught_up() -> bool:
            time.sleep(0.2)  # each question takes CPU time from the replica
            return self._reported("last_executed")[replica] >= goal

        self.processes.wait_until(has_caught_up, _CATCH_UP_SECONDS, "catching up")

    def loaded(self) -> System:
        """Start a load process with a connection for each client."""
        load = LoadProcess(self.processes, "quorate", {"folders": list(map(str, self.clients))}, self._environment)
        return System(list(self.pids.values()), load, self.in_one_view)

    def gateway(self) -> int:
        """Start the Redis gateway, and return its port."""
        port = free_ports(1)
        command = python_module("quorate", "gateway", "redis", str(self.client), "--listen", f"{LOOPBACK}:{port}")
        self.processes.start("gateway", command)
        self.processes.wait_until(lambda: is_listening(port), _START_SECONDS, "starting the gateway")
        return port

    @contextmanager
    def mount(self, environment: Mapping[str, str] | None = None) -> Iterator[Path]:
        """Mount the file service with FUSE."""
        folder = self.processes.folder / "mount"
        command = python_module("quorate", "mount", str(self.client), str(folder))
        process = self.processes.start("mount", command, environment)
        try:
            self.processes.wait_until(folder.is_mount, _START_SECONDS, "mounting")
            yield folder
        finally:
            self.processes.end(process)

    def in_one_view(self) -> AbstractContextManager[None]:
        """Raise MeasurementFailed if any replica leaves its view meanwhile."""
        logs = [self.processes.log_of(folder.name) for folder in self.folders.replicas()]
        return in_one_view(lambda: max(self._reported("view")), partial(view_change_reason, logs))

    def _reported(self, name: str) -> list[int]:
        return [replica[name] or 0 for replica in status_of(self.client)["replicas"]]


@contextmanager
def cluster_of(service: str = "redis", **options: Any) -> Iterator[Cluster]:
    """Start a `Cluster` in a temporary folder, and wait until it is healthy."""
    with temporary_processes() as processes:
        cluster = Cluster(processes, service, **options)
        for replica in range(cluster.folders.configuration.replica_count):
            cluster.start(replica)
        processes.wait_until(lambda: status_of(cluster.client)["healthy"], _START_SECONDS, "starting the replicas")
        yield cluster
        for _, pid in reversed(processes.running()):  # a clean stop would save data that are about to be deleted
            processes.kill(pid)


@contextmanager
def loaded(service: str = "redis", **options: Any) -> Iterator[System]:
    """Start a `Cluster` and its load process."""
    with cluster_of(service, **options) as cluster:
        yield cluster.loaded()


def _add_identities(cluster: ClusterFolder, identities: int) -> None:
    """More clients for a cluster that was made a moment ago and never ran."""
    blank = ClientEntry("", "0" * 64)
    added = [
        create_client(
            _identity(cluster.path, number),
            cluster.configuration,
            msgspec.structs.replace(blank, name=f"client-{number}"),
        )
        for number in range(1, identities)
    ]
    clients = (*cluster.configuration.clients, *added)
    text = render_configuration(msgspec.structs.replace(cluster.configuration, clients=clients))
    for folder in cluster.replicas():
        (folder / CLUSTER_FILE).write_text(text, encoding="utf-8")


def _identity(folder: Path, number: int) -> Path:
    return folder / f"client-{number}"


def view_change_reason(logs: list[Path]) -> str:
    """The reason of each replica's last `view-change` event, the earliest first."""
    event = re.compile(r'^(\S+) \w+ view-change replica=(\d+) .*reason="?([^"\n]+)', re.MULTILINE)
    last = sorted(found for log in logs for found in event.findall(log.read_text(errors="replace"))[-1:])
    return "; ".join(f"replica {replica}: {reason}" for _, replica, reason in last)


def status_of(folder: Path) -> dict[str, Any]:
    """What `quorate status --json` says."""
    _, configuration = load_client(folder)
    return assess(configuration, asyncio.run(_ask(folder))).as_json()


async def _ask(folder: Path) -> list[Any]:
    async with connect(folder, wait_seconds=0) as client:
        return list(await ask_all(client, _ANSWER_SECONDS))
