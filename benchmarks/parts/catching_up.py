"""A restart of a replica with a large state, while a client writes at half the cluster's peak rate."""

from __future__ import annotations

import asyncio
import time
from typing import Final

import uvloop

import quorate
from benchmarks.load.operations import Operations, redis_maker
from benchmarks.measurement import Metric
from benchmarks.rounds import Options, Row, Rows
from benchmarks.systems.quorate import Cluster, cluster_of, status_of

_IN_FLIGHT: Final = 64
_PEAK_SECONDS: Final = 5.0
_BACKUP: Final = 3


def restart_under_load(options: Options) -> Rows:
    """Count the state transfers and the lost views until the replica is level with the others."""
    operations = Operations(keys=options.keys, value_bytes=100, is_scattered=True)
    with cluster_of() as cluster:
        system = cluster.loaded()
        system.fill(operations)
        system.turn(operations, _IN_FLIGHT, _PEAK_SECONDS)  # the first checkpoints still write what the filling left
        peak = system.turn(operations, _IN_FLIGHT, _PEAK_SECONDS)[Metric.RATE]
        view, began = _view(cluster), time.monotonic()
        writes = uvloop.run(_write_during_restart(cluster, operations, peak / 2))
        took, title = time.monotonic() - began, f"a restart under load, {options.keys:,} keys"
        yield Row(f"{title}: writes", [writes / took], Metric.RATE, [writes / took / peak], "load / peak")
        yield Row(f"{title}: time until level", [took], Metric.SECONDS)
        yield Row(f"{title}: state transfers", [_transfers(cluster)], Metric.TRANSFERS)
        yield Row(f"{title}: lost views", [_view(cluster) - view], Metric.VIEWS)


async def _write_during_restart(cluster: Cluster, operations: Operations, rate: float) -> int:
    make, writes = redis_maker(operations), 0
    async with quorate.connect(cluster.client) as client:
        restart, began = asyncio.create_task(asyncio.to_thread(_restart, cluster)), time.monotonic()
        while not restart.done():
            await asyncio.gather(*(client.submit(make(writes + n)) for n in range(_IN_FLIGHT)))
            writes += _IN_FLIGHT
            await asyncio.sleep(began + writes / rate - time.monotonic())
        await restart
    return writes


def _restart(cluster: Cluster) -> None:
    cluster.restart(_BACKUP)
    while True:
        executed = [replica["last_executed"] or 0 for replica in status_of(cluster.client)["replicas"]]
        if executed[_BACKUP] + cluster.folders.configuration.settings.checkpoint_interval > max(executed):
            return
        time.sleep(1)


def _transfers(cluster: Cluster) -> int:
    """Count the transfers since the replica started. Each start begins a new log."""
    return cluster.processes.log_of(cluster.folders.replica(_BACKUP).name).read_text().count(" state-fetched ")


def _view(cluster: Cluster) -> int:
    return max(replica["view"] or 0 for replica in status_of(cluster.client)["replicas"])
