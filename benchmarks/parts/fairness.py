"""How much a heavy client delays a light one, and how much the throttle slows the heavy one."""

from __future__ import annotations

from typing import Any, Final

import msgspec
from msgspec.structs import replace

from benchmarks.load.neighbour import Job, Result
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.processes import python_module
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.quorate import CLASSES, Cluster, cluster_of

_PAUSE: Final = 0.01
"""Seconds between the light writer's calls."""
_FORGET_SECONDS: Final = 1.3
"""Time without other clients after which a client counts as alone."""
_ITEMS: Final = [f"item{number:012}" for number in range(1000)]
_FILL: Final = (f"SET key {'v' * 32}", f"RPUSH list {' '.join(_ITEMS)}", f"HSET hash {' value '.join(_ITEMS)} value")


class Worker:
    """A process with the key of one of the cluster's clients. *port* is the gateway's."""

    def __init__(self, cluster: Cluster, client: int, port: int = 0) -> None:
        command = python_module("benchmarks.load.neighbour", str(cluster.clients[client]), str(port))
        process = cluster.processes.start(name := f"worker-{client}", command, piped=True)
        self._jobs, self._results, self._log = process.stdin, process.stdout, cluster.processes.log_of(name)

    def start(self, job: Job, **changes: Any) -> None:
        """Begin a job, with some fields changed."""
        self._jobs.write(msgspec.json.encode(replace(job, **changes)) + b"\n")
        self._jobs.flush()

    def result(self) -> Result:
        """Wait for the end of the oldest job."""
        if not (line := self._results.readline()):
            raise MeasurementFailed(f"a client has ended: {self._log.read_text()[-200:]}")
        return msgspec.json.decode(line, type=Result)

    def run(self, job: Job, **changes: Any) -> Result:
        """Begin a job, and wait for its end."""
        self.start(job, **changes)
        return self.result()


def with_redis(options: Options) -> Rows:
    """Readers of Redis values, as clients and as connections of the writer's gateway."""
    jobs = {
        "1,000 GETs": Job("GET key", 1000),
        "64 HGETALLs of 1,000 fields, one gateway": Job("HGETALL hash", 64, pipeline=1),
    }
    if options.full:
        jobs |= {
            "64 LRANGEs of 1,000 items": Job("LRANGE list 0 -1", 64),
            "a pipeline of 1,000 GETs, one gateway": Job("GET key", pipeline=1000),
        }
    with cluster_of(clients=3) as cluster:
        port = cluster.gateway()
        light, heavy = Worker(cluster, 1, port), Worker(cluster, 2, port)
        for command in _FILL:
            light.run(Job(command))
        for title, job in jobs.items():
            write = Job("INCR light", pause=_PAUSE, pipeline=min(job.pipeline, 1))
            yield from _beside(title, light, write, heavy, job, options)


def with_classes(options: Options) -> Rows:
    """Writers, readers and watchers of replicated objects."""
    jobs = {"64 writes of a `dict` of 1,000": Job("Book.deposit book 1", 64)}
    if options.full:
        jobs |= {"64 sums of a `dict` of 1,000": Job("Book.total book", 64), "1,000 idle watches": Job("watch", 1000)}
    with cluster_of(CLASSES, clients=3) as cluster:
        light, heavy = Worker(cluster, 1), Worker(cluster, 2)
        for title, job in jobs.items():
            yield from _beside(title, light, Job("Account.deposit light 1", pause=_PAUSE), heavy, job, options)


def _beside(title: str, light: Worker, write: Job, heavy: Worker, job: Job, options: Options) -> Rows:
    is_idle = job.call == "watch"

    def alone() -> Sample:
        rate = 0.0 if is_idle else heavy.run(job, warm_up=_FORGET_SECONDS, seconds=options.seconds / 2).rate
        latency = light.run(write, warm_up=0.1, seconds=options.seconds / 2).mean
        return {Metric.MILLISECONDS: 1000 * latency, Metric.RATE: rate}

    def together() -> Sample:
        times = {"warm_up": 3.0 if is_idle else 0.4, "seconds": options.seconds}
        heavy.start(job, **times)
        return {Metric.MILLISECONDS: 1000 * light.run(write, **times).mean, Metric.RATE: heavy.result().rate}

    light.run(write)
    heavy.run(job, callers=1)
    found = alternate({"alone": alone, "together": together}, options.rounds)
    yield found.row(f"{title}: the light writer's mean latency", "together", Metric.MILLISECONDS, ("together", "alone"))
    if not is_idle:
        yield found.ratio(f"{title}: their own rate", Metric.RATE, "together", "alone")
