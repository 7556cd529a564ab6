"""What history costs: keeping it, collecting an increment, and replaying it."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks.load.operations import WRITES, Operations
from benchmarks.machine import Snapshot
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.rounds import Options, Rounds, Rows, alternate
from benchmarks.systems.quorate import cluster_of, loaded

_HISTORY_BYTES: Final = 1 << 30
_WRITES: Final = 3200
_WITH_USAGE: Final = """
import atexit, runpy, sys, time
peak = lambda: open("/proc/self/status").read().partition("VmHWM:")[2].split()[0]
atexit.register(lambda: print(time.process_time(), peak(), file=sys.stderr))
runpy.run_module("quorate", run_name="__main__")
"""
"""Runs a command, which reports its own usage: `ru_maxrss` would include the memory of the forking process."""


def history(options: Options) -> Rows:
    """Compare with no history, with a larger state, and with a longer history."""
    with cluster_of(history_bytes=_HISTORY_BYTES) as cluster:
        system, folder = cluster.loaded(), cluster.processes.folder / "backups"
        with loaded() as default:
            systems = {"history": system, "default": default}
            turns = {name: partial(one.turn, WRITES, 64, options.seconds) for name, one in systems.items()}
            found = alternate(turns, options.rounds)
        yield found.ratio("history: throughput", Metric.RATE, "history", "default")
        yield found.ratio("history: CPU time of a write", Metric.CPU, "history", "default")
        writes, increments, replays = Operations(keys=max(options.keys // 100, 1)), Rounds(), Rounds()

        def collect(operations: Operations, times: int = 1) -> Sample:
            for _ in range(times):
                system.fill(operations)
            output, usage = _run("backup", cluster.client, folder, "--incremental", "--json")
            return usage | {Metric.MEGABYTES: json.loads(output)["file_bytes"] / 1e6}

        collect(writes)
        for name, times in {"once": 1, "ten times": 9}.items():
            increments.samples.setdefault("small state", [collect(writes, times)])
            replays.samples[name] = [_run("history", folder, "--keys", cluster.client, "--grep", "FLUSHALL")[1]]
        system.fill(Operations(keys=30 * writes.keys))
        _run("backup", cluster.client, folder, "--keep", "1")
        increments.samples["30 times the keys"] = [collect(writes)]
    for metric, what in {Metric.MEGABYTES: "size", Metric.SECONDS: "CPU time"}.items():
        title = f"an increment of {writes.keys:,} writes: {what}"
        yield increments.row(title, "30 times the keys", metric, ("30 times the keys", "small state"))
    for metric, what in {Metric.MEGABYTES: "peak memory", Metric.SECONDS: "CPU time"}.items():
        yield replays.row(f"searching {10 * writes.keys:,} writes: {what}", "ten times", metric, ("ten times", "once"))


def backups_and_export(options: Options) -> Rows:
    """Compare an increment and `redis export` with a full backup. CPU time is that of the command and all replicas."""
    with cluster_of() as cluster:
        system, place, found = cluster.loaded(), cluster.processes.folder, Rounds()
        system.fill(Operations(keys=options.keys, value_bytes=100))

        def measure(name: str, *arguments: str | Path) -> None:
            before, files = Snapshot.take(system.pids), set(place.glob("copies/[!.]*"))
            own = _run(*arguments, "--json")[1][Metric.SECONDS]
            found.samples[f"{name}, the command alone"] = [{Metric.SECONDS: own}]
            seconds = own + (Snapshot.take(system.pids).cpu_seconds - before.cpu_seconds) * len(system.pids)
            [file] = set(place.glob("copies/[!.]*")) - files
            found.samples[name] = [{Metric.SECONDS: seconds, Metric.MEGABYTES: file.stat().st_size / 1e6}]

        backup = ("backup", cluster.client, place / "copies", "--incremental", "--timeout", "600")
        measure("full backup", *backup)
        system.fill(Operations(keys=_WRITES, value_bytes=100), 32)  # their hashes spread them over the tree
        measure("increment", *backup)
        measure("redis export", "redis", "export", place / "copies" / "dump.rdb", cluster.client)
    for name in ("full backup", "increment", "redis export"):
        yield found.row(f"{name}: CPU time of the command alone", f"{name}, the command alone", Metric.SECONDS)
        for metric, what in {Metric.SECONDS: "CPU time", Metric.MEGABYTES: "size"}.items():
            yield found.row(f"{name} of {options.keys:,} keys: {what}", name, metric, (name, "full backup"))


def _run(*arguments: str | Path) -> tuple[str, Sample]:
    command = [sys.executable, "-c", _WITH_USAGE, *arguments]
    environment = os.environ | {"PYTHONHASHSEED": "0"}  # or `history` would restart itself, and report nothing
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        raise MeasurementFailed(f"quorate {arguments[0]}: {done.stderr}")
    seconds, kilobytes = map(float, done.stderr.split()[-2:])
    return done.stdout, {Metric.SECONDS: seconds, Metric.MEGABYTES: kilobytes * 1024 / 1e6}
