"""What many keys cost: throughput, disk writes, memory, a restart and a state transfer."""

from __future__ import annotations

import time
from functools import partial
from statistics import fmean
from typing import Final

from benchmarks.baseline import BASELINE, THIS, turns_of
from benchmarks.load.operations import Operations
from benchmarks.machine import Snapshot, megabytes
from benchmarks.measurement import Metric, Sample
from benchmarks.rounds import Options, Row, Rows, alternate
from benchmarks.systems.etcd import TRANSACTION_SIZE, etcd
from benchmarks.systems.quorate import Cluster, cluster_of, loaded
from benchmarks.systems.system import System, if_available

_IN_FLIGHT: Final = 64
_LONGER: Final = 3
"""Factor for the turns, so that each has several checkpoints."""
_BACKUP: Final = 3
_ETCD: Final = "etcd with transactions"


def many_keys(options: Options) -> Rows:
    """Fill a cluster, overwrite its keys, and restart a replica."""
    with cluster_of() as cluster:
        yield from _writes(cluster.loaded(), options)
        running = megabytes(cluster.pids[_BACKUP])
        yield Row("peak memory: a running replica", [running], Metric.MEGABYTES)
        for name, loses_disk in {"restart": False, "state transfer": True}.items():
            turns = {name: partial(_restart, cluster, loses_disk), "running": lambda: {Metric.MEGABYTES: running}}
            found = alternate(turns, options.slow_rounds)
            yield found.row(f"peak memory: a {name}", name, Metric.MEGABYTES, (name, "running"))
            yield found.row(f"duration of a {name}", name, Metric.SECONDS)


def restart_beside_baseline(options: Options) -> Rows:
    """The CPU time and the memory of a restart, against those of another checkout."""
    if options.baseline:
        found = alternate(turns_of(lone_restart, options), options.rounds)
        yield found.row("CPU time of a lone replica's restart", THIS, Metric.SECONDS, (THIS, BASELINE))
        yield found.row("peak memory: a lone replica's restart", THIS, Metric.MEGABYTES, (THIS, BASELINE))


def lone_restart(options: Options) -> Sample:
    """Fill one replica, overwrite a quarter of its keys so that the log has changed rows, and restart it."""
    with cluster_of(replicas=1) as cluster:
        system = cluster.loaded()
        system.fill(Operations(keys=options.keys, value_bytes=100))
        system.fill(Operations(keys=options.keys // 4, value_bytes=100), _IN_FLIGHT)
        cluster.restart(0)
        pid = cluster.pids[0]
        return {Metric.SECONDS: Snapshot.take([pid]).cpu_seconds, Metric.MEGABYTES: megabytes(pid)}


def _writes(large: System, options: Options) -> Rows:
    few, many = (Operations(keys=keys, value_bytes=100, is_scattered=True) for keys in (1000, options.keys))
    seconds, title = _LONGER * options.seconds, f"{options.keys:,} keys, {_IN_FLIGHT} writes in flight"
    large.fill(many)
    with loaded() as small, if_available(etcd(TRANSACTION_SIZE, many)) as peer:
        loads = {"Quorate": (large, many), "Quorate with 1,000 keys": (small, few), _ETCD: (peer, many)}
        turns = {name: partial(one.turn, operations, _IN_FLIGHT, seconds) for name, (one, operations) in loads.items()}
        alternate(turns, 1)  # the first checkpoints still hash and write what the filling has left
        found = alternate(turns, options.rounds)
        yield found.row(f"{title}: Quorate", "Quorate", Metric.RATE, ("Quorate", "Quorate with 1,000 keys"))
        yield found.row(f"{title}: {_ETCD}", _ETCD, Metric.RATE, ("Quorate", _ETCD))
        for name in turns:
            if name not in found.errors:  # a median would hide the rounds with a compaction
                mean = fmean(found.values(name, Metric.DISK), found.values(name, Metric.RATE))
                yield Row(f"a write, mean of all rounds: {name}", [mean], Metric.DISK)
        if _ETCD not in found.errors:
            yield Row("peak memory: a node of etcd", [fmean(map(megabytes, peer.pids))], Metric.MEGABYTES)


def _restart(cluster: Cluster, loses_disk: bool) -> Sample:
    began = time.perf_counter()
    cluster.restart(_BACKUP, loses_disk=loses_disk)
    return {Metric.SECONDS: time.perf_counter() - began, Metric.MEGABYTES: megabytes(cluster.pids[_BACKUP])}
