"""The CPU time that trees of small files cost. `--baseline` adds the clients of another checkout."""

from __future__ import annotations

import os
import resource
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

from benchmarks.baseline import BASELINE, THIS
from benchmarks.machine import Snapshot
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.processes import ROOT, output_of, python_module, temporary_processes
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.quorate import Cluster, cluster_of
from benchmarks.systems.system import need_command

_FOLDERS, _FILES_A_FOLDER, _FILE_BYTES = 40, 50, 4096
_LOCAL: Final = "local disk"
_STATUS_RUNS: Final = 3


def put(options: Options) -> Rows:
    """The CPU time of the average one of four replicas, for each file of `quorate files put`."""
    files, numbers = _FOLDERS * _FILES_A_FOLDER, count()

    def turn(environment: Mapping[str, str]) -> Sample:
        before = Snapshot.take(pids := list(cluster.pids.values()))
        _put(cluster, tree, f"/{next(numbers)}", environment)
        return Snapshot.take(pids).since(before, files)

    with cluster_of("files") as cluster, cluster.in_one_view():
        tree = cluster.processes.folder / "tree"
        for number in range(files):
            (folder := tree / str(number % _FOLDERS)).mkdir(parents=True, exist_ok=True)
            (folder / str(number)).write_bytes(os.urandom(_FILE_BYTES))
        found = alternate({name: partial(turn, one) for name, one in _clients(options).items()}, options.slow_rounds)
    ratio = (THIS, BASELINE) if options.baseline else None
    yield found.row(f"`files put` of {files:,} files of 4 KiB, for each file", THIS, Metric.CPU, ratio)


def git_status(options: Options) -> Rows:
    """The CPU time of git, the mount and its one replica together, in a clone of this repository."""
    need_command("fusermount3", "apt-get install fuse3")
    need_command("git", "apt-get install git")
    with ExitStack() as stack:
        clone = stack.enter_context(temporary_processes()).folder / "clone"
        output_of(["git", "clone", "--quiet", "--depth", "1", ROOT.absolute().as_uri(), str(clone)])
        turns = {_LOCAL: partial(_warm_status, clone, [])}
        for name, environment in _clients(options).items():
            cluster = stack.enter_context(cluster_of("files", replicas=1))
            _put(cluster, clone, "/clone", os.environ)
            mounted = stack.enter_context(cluster.mount(environment))
            turns[name] = partial(_warm_status, mounted / "clone", [pid for _, pid in cluster.processes.running()])
        found = alternate(turns, options.rounds)
    for other in (name for name in turns if name != THIS):
        yield found.row("the CPU time of a warm `git status`", THIS, Metric.MILLISECONDS, (THIS, other))


def _clients(options: Options) -> dict[str, Mapping[str, str]]:
    """The environment in which each contender's commands run."""
    baseline = {BASELINE: {**os.environ, "PYTHONPATH": f"{options.baseline}/src"}} if options.baseline else {}
    return {THIS: os.environ, **baseline}


def _put(cluster: Cluster, tree: Path, path: str, environment: Mapping[str, str]) -> None:
    output_of(python_module("quorate", "files", "put", str(cluster.client), str(tree), path), environment)


def _warm_status(clone: Path, pids: Sequence[int]) -> Sample:
    def status() -> None:
        if output_of(["git", "-C", str(clone), "status", "--porcelain"]):
            raise MeasurementFailed("git finds changes in a new clone")

    def cpu_seconds() -> float:
        git = resource.getrusage(resource.RUSAGE_CHILDREN)
        return git.ru_utime + git.ru_stime + Snapshot.take(pids).cpu_seconds * len(pids)

    status()
    before = cpu_seconds()
    for _ in range(_STATUS_RUNS):
        status()
    return {Metric.MILLISECONDS: 1000 * (cpu_seconds() - before) / _STATUS_RUNS}
