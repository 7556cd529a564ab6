"""The CPU time of `redis import` and of large replies, in all processes together. `--baseline` adds a checkout."""

from __future__ import annotations

import os
import resource
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

from redis import Redis

from benchmarks.baseline import BASELINE, THIS, python_of, started_by_up
from benchmarks.machine import Snapshot
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.processes import LOOPBACK, free_ports, output_of
from benchmarks.rounds import Options, Row, Rows, alternate
from benchmarks.systems.redis_server import redis_server

_KEYS, _PLACES, _ENTRIES = 50_000, 5000, 10_000
_REPEATS: Final = 10


class _Cluster(NamedTuple):
    folder: Path
    pids: Sequence[int]
    client: Redis


def import_file(options: Options) -> Rows:
    """Import an RDB file in which every sixth key is a hash of ten fields, and the others are strings."""

    def turn(python: str) -> Sample:
        with _up(python) as cluster:
            command = [python, "-m", "quorate", "redis", "import", file, str(cluster.folder)]
            return _cost(cluster, partial(output_of, command))

    with redis_server() as (port, _), Redis(LOOPBACK, port, protocol=2) as server:
        pipeline = server.pipeline(transaction=False)
        for number in range(_KEYS):
            if number % 6:
                pipeline.set(f"text:{number}", os.urandom(100))
            else:
                pipeline.hset(f"hash:{number}", mapping={f"field{field}": number for field in range(10)})
        pipeline.save().config_get("dir")
        file = f"{pipeline.execute()[-1]['dir']}/dump.rdb"
        turns = {name: partial(turn, python) for name, python in _pythons(options).items()}
        yield _row(f"`redis import` of {_KEYS:,} keys", turns, options)


def replies(options: Options) -> Rows:
    """Search 10 km around the middle of a square degree, and read a stream whose entries have three short fields."""
    source = Random(1)
    filling = [f"GEOADD places {13 + source.random()} {52 + source.random()} {one}" for one in range(_PLACES)]
    filling += [f"XADD stream * sensor s{one % 50} value {one / 7} unit kPa" for one in range(_ENTRIES)]
    questions = {
        f"GEOSEARCH among {_PLACES:,} places": ("GEOSEARCH places FROMLONLAT 13.5 52.5 BYRADIUS 10 km COUNT 10", 10),
        f"XRANGE of {_ENTRIES:,} entries": ("XRANGE stream - +", _ENTRIES),
    }
    return _replies(filling, questions, options)


def _replies(filling: Sequence[str], questions: dict[str, tuple[str, int]], options: Options) -> Rows:
    def turn(cluster: _Cluster, command: str, length: int) -> Sample:
        def ask() -> None:
            if len(cluster.client.execute_command(*command.split())) != length:  # type: ignore[no-untyped-call]
                raise MeasurementFailed(f"{command} gave a wrong answer")

        return _cost(cluster, ask, _REPEATS)

    with ExitStack() as stack:
        clusters = {name: stack.enter_context(_up(python)) for name, python in _pythons(options).items()}
        for cluster in clusters.values():
            pipeline = cluster.client.pipeline(transaction=False)
            for command in filling:
                pipeline.execute_command(*command.split())
            pipeline.execute()
        for title, question in questions.items():
            yield _row(title, {name: partial(turn, one, *question) for name, one in clusters.items()}, options)


def _pythons(options: Options) -> dict[str, str]:
    return {THIS: sys.executable, **({BASELINE: str(python_of(options.baseline))} if options.baseline else {})}


def _row(title: str, turns: dict[str, partial[Sample]], options: Options) -> Row:
    ratio = (THIS, BASELINE) if options.baseline else None
    return alternate(turns, options.rounds).row(f"the CPU time of {title}", THIS, Metric.MILLISECONDS, ratio)


@contextmanager
def _up(python: str) -> Iterator[_Cluster]:
    port = free_ports(1)
    with (
        started_by_up(python, "--gateway", f"{LOOPBACK}:{port}") as (folder, pids),
        Redis(LOOPBACK, port, protocol=2, socket_timeout=60) as client,
    ):
        yield _Cluster(folder, pids, client)


def _cost(cluster: _Cluster, action: Callable[[], object], times: int = 1) -> Sample:
    """The CPU time of the replicas, the gateway and the commands that *action* runs."""

    def cpu_seconds() -> float:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        return commands.ru_utime + commands.ru_stime + Snapshot.take(cluster.pids).cpu_seconds * len(cluster.pids)

    before = cpu_seconds()
    for _ in range(times):
        action()
    time.sleep(0.1)  # for the replica whose reply nobody has waited for
    return {Metric.MILLISECONDS: 1000 * (cpu_seconds() - before) / times}
