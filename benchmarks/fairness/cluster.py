"""A cluster of `quorate up` with the default settings, and its clients in processes of their own."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from benchmarks.fairness.worker import Job, Result
from benchmarks.measurement import MeasurementFailed
from benchmarks.processes import LOOPBACK, Processes, free_ports

REDIS: Final = "redis"
SHOP: Final = "benchmarks.fairness.shop"
_START_SECONDS: Final = 90.0


class Worker:
    """A client process."""

    def __init__(self, process: subprocess.Popen[bytes], log: Path) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._jobs, self._results, self._log = process.stdin, process.stdout, log

    def start(self, job: Job, **changes: Any) -> None:
        """Begin a job, with some fields changed."""
        self._jobs.write(msgspec.json.encode(replace(job, **changes)) + b"\n")
        self._jobs.flush()

    def result(self) -> Result:
        """Wait for the end of the oldest job."""
        if not (line := self._results.readline()):
            raise MeasurementFailed(f"a client has ended: {self._log.read_text()[-1000:]}")
        return msgspec.json.decode(line, type=Result)

    def run(self, job: Job, **changes: Any) -> Result:
        """Begin a job, and wait for its end."""
        self.start(job, **changes)
        return self.result()


class Cluster:
    """Four replicas, and for Redis a gateway."""

    def __init__(self, processes: Processes, service: str, python: str) -> None:
        self._processes, self._python, self._port = processes, python, free_ports(1)
        self._folder = processes.folder / "cluster"
        options = ["--redis", f"{LOOPBACK}:{self._port}"] if service == REDIS else ["--service", service]
        processes.start("up", [python, "-m", "quorate", "up", "--dir", str(self._folder), *options])
        processes.wait_until(lambda: "Ctrl-C" in processes.log_of("up").read_text(), _START_SECONDS, "starting")

    def worker(self, key: str = "client", *rights: str) -> Worker:
        """Start a client process. A key that does not exist is added, with these options of `quorate client add`."""
        folder, name = self._folder / key, f"worker-{len(self._processes.running())}"
        if not folder.exists():
            add = ["client", "add", str(self._folder), key, "--out", str(folder), *rights]
            subprocess.run([self._python, "-m", "quorate", *add], check=True, stdout=subprocess.DEVNULL)
        command = [self._python, "-m", "benchmarks.fairness.worker", str(folder), str(self._port)]
        return Worker(self._processes.start(name, command, piped=True), self._processes.log_of(name))


@contextmanager
def running(service: str, python: str = sys.executable) -> Iterator[Cluster]:
    """A new cluster of the Quorate that *python* has installed."""
    with tempfile.TemporaryDirectory(prefix="quorate-benchmark-") as folder, Processes(Path(folder)) as processes:
        yield Cluster(processes, service, python)
