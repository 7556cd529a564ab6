"""What the machine is, how busy it is, and what processes take of it; from /proc, so on Linux only."""

from __future__ import annotations

import os
import platform
import re
import time
from collections.abc import Sequence
from contextlib import suppress
from importlib.metadata import version
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.processes import ROOT, output_of
from quorate import native

_TICKS_A_SECOND = os.sysconf("SC_CLK_TCK")
_SYNCS = 50
_VERSION_ARGUMENTS = {"etcd": "--version", "cometbft": "version", "redis-server": "--version"}


class Snapshot(NamedTuple):
    """The counters of the average server at one moment."""

    moment: float
    cpu_seconds: float
    written: float

    @classmethod
    def take(cls, pids: Sequence[int]) -> Snapshot:
        """Read the counters. The kernel counts disk writes in whole pages."""
        written, count = sum(_counter(pid, "io", "write_bytes") for pid in pids), len(pids) or 1
        return cls(time.perf_counter(), sum(map(_cpu_seconds, pids)) / count, written / count)

    def since(self, before: Snapshot, operations: int) -> Sample:
        """The rate and the costs of the operations between two snapshots."""
        return {
            Metric.RATE: operations / (self.moment - before.moment),
            Metric.CPU: 1e6 * (self.cpu_seconds - before.cpu_seconds) / operations,
            Metric.DISK: (self.written - before.written) / operations,
        }


def _cpu_seconds(pid: int) -> float:
    # The clock that clock_getcpuclockid(3) returns. The ticks in /proc are too coarse for short turns.
    return time.clock_gettime(~pid << 3 | 2)


def _counter(pid: int, file: str, name: str) -> int:
    return int(Path(f"/proc/{pid}/{file}").read_text().split(f"\n{name}:")[1].split()[0])


def megabytes(pid: int, name: str = "VmHWM") -> float:
    """A memory counter of a process; by default its peak resident size."""
    return _counter(pid, "status", name) * 1024 / 1e6


def busy_with_others() -> float:
    """Seconds that the average core has worked, except for this process and its ended descendants.

    Time that a hypervisor took counts."""
    with open("/proc/stat") as lines:
        user, nice, system, _idle, _waiting, hard, soft, stolen = map(int, lines.readline().split()[1:9])
    busy = (user + nice + system + hard + soft + stolen) / _TICKS_A_SECOND
    return (busy - sum(os.times()[:4])) / (os.cpu_count() or 1)


def sync_seconds(directory: Path) -> float:
    """The median time of writing 4 KiB and fdatasync there: what a system that syncs cannot go below."""
    path = directory / "sync-test"
    times = []
    descriptor = os.open(path, os.O_CREAT | os.O_WRONLY, 0o600)
    try:
        for _ in range(_SYNCS):
            started = time.perf_counter()
            os.write(descriptor, bytes(4096))
            os.fdatasync(descriptor)
            times.append(time.perf_counter() - started)
    finally:
        os.close(descriptor)
        path.unlink()
    return median(times)


def describe(directory: Path) -> str:
    """The hardware, and the versions of the programs."""
    peers = [f"PySyncObj {version('pysyncobj')}"]
    for name, argument in _VERSION_ARGUMENTS.items():
        with suppress(OSError, MeasurementFailed):
            peers += [f"{name} {number}" for number in re.findall(r"\d+\.\d+\.\d+", output_of([name, argument]))[:1]]
    return (
        f"Measured on {time.strftime('%Y-%m-%d')}, {'with' if native.is_used else 'without'} the native extension.\n"
        f"Machine: {os.cpu_count()} cores ({_processor()}), Linux {platform.release().partition('-')[0]}, "
        f"Python {platform.python_version()}; fdatasync takes {1000 * sync_seconds(directory):.2f} ms.\n"
        f"Peers: {', '.join(peers)}."
    )


def _processor() -> str:
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        name, _, value = line.partition(":")
        if name.strip() == "model name":
            return value.strip()
    return platform.machine()


def commit(ignored: Sequence[Path]) -> str:
    """The checkout's commit, with a plus sign if tracked files other than *ignored* differ from it."""
    git = ["git", "-C", str(ROOT)]
    try:
        changed = {ROOT / name for name in output_of([*git, "diff", "--name-only", "HEAD"]).splitlines()}
        return output_of([*git, "rev-parse", "--short=8", "HEAD"]).strip() + ("+" if changed - set(ignored) else "")
    except (OSError, MeasurementFailed):
        return "unknown"
