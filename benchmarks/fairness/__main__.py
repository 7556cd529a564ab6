"""How much clients delay each other. Each figure is the median ratio of short measurements that alternate."""

from __future__ import annotations

import argparse
import os
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks import attacks
from benchmarks.fairness.cluster import REDIS, SHOP, Worker, running
from benchmarks.fairness.worker import Job
from benchmarks.measurement import MeasurementFailed

Rows = Iterator[tuple[str, float, str]]
"""What was measured, the ratio, and details."""

_PAUSE: Final = 0.01
"""Seconds between a light writer's calls."""
_FORGET_SECONDS: Final = 1.3
"""Time without other clients after which a client counts as alone."""
_ITEMS: Final = [f"item{number:012}" for number in range(1000)]
_SET: Final = f"SET key {'v' * 32}"
_FILL: Final = (_SET, f"RPUSH list {' '.join(_ITEMS)}", f"HSET hash {' value '.join(_ITEMS)} value")


def beside(options: argparse.Namespace, light: Worker, write: Job, neighbours: dict[str, tuple[Worker, Job]]) -> Rows:
    """A light writer's latency beside each neighbour against alone, and what the neighbour keeps of its rate."""
    light.run(write, seconds=0.3)
    for title, (heavy, job) in neighbours.items():
        if options.match not in title:
            continue
        heavy.run(job, callers=1)
        is_idle, rounds = job.call == "watch", []
        warm_up = 3.0 if is_idle else 0.4
        for _ in range(options.rounds):
            full = 1.0 if is_idle else heavy.run(job, warm_up=_FORGET_SECONDS, seconds=0.5).rate
            alone = light.run(write, warm_up=0.1, seconds=0.4).mean
            heavy.start(job, warm_up=warm_up, seconds=1.0)
            shared = light.run(write, warm_up=warm_up, seconds=1.0).mean
            rounds.append((shared / alone, alone, shared, heavy.result().rate / full))
        ratio, alone, shared, kept = map(median, zip(*rounds, strict=True))
        details = f"{1000 * shared:.1f} against {1000 * alone:.1f} ms"
        yield f"latency beside {title}", ratio, details if is_idle else f"{details}; they keep {kept:.2f} of their rate"


def redis(options: argparse.Namespace) -> Rows:
    """Readers of Redis values, as clients and as connections of the writer's gateway."""
    with running(REDIS) as cluster:
        light, same_key, reader = cluster.worker("web"), cluster.worker("web"), cluster.worker("report", "--read-only")
        for command in _FILL:
            light.run(Job(command))
        direct = {
            "1,000 GETs": (reader, Job("GET key", 1000)),
            "64 LRANGEs of 1,000 items": (reader, Job("LRANGE list 0 -1", 64)),
            "64 HGETALLs of 1,000 fields": (reader, Job("HGETALL hash", 64)),
            "64 HGETALLs with the writer's key": (same_key, Job("HGETALL hash", 64)),
        }
        yield from beside(options, light, Job("INCR light", pause=_PAUSE), direct)
        through_gateway = {
            "a pipeline of 1,000 GETs, one gateway": (reader, Job("GET key", pipeline=1000)),
            "a pipeline of 64 LRANGEs, one gateway": (reader, Job("LRANGE list 0 -1", pipeline=64)),
            "64 connections with HGETALL, one gateway": (reader, Job("HGETALL hash", 64, pipeline=1)),
        }
        yield from beside(options, light, Job("INCR light", pause=_PAUSE, pipeline=1), through_gateway)


def classes(options: argparse.Namespace) -> Rows:
    """Readers, writers and watchers of replicated objects."""
    with running(SHOP) as cluster:
        light, writer, reader = cluster.worker(), cluster.worker("import"), cluster.worker("report", "--read-only")
        light.run(Job("Book.fill book"))
        light.run(Job("Account.deposit other"))
        neighbours = {
            "1,000 reads of an `int` field": (reader, Job("Account.total other", 1000)),
            "64 sums of a `dict` of 1,000": (reader, Job("Book.total book", 64)),
            "64 writes of a `dict` of 1,000": (writer, Job("Book.fill book", 64)),
            "1,000 idle watches": (reader, Job("watch", 1000)),
        }
        yield from beside(options, light, Job("Account.deposit light", pause=_PAUSE), neighbours)


def rest(options: argparse.Namespace) -> Rows:
    """Connections of one key that all call at once, after three idle seconds and then without a rest."""
    with running(SHOP) as cluster:
        worker, burst = cluster.worker("web"), Job("Account.deposit shared", callers=32, connections=32)
        worker.run(burst, seconds=1.0)
        pairs = []
        for _ in range(3 * options.rounds):
            time.sleep(3)
            pairs.append((1000 * worker.run(burst).longest, 1000 * worker.run(burst).longest))
        details = "{:.1f} against {:.1f} ms".format(*map(median, zip(*pairs, strict=True)))
        yield "longest call of 32 connections after a rest", median(rested / busy for rested, busy in pairs), details


def flood(options: argparse.Namespace) -> Rows:
    """The attack `read-flood`, as in `python -m benchmarks --only attacks`."""
    found, failed = attacks.measure(Path(tempfile.gettempdir()), ["read-flood"], options.rounds, lambda _: None)
    if failed:
        raise MeasurementFailed(str(failed[0]))
    attacked, quiet = found.outcomes[0].throughput, found.outcomes[0].without_faulty
    yield "throughput under `read-flood`", attacked / quiet, f"{attacked:,.0f} against {quiet:,.0f} a second"


def releases(options: argparse.Namespace) -> Rows:
    """A single client's throughput against that of another installation."""
    if not options.other:
        return
    with running(REDIS) as own, running(REDIS, os.path.abspath(options.other)) as other:
        workers = own.worker("single"), other.worker("single")
        for title, job in {"1 SET": Job(_SET), "64 SETs": Job(_SET, 64), "64 GETs": Job("GET key", 64)}.items():
            pairs = [[one.run(job, seconds=0.2).rate for one in workers] for _ in range(1 + 12 * options.rounds)][1:]
            details = "{:,.0f} against {:,.0f} a second".format(*map(median, zip(*pairs, strict=True)))
            yield f"throughput alone, {title} in flight", median(new / old for new, old in pairs), details


PARTS: Final[dict[str, Callable[[argparse.Namespace], Rows]]] = {
    part.__name__: part for part in (redis, classes, rest, flood, releases)
}


def main() -> None:
    """Measure, and print a table."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.fairness", description=__doc__, epilog="example: %(prog)s --only redis --match GETs"
    )
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS), help="the parts to measure")
    parser.add_argument("--match", default="", metavar="TEXT", help="only the neighbours whose title has this text")
    parser.add_argument("--other", metavar="PYTHON", help="the interpreter of another installation, for `releases`")
    parser.add_argument("--rounds", type=int, default=3, help="number of rounds (default: 3)")
    options = parser.parse_args()
    print("| what | ratio | details |\n|---|---:|---|", flush=True)
    for part in options.only:
        for title, ratio, details in PARTS[part](options):
            print(f"| {title} | {ratio:.2f} | {details} |", flush=True)


if __name__ == "__main__":
    main()
