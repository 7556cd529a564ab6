"""A call with a receipt, against one without."""

from __future__ import annotations

from functools import partial

import quorate
from benchmarks.load.threads import in_threads
from benchmarks.measurement import Metric
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.quorate import cluster_of
from quorate.redis.tools import redis_operation


def receipts(options: Options) -> Rows:
    """The latency of one increment at a time."""
    increment = redis_operation([b"INCR", b"counter"])
    with cluster_of() as cluster, quorate.connect_sync(cluster.client) as client, cluster.in_one_view():
        _, receipt = client.with_receipt(increment)
        quorate.verify_receipt(receipt.to_bytes(), keys=cluster.folders.path)
        calls = {"with": partial(client.with_receipt, increment), "without": partial(client.invoke, increment)}
        found = alternate(
            {name: partial(in_threads, calls[name], 1, options.seconds) for name in calls}, options.rounds
        )
    yield found.row("a call with a receipt", "with", Metric.P50, ("with", "without"))
