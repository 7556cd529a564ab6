"""Ordinary Redis clients at the gateway."""

from __future__ import annotations

import csv
import os
import time
from functools import partial
from typing import Final

from redis import Redis

from benchmarks.load.operations import WRITES
from benchmarks.machine import Snapshot, megabytes
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.page import REDIS_BENCHMARK, REDIS_BENCHMARK_CONNECTIONS
from benchmarks.processes import LOOPBACK, output_of
from benchmarks.rounds import Options, Row, Rows, alternate
from benchmarks.systems.quorate import cluster_of
from benchmarks.systems.redis_server import redis_server
from benchmarks.systems.system import need_command

_COLUMNS: Final = {Metric.RATE: "rps", Metric.P50: "p50_latency_ms", Metric.P99: "p99_latency_ms"}
_PROBE: Final = 2000
_SCRIPTS: Final = 1000
_LARGE_MEGABYTES: Final = 63


def parse(output: str) -> Sample:
    """The figures that `redis-benchmark --csv` prints for one test."""
    rows = list(csv.DictReader(line for line in output.splitlines() if line.startswith('"')))
    if len(rows) != 1 or "rps" not in rows[0]:
        raise MeasurementFailed(f"redis-benchmark printed no figures: {output.strip() or 'nothing'}")
    return {metric: float(rows[0][column]) for metric, column in _COLUMNS.items()}


def _redis_benchmark(port: int, seconds: float) -> Sample:
    """A first run warms up, and shows how many SETs fill the turn."""
    command = [need_command("redis-benchmark", "apt-get install redis-tools")]
    command += f"-h {LOOPBACK} -p {port} -c {REDIS_BENCHMARK_CONNECTIONS}".split()
    command += f"-t set -r {WRITES.keys} -d {WRITES.value_bytes} --csv -n".split()
    rate = parse(output_of([*command, str(_PROBE)]))[Metric.RATE]
    return parse(output_of([*command, str(max(_PROBE, int(rate * seconds)))]))


def _scripts(port: int, pids: list[int]) -> Sample:
    with Redis(LOOPBACK, port, protocol=2, socket_timeout=60) as client:
        digest = client.script_load("return redis.call('SET', 'a', 1)")
        pipeline = client.pipeline(transaction=False)
        for _ in range(_SCRIPTS):
            pipeline.evalsha(str(digest), 0)
        before = Snapshot.take(pids)
        if pipeline.execute() != [b"OK"] * _SCRIPTS:
            raise MeasurementFailed("a script gave a wrong answer")
        time.sleep(0.1)  # for the replica whose reply nobody has waited for
        return Snapshot.take(pids).since(before, _SCRIPTS)


def beside_redis(options: Options) -> Rows:
    """redis-benchmark, and a pipeline of Lua scripts."""
    with redis_server() as (peer_port, peer_pid), cluster_of() as cluster:
        servers = {"Quorate": (cluster.gateway(), list(cluster.pids.values())), "redis-server": (peer_port, [peer_pid])}
        sets = {name: partial(_redis_benchmark, port, options.seconds) for name, (port, _) in servers.items()}
        scripts = {name: partial(_scripts, *server) for name, server in servers.items()}
        for title, turns, metric in (
            (REDIS_BENCHMARK, sets, Metric.RATE),
            ("a Lua script with one SET", scripts, Metric.CPU),
        ):
            with cluster.in_one_view():
                found = alternate(turns, options.rounds)
            yield found.row(f"{title}: Quorate", "Quorate", metric)
            yield found.row(f"{title}: redis-server", "redis-server", metric, ("Quorate", "redis-server"))


def large_value(options: Options) -> Rows:
    """The memory for one large SET, and for the checkpoints that hash and write it."""
    with cluster_of() as cluster, Redis(LOOPBACK, cluster.gateway(), protocol=2, socket_timeout=120) as client:
        client.set("large", os.urandom(_LARGE_MEGABYTES * 1_000_000))
        for _ in range(cluster.folders.configuration.settings.window):
            client.incr("small")
        processes = {"a replica": cluster.pids.values(), "the gateway": [cluster.processes.named("gateway").pid]}
        for name, pids in processes.items():
            title = f"a SET of {_LARGE_MEGABYTES} MB: peak memory of {name}"
            yield Row(title, [max(map(megabytes, pids))], Metric.MEGABYTES)
