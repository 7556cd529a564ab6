"""etcd: three nodes on disk, with the load at the leader."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

from benchmarks.load.operations import WRITES, Operations
from benchmarks.load.process import LoadProcess
from benchmarks.measurement import MeasurementFailed
from benchmarks.processes import LOOPBACK, free_ports, local_json, temporary_processes
from benchmarks.systems.system import System, in_one_view, need_command

NODES: Final = 3
TRANSACTION_SIZE: Final = 64
_START_SECONDS: Final = 30.0
_QUOTA_BYTES: Final = 8 << 30


@contextmanager
def etcd(together: int = 1, filled: Operations = WRITES) -> Iterator[System]:
    """Start the nodes, and set the keys of *filled*. The client sends up to *together* operations per request."""
    command = need_command("etcd", "apt-get install etcd-server")
    first = free_ports(2 * NODES)
    ports = range(first, first + NODES)
    peers = [f"http://{LOOPBACK}:{port + NODES}" for port in ports]
    # The user's own etcd may take settings from the environment.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
    with temporary_processes() as processes:
        pids = []
        for index, port in enumerate(ports):
            name = f"node-{index}"
            options = {
                "name": name,
                "data-dir": processes.folder / name,
                "listen-client-urls": f"http://{LOOPBACK}:{port}",
                "advertise-client-urls": f"http://{LOOPBACK}:{port}",
                "listen-peer-urls": peers[index],
                "initial-advertise-peer-urls": peers[index],
                "initial-cluster": ",".join(f"node-{number}={url}" for number, url in enumerate(peers)),
                "quota-backend-bytes": _QUOTA_BYTES,
                "log-level": "warn",
            }
            arguments = [f"--{option}={value}" for option, value in options.items()]
            pids.append(processes.start(f"etcd-{name}", [command, *arguments], environment).pid)
        processes.wait_until(lambda: _leader(ports) is not None, _START_SECONDS, "electing etcd's leader")
        load = LoadProcess(processes, "etcd", {"port": _leader(ports), "together": together})
        system = System(pids, load, partial(in_one_view, partial(_term, ports), lambda: "etcd held an election"))
        system.fill(filled)
        yield system
        for pid in pids:  # a leader would spend seconds on handing over to nodes that are stopping too
            processes.kill(pid)


def _term(ports: Sequence[int]) -> int:
    """The highest term of any node."""
    terms = [int(answer["raftTerm"]) for answer in map(_status, ports) if answer]
    if not terms:
        raise MeasurementFailed("no node of etcd reported its term")
    return max(terms)


def _leader(ports: Sequence[int]) -> int | None:
    """The leader's port, once all nodes answer."""
    answers = {port: _status(port) for port in ports}
    if not all(answers.values()):
        return None
    return next((port for port, one in answers.items() if one.get("leader") == one["header"]["member_id"]), None)


def _status(port: int) -> Any:
    return local_json(port, "/v3/maintenance/status", b"{}")
