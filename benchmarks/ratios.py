"""Quorate against etcd, and against another installation of Quorate. The systems run side by side and take turns in
short rounds. Each ratio is taken within a round, so a machine whose speed drifts affects both sides alike."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks.load.order import Order
from benchmarks.load.process import LoadProcess
from benchmarks.machine import describe, thread_seconds
from benchmarks.measurement import Measured, MeasurementFailed, MissingPeer
from benchmarks.plan import DEFAULT_OPERATIONS, Load, Operations
from benchmarks.processes import LOOPBACK, Processes, free_ports
from benchmarks.rounds import HEAD, alternate, ratio_row
from benchmarks.started import in_one_view, started
from benchmarks.systems.etcd import ETCD, ETCD_TRANSACTIONS
from benchmarks.systems.quorate import QUORATE_SYNC, cluster_of, is_healthy
from benchmarks.systems.system import Running, need_command

DIRECTORY: Final = Path("/var/tmp")
"""On a disk, which /tmp may not be."""
KINDS: Final = {"writes": DEFAULT_OPERATIONS, "reads": Operations(is_read=True, is_ordered=False)}
IN_FLIGHT: Final = (1, 64, 1000)
SYNC_MICROSECONDS: Final = 2000
IDLE_SECONDS: Final = 3.0
_START_SECONDS: Final = 60.0

Rounds = Mapping[str, Sequence[Measured]]
"""By system what each round found."""


def beside_etcd(options: argparse.Namespace) -> Iterator[str]:
    """Writes and linearizable reads in the default configuration."""
    systems = {"Quorate": QUORATE_SYNC, "etcd": ETCD, "etcd, 64 in a transaction": ETCD_TRANSACTIONS}
    ratios = []
    with ExitStack() as stack:
        running = {name: stack.enter_context(started(one, DIRECTORY, Load.CLIENT))[1] for name, one in systems.items()}
        for one in running.values():
            _load_of(one).fill(DEFAULT_OPERATIONS)
        for kind, operations in KINDS.items():
            for count in IN_FLIGHT:
                found = in_rounds(running, operations, count, options)
                title = f"{kind}, {count:,} in flight"
                yield medians_table(title, found)
                ratios.append(_ratio(title, found, count))
    yield _table("Against etcd", ratios)


def _ratio(title: str, found: Rounds, count: int) -> str:
    """Of one operation the latency counts. Of many the throughput does, and etcd may send them together."""
    if count == 1:
        return latency_row(f"{title}: median latency", found["Quorate"], found["etcd"])
    own, others = ([one.throughput for one in found[name]] for name in ("Quorate", "etcd, 64 in a transaction"))
    return ratio_row(f"{title}: throughput, etcd with transactions", own, others, "a second")


def slow_syncs(options: argparse.Namespace) -> Iterator[str]:
    """One write at a time on a slow disk, against the other installation. The client is this one's for both."""
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        environment = {**os.environ, "LD_PRELOAD": str(build_slow_syncs(Path(folder)))}
        running = {
            name: stack.enter_context(cluster_of("redis", python=python, environment=environment, has_load=True))
            for name, python in _installations(options).items()
        }
        found = in_rounds(running, DEFAULT_OPERATIONS, 1, options)
    title = f"writes, 1 in flight: median latency if each sync takes {SYNC_MICROSECONDS / 1000:g} ms"
    yield _table("With slow syncs, against the other installation", [latency_row(title, *found.values())])


def build_slow_syncs(folder: Path) -> Path:
    """The library that makes syncs slow."""
    library, source = folder / "slow_syncs.so", Path(__file__).with_name("slow_syncs.c")
    options = ["-shared", "-fPIC", f"-DSYNC_MICROSECONDS={SYNC_MICROSECONDS}", "-o", str(library)]
    subprocess.run([need_command("cc", "gcc"), *options, str(source)], check=True)
    return library


def idle(options: argparse.Namespace) -> Iterator[str]:
    """The CPU time of all processes of `quorate up` while nobody asks anything, against the other installation."""
    with ExitStack() as stack:
        clusters = {name: stack.enter_context(_up(python)) for name, python in _installations(options).items()}
        rows = [_idle_row("CPU time of an empty cluster", clusters, options.rounds)]
        for processes in clusters.values():
            load = LoadProcess(processes, "quorate", {"folders": [str(processes.folder / "cluster" / "client")]})
            load.measure(Order(outstanding=64, seconds=2))
            processes.end(processes.named("load-quorate"))
        rows.append(_idle_row("CPU time with 1,000 keys, after two seconds of writes", clusters, options.rounds))
    yield _table("Idle, against the other installation", rows)


@contextmanager
def _up(python: str) -> Iterator[Processes]:
    with (
        tempfile.TemporaryDirectory(prefix="quorate-benchmark-", dir=DIRECTORY) as folder,
        Processes(Path(folder)) as processes,
    ):
        cluster, gateway = processes.folder / "cluster", ["--redis", f"{LOOPBACK}:{free_ports(1)}"]
        processes.start("up", [python, "-m", "quorate", "up", "--dir", str(cluster), *gateway])
        processes.wait_until(lambda: cluster.exists() and is_healthy(cluster), _START_SECONDS, "starting the cluster")
        yield processes


def _idle_row(title: str, clusters: Mapping[str, Processes], rounds: int) -> str:
    """Idle clusters do not disturb each other, so each round measures both at once."""
    time.sleep(2 * IDLE_SECONDS)  # what follows a start or a load is over by then
    families = [_family(processes.named("up").pid) for processes in clusters.values()]
    used: list[list[float]] = [[] for _ in families]
    for _ in range(rounds):
        before = [sum(map(thread_seconds, pids)) for pids in families]
        time.sleep(IDLE_SECONDS)
        for pids, earlier, values in zip(families, before, used, strict=True):
            values.append(1000 * (sum(map(thread_seconds, pids)) - earlier) / IDLE_SECONDS)
    return ratio_row(title, used[0], used[1], "ms a second")


def _family(pid: int) -> list[int]:
    children = (
        child for task in Path(f"/proc/{pid}/task").iterdir() for child in (task / "children").read_text().split()
    )
    return [pid, *map(int, children)]


def in_rounds(
    running: Mapping[str, Running], operations: Operations, count: int, options: argparse.Namespace
) -> Rounds:
    """Keep so many operations in flight at one system after the other. MeasurementFailed, with the reason, if a system
    changes its view meanwhile."""

    def measure(one: Running) -> Measured:
        seconds = options.seconds
        order = Order(outstanding=count, seconds=seconds, warm_up=seconds / 5, roles=one.roles, operations=operations)
        return _load_of(one).measure(order)

    with ExitStack() as stack:
        for one in running.values():
            stack.enter_context(in_one_view(one))
        return alternate({name: partial(measure, one) for name, one in running.items()}, options.rounds)


def latency_row(title: str, own: Sequence[Measured], others: Sequence[Measured]) -> str:
    """A row for `rounds.HEAD` that compares the median latencies."""
    values, other_values = ([1e6 * one.latency["p50"] for one in rounds] for rounds in (own, others))
    return ratio_row(title, values, other_values, "µs")


def medians_table(heading: str, found: Rounds) -> str:
    """Each figure is the median of the rounds. The last is the share of the machine that other processes took."""
    rows = [
        f"| {name} | {median(one.throughput for one in rounds):,.0f} "
        f"| {median(1000 * one.latency['p50'] for one in rounds):.2f} "
        f"| {median(1000 * one.latency['p99'] for one in rounds):.2f} "
        f"| {median(one.others_share for one in rounds):.0%} |"
        for name, rounds in found.items()
    ]
    return _table(heading, rows, "| system | operations/s | p50 ms | p99 ms | other load |\n|---|---:|---:|---:|---:|")


def _table(heading: str, rows: Sequence[str], head: str = HEAD) -> str:
    return "\n".join((f"### {heading}\n", head, *rows))


def _load_of(running: Running) -> LoadProcess:
    assert running.load is not None
    return running.load


def _installations(options: argparse.Namespace) -> dict[str, str]:
    return {"own": sys.executable, "other": os.path.abspath(options.other)}


PARTS: Final[dict[str, Callable[[argparse.Namespace], Iterator[str]]]] = {
    "etcd": beside_etcd,
    "slow-syncs": slow_syncs,
    "idle": idle,
}


def main() -> None:
    """Measure, and print tables in Markdown."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.ratios",
        description=__doc__,
        epilog="example: %(prog)s --other ../old/.venv/bin/python > benchmarks/results/RATIOS.md",
    )
    parser.add_argument("--only", nargs="+", choices=PARTS, help="the parts to measure")
    parser.add_argument("--other", metavar="PYTHON", help="the interpreter of another installation")
    parser.add_argument("--rounds", type=int, default=7, help="number of rounds (default: 7)")
    parser.add_argument("--seconds", type=float, default=1.0, help="of each system in a round (default: 1)")
    options = parser.parse_args()
    parts = options.only or (list(PARTS) if options.other else ["etcd"])
    if not options.other and parts != ["etcd"]:
        parser.error("slow-syncs and idle need --other")
    facts = ", ".join(f"{name} {value}" for name, value in describe(DIRECTORY).items())
    print(f"## {', '.join(parts)}\n\n{options.rounds} rounds of {options.seconds:g} s; {facts}.\n", flush=True)
    try:
        for part in parts:
            for table in PARTS[part](options):
                print(table, end="\n\n", flush=True)
    except (MeasurementFailed, MissingPeer) as error:
        sys.exit(f"{part}: {error}")


if __name__ == "__main__":
    main()
