"""The HTTP gateway, beside the FastAPI route of `examples/web`. Both run on uvicorn, with httptools and uvloop."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Final

import uvloop

from benchmarks.machine import Snapshot
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.processes import LOOPBACK, ROOT, free_ports, is_listening, python_module
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.quorate import CLASSES, cluster_of

CONNECTIONS: Final = 64
_REQUEST: Final = (
    b"POST %b HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%b"
)


async def _post(port: int, path: bytes, make_body: Callable[[], bytes], end: float) -> int:
    (reader, writer), answered = await asyncio.open_connection(LOOPBACK, port), 0
    with closing(writer):
        while not answered or time.perf_counter() < end:
            body = make_body()
            writer.write(_REQUEST % (path, len(body), body))
            head = await reader.readuntil(b"\r\n\r\n")
            body = await reader.readexactly(int(re.findall(rb"content-length: (\d+)", head)[0]))
            if not head.startswith(b"HTTP/1.1 200"):
                raise MeasurementFailed(f"the answer was {body!r}")
            answered += 1
    return answered


def turn(port: int, path: bytes, make_body: Callable[[], bytes], pids: list[int], seconds: float) -> Sample:
    """POST on all connections. The CPU time is the sum of the processes *pids*."""

    async def load() -> int:
        end = time.perf_counter() + seconds
        return sum(await asyncio.gather(*(_post(port, path, make_body, end) for _ in range(CONNECTIONS))))

    before, answered = Snapshot.take(pids), uvloop.run(load())
    sample = Snapshot.take(pids).since(before, answered)
    return sample | {Metric.CPU: sample[Metric.CPU] * len(pids)}


def beside_fastapi(options: Options) -> Rows:
    """Deposits to one account."""
    with cluster_of(CLASSES) as cluster:
        processes, first, turns = cluster.processes, free_ports(2), {}
        (processes.folder / "bank-data").symlink_to(cluster.folders.path)
        own = python_module("quorate", "gateway", "http", str(cluster.client), "--listen", f"{LOOPBACK}:{first}")
        peer = python_module(
            "uvicorn", "main:app", f"--app-dir={ROOT}/examples/web", f"--port={first + 1}", "--no-access-log"
        )
        servers = {
            "gateway": (own, b"/Account/a/deposit", b'{"amount": 1}'),
            "FastAPI": (["env", "-C", str(processes.folder), *peer], b"/accounts/a/deposits?amount=1", b""),
        }
        for port, (name, (command, path, body)) in enumerate(servers.items(), first):
            pids = [processes.start(name, command).pid, *cluster.pids.values()]
            processes.wait_until(partial(is_listening, port), 60, f"starting {name}")
            turns[name] = partial(turn, port, path, partial(bytes, body), pids, options.seconds)
            turns[name]()
        with cluster.in_one_view():
            found = alternate(turns, options.rounds)
    yield found.row(f"HTTP gateway, {CONNECTIONS} connections", "gateway", Metric.RATE, ("gateway", "FastAPI"))
    yield found.row("HTTP gateway and four replicas together", "gateway", Metric.CPU, ("gateway", "FastAPI"))
