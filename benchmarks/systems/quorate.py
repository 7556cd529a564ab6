"""Quorate: replicas, storage in memory or on disk, and its Redis gateway, all through the public command line."""

from __future__ import annotations

import asyncio
import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from benchmarks.load.process import LoadProcess
from benchmarks.measurement import MeasurementFailed
from benchmarks.places import LOOPBACK_LINKS, Links, Place, open_place
from benchmarks.plan import IDENTITIES, Load
from benchmarks.processes import LOOPBACK, ROOT, Processes, free_ports, is_listening, python_module
from benchmarks.systems.system import AS_IT_IS, Running, Setting
from quorate.client.aio import connect
from quorate.config import ClientEntry, Settings, new_settings
from quorate.folders.folder import (
    CLUSTER_FILE,
    ClusterFolder,
    create_client,
    create_cluster,
    load_client,
    render_configuration,
)
from quorate.lab.attack.members import make_laboratory
from quorate.monitor.health import assess
from quorate.monitor.survey import ask_all

_START_SECONDS = 60.0
_COMMAND_SECONDS = 20.0
_ANSWER_SECONDS = 2.0


@dataclass(frozen=True, slots=True)
class Quorate:
    """A cluster with some settings: by default requests are signed, and everything is in memory."""

    name: str
    title: str
    changes: Mapping[str, Any] = field(default_factory=dict)
    """What differs from the default settings."""
    replicas: int = 4
    links: Links = LOOPBACK_LINKS
    traitors: tuple[int, ...] | None = None
    """In a laboratory: the replicas that can be turned into traitors. The others are ordinary ones."""
    service: str = "redis"
    is_compiled: bool = True
    """Whether replicas and clients use the compiled parts, if they are installed."""
    loads: tuple[Load, ...] = (Load.CLIENT, Load.IDENTITIES, Load.REDIS_BENCHMARK)
    settings: tuple[Setting, ...] = (AS_IT_IS,)

    def check(self) -> None:
        """It is this checkout: nothing can be missing."""

    def start(self, processes: Processes, setting: Setting, load: Load) -> Running:
        """Make a cluster's folder, start its replicas, and the load process or the gateway: both are clients with the
        same key, and each would be sent the replies to the other too."""
        place = open_place(processes, self.links, self.replicas + 1)
        identities = IDENTITIES if load is Load.IDENTITIES else 1
        settings = new_settings(**{"durability": "memory", **self.changes})
        cluster = make_cluster(processes, settings, self.replicas, place, identities, self.service)
        environment = None if self.is_compiled else {**os.environ, "QUORATE_NATIVE": "0"}
        if self.traitors is not None:
            make_laboratory(cluster)
        _start(processes, cluster, place, self.traitors or (), environment)
        folder = cluster.path
        roles = roles_of(folder, place)
        batches = (lambda: None) if place.outside() else lambda: _batches(folder)
        reason = partial(view_change_reason, [processes.log_of(replica.name) for replica in cluster.replicas()])
        running = partial(Running, batches=batches, view=partial(_view, folder, place), view_change_reason=reason)
        if load is Load.REDIS_BENCHMARK:
            port, pid = _start_gateway(processes, folder)
            return running(roles | {"gateway": [pid]}, redis_port=port)
        folders = [str(folder / "client"), *(str(_identity(folder, number)) for number in range(1, identities))]
        client = LoadProcess(processes, "quorate", {"folders": folders}, place, self.replicas, environment)
        return running(roles, client, interface=place.interface, cluster=folder)


def start_replicas(processes: Processes, settings: Settings) -> Path:
    """Make the folder of a cluster of four, and start its replicas."""
    place = Place()
    cluster = make_cluster(processes, settings, 4, place)
    _start(processes, cluster, place)
    return cluster.path


@contextmanager
def cluster_of(
    service: str,
    *options: str,
    python: str = sys.executable,
    environment: Mapping[str, str] | None = None,
    has_load: bool = False,
) -> Iterator[Running]:
    """Four replicas of the Quorate that *python* has installed. *options* are for `quorate init`, and the *environment*
    is for the replicas."""
    with (
        tempfile.TemporaryDirectory(prefix="quorate-benchmark-", dir="/var/tmp") as temporary,
        Processes(Path(temporary)) as processes,
    ):
        folder, command, names = (
            processes.folder / "cluster",
            [python, "-m", "quorate"],
            [f"replica-{n}" for n in range(4)],
        )
        _command([*command, "init", str(folder), "--service", service, "--port-base", str(free_ports(4)), *options])
        for name in names:
            processes.start(name, [*command, "replica", str(folder / name)], environment)
        processes.wait_until(lambda: is_healthy(folder), _START_SECONDS, "starting the replicas")
        reason = partial(view_change_reason, list(map(processes.log_of, names)))
        load = LoadProcess(processes, "quorate", {"folders": [str(folder / "client")]}) if has_load else None
        view = partial(_view, folder, Place())
        yield Running(roles_of(folder), load, cluster=folder, view=view, view_change_reason=reason)


def make_cluster(
    processes: Processes,
    settings: Settings,
    replicas: int,
    place: Place,
    identities: int = 1,
    service: str = "redis",
) -> ClusterFolder:
    """A cluster's folder, with so many clients."""
    first = free_ports(replicas)
    addresses = [(place.address(replica), first + replica) for replica in range(replicas)]
    cluster = create_cluster(processes.folder / "cluster", addresses, service, settings)
    if identities > 1:
        _add_identities(cluster, identities)
    return cluster


def _start(
    processes: Processes,
    cluster: ClusterFolder,
    place: Place,
    traitors: tuple[int, ...] = (),
    environment: Mapping[str, str] | None = None,
) -> None:
    for replica, folder in enumerate(cluster.replicas()):
        command = "lab-replica" if replica in traitors else "replica"
        processes.start(folder.name, place.module(replica, "quorate", command, str(folder)), environment)
    processes.wait_until(lambda: is_healthy(cluster.path, place), _START_SECONDS, "starting the replicas")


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


def _start_gateway(processes: Processes, folder: Path) -> tuple[int, int]:
    """Its port and its process id."""
    port = free_ports(1)
    options = ("--listen", f"{LOOPBACK}:{port}")
    gateway = processes.start("gateway", python_module("quorate", "gateway", "redis", str(folder / "client"), *options))
    processes.wait_until(lambda: is_listening(port), _START_SECONDS, "starting the gateway")
    return port, gateway.pid


def roles_of(folder: Path, place: Place | None = None) -> dict[str, list[int]]:
    """Who is the primary and who the backups, by what they say themselves."""
    roles: dict[str, list[int]] = {}
    for replica in status_of(folder, place)["replicas"]:
        if replica["role"] is None:
            raise MeasurementFailed(f"replica {replica['id']} did not say how it is")
        roles.setdefault(replica["role"], []).append(replica["pid"])
    return roles


def _batches(folder: Path) -> int:
    """How many batches have been executed."""
    return max(replica["last_executed"] or 0 for replica in status_of(folder)["replicas"])


def _view(folder: Path, place: Place) -> int:
    """The highest of any replica: one that asks for a new view alone has left the others' too."""
    status = status_of(folder, place)
    if status["view"] is None:
        raise MeasurementFailed("too few replicas said in which view they are")
    return max(replica["view"] or 0 for replica in status["replicas"])


def view_change_reason(logs: list[Path]) -> str:
    """The reason of each replica's last `view-change` event, the earliest first."""
    event = re.compile(r'^(\S+) \w+ view-change replica=(\d+) .*reason="?([^"\n]+)', re.MULTILINE)
    last = sorted(found for log in logs for found in event.findall(log.read_text(errors="replace"))[-1:])
    return "; ".join(f"replica {replica}: {reason}" for _, replica, reason in last)


def is_healthy(folder: Path, place: Place | None = None) -> bool:
    """Whether the cluster answers, and `quorate status` finds nothing wrong."""
    try:
        return bool(status_of(folder, place)["healthy"])
    except MeasurementFailed:
        return False


def status_of(folder: Path, place: Place | None = None) -> dict[str, Any]:
    """What `quorate status --json` says."""
    prefix = place.outside() if place else None
    if prefix is None:
        _, configuration = load_client(folder)
        return assess(configuration, asyncio.run(_ask(folder))).as_json()
    status: dict[str, Any] = json.loads(_command([*prefix, *python_module("quorate", "status", str(folder), "--json")]))
    return status


async def _ask(folder: Path) -> list[Any]:
    async with connect(folder, wait_seconds=0) as client:
        return list(await ask_all(client, _ANSWER_SECONDS))


def _command(words: list[str]) -> bytes:
    """What a command prints; MeasurementFailed on other exit codes than those of a cluster that is well or unwell."""
    try:
        answer = subprocess.run(words, capture_output=True, check=False, timeout=_COMMAND_SECONDS, cwd=ROOT)
    except subprocess.TimeoutExpired as error:
        raise MeasurementFailed(f"{' '.join(words)} took longer than {_COMMAND_SECONDS:g} s") from error
    if answer.returncode not in (0, 1):
        said = answer.stderr.decode(errors="replace").strip()
        raise MeasurementFailed(f"{' '.join(words)} ended with exit code {answer.returncode}: {said}")
    return answer.stdout


MACS: Mapping[str, Any] = {"request_authentication": "mac"}
SYNC: Mapping[str, Any] = {"durability": "sync"}

QUORATE = Quorate("quorate", "Quorate, 4 replicas")
QUORATE_MACS = Quorate("quorate-macs", "Quorate, 4 replicas, requests with MACs", MACS)
QUORATE_SYNC = Quorate("quorate-sync", "Quorate, 4 replicas, on disk", SYNC)
"""The default configuration: what `quorate init` and `make up` make."""
QUORATE_SYNC_TLS = Quorate("quorate-sync-tls", "Quorate, 4 replicas, on disk, with TLS", {**SYNC, "transport": "tls"})
QUORATE_SYNC_MACS = Quorate("quorate-sync-macs", "Quorate, 4 replicas, on disk, requests with MACs", {**MACS, **SYNC})
