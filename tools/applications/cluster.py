"""A cluster of its own for those who run programs of others against Quorate."""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import IO, NamedTuple

from quorate.local.addresses import LOOPBACK, free_ports


class Cluster(NamedTuple):
    """A cluster that has just been started."""

    port: int
    """Where its gateway listens."""
    primary: int
    """The process id of its first primary."""
    folder: str
    replicas: dict[int, int]
    """The process ids of all replicas, by their numbers."""

    def view(self) -> int:
        """The highest view of a replica that runs."""
        command = [sys.executable, "-m", "quorate", "status", self.folder, "--json", "--timeout", "5"]
        status = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)
        return max(int(replica["view"]) for replica in status["replicas"] if replica["reachable"])


@contextmanager
def running_cluster(log: IO[str] | None = None) -> Iterator[Cluster]:
    """Four replicas and a gateway, on free ports, until the block ends. They write what happens to them to *log*."""
    with tempfile.TemporaryDirectory() as folder:
        port = free_ports(1)[0]
        command = [sys.executable, "-m", "quorate", "up", "--dir", f"{folder}/cluster", "--redis", f"{LOOPBACK}:{port}"]
        command += ["--json"] if log is None else ["--json", "--log-level", "info"]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        assert process.stdout is not None
        try:
            events = []
            for event in map(json.loads, process.stdout):
                events.append(event)
                if event["event"] == "ready":
                    break
            else:
                raise SystemExit("\n".join(["the cluster did not come up:", *(event["text"] for event in events)]))
            pids = {event["id"]: event["pid"] for event in events if event["event"] == "replica-up"}
            primary = next(event["pid"] for event in events if event.get("is_primary"))
            yield Cluster(port, primary, f"{folder}/cluster", pids)
        finally:
            process.terminate()
            process.communicate()
