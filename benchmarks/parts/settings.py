"""One change at a time, against the default configuration."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import quorate
from benchmarks.load.operations import WRITES, Operations
from benchmarks.measurement import MeasurementFailed, Metric
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.quorate import cluster_of, loaded
from benchmarks.systems.system import System, if_available
from quorate.redis.tools import redis_operation


@contextmanager
def _with_maxmemory() -> Iterator[System]:
    with cluster_of() as cluster:
        with quorate.connect_sync(cluster.client) as client:
            if (reply := client.invoke(redis_operation(b"CONFIG SET maxmemory 4gb".split()))) != b"+OK\r\n":
                raise MeasurementFailed(f"setting maxmemory: {reply!r}")
        yield cluster.loaded()


def variants(options: Options) -> Rows:
    """Only two clusters run at a time, because idle ones take CPU time too. The rows are only ratios, because the
    default's own rate differs from that in the part `writes`."""
    changes = {
        "`maxmemory`": (_with_maxmemory(), WRITES),
        "TLS": (loaded(transport="tls"), WRITES),
        "values of 4 KiB": (loaded(), Operations(value_bytes=4096)),
        "7 replicas": (loaded(replicas=7), WRITES),
        "no native extension": (loaded(is_native=False), WRITES),
    }
    if options.full:
        changes |= {
            "13 replicas": (loaded(replicas=13), WRITES),
            "requests with MACs": (loaded(request_authentication="mac"), WRITES),
            "no early proposals": (loaded(early_proposals=False), WRITES),
            "in memory": (loaded(durability="memory"), WRITES),
        }
    with loaded() as default:
        for name, (starting, operations) in changes.items():
            with if_available(starting) as changed:
                turns = {
                    name: partial(changed.turn, operations, 64, options.seconds),
                    "default": partial(default.turn, WRITES, 64, options.seconds),
                }
                found = alternate(turns, options.rounds)
            yield found.ratio(f"{name}: throughput", Metric.RATE, name, "default")
            yield found.ratio(f"{name}: CPU time of a write", Metric.CPU, name, "default")
