"""What Lua scripts cost: `python -m benchmarks.scripts`, from the root of the checkout.

It starts redis-server and a new cluster of four, and gives each the same work in turns: a pipeline of scripts with one
SET, and BullMQ's `addBulk`. What counts is the processor time of redis-server and of one replica, so the ratios hold
on a busy machine too. `--other PYTHON` adds a cluster of the Quorate that this interpreter has installed.

BullMQ is the one that `make applications ARGS=bullmq` installs. Without it that row is left out.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from redis import Redis

from benchmarks.plan import Load
from benchmarks.processes import LOOPBACK, ROOT, Processes, free_ports
from benchmarks.systems.redis_server import REDIS_SERVER
from benchmarks.systems.system import AS_IT_IS

COUNT: Final = 1000
_START_SECONDS: Final = 60.0
_REST_SECONDS: Final = 0.1
"""For the replica whose reply nobody has waited for."""
_MODULES: Final = ROOT / "build" / "applications" / "node" / "node_modules"
_ADD_BULK: Final = """
const queue = new (require("bullmq").Queue)("jobs", { connection: { host: "%s", port: %d } });
const jobs = Array.from({ length: %d }, (_, number) => ({ name: "mail", data: { number } }));
queue.addBulk(jobs).then(() => queue.close());
"""


class Server(NamedTuple):
    """Something that speaks the Redis protocol."""

    title: str
    port: int
    pids: list[int]
    """The processes that each execute all commands."""

    def seconds(self) -> float:
        """The processor time that one of them has used so far."""
        threads = (path for pid in self.pids for path in Path(f"/proc/{pid}/task").glob("*/schedstat"))
        return sum(int(path.read_text().split()[0]) for path in threads) / len(self.pids) / 1e9


def start_redis(processes: Processes) -> Server:
    """redis-server, without persistence."""
    running = REDIS_SERVER.start(processes, AS_IT_IS, Load.REDIS_BENCHMARK)
    assert running.redis_port is not None
    return Server(REDIS_SERVER.title, running.redis_port, [processes.named("redis-server").pid])


def start_cluster(processes: Processes, title: str, python: str) -> Server:
    """Four replicas and a gateway with the default settings."""
    port, folder, log = free_ports(1), processes.folder / title, processes.log_of(title)
    processes.start(title, [python, "-m", "quorate", "up", "--dir", str(folder), "--redis", f"{LOOPBACK}:{port}"])
    processes.wait_until(lambda: "the gateway is up" in log.read_text(), _START_SECONDS, f"starting {title}")
    return Server(title, port, [int(pid) for pid in re.findall(r"replica \d+ is up.* pid (\d+)", log.read_text())])


def one_set(port: int) -> None:
    """A pipeline of scripts with one SET each."""
    with Redis(LOOPBACK, port, protocol=2, socket_timeout=120) as client:
        digest = client.script_load("return redis.call('SET', 'a', 1)")
        pipeline = client.pipeline(transaction=False)
        for _ in range(COUNT):
            pipeline.evalsha(str(digest), 0)
        assert pipeline.execute() == [b"OK"] * COUNT


def add_bulk(port: int) -> None:
    """BullMQ adds many jobs at once, with a script for each."""
    program = _ADD_BULK % (LOOPBACK, port, COUNT)
    subprocess.run(["node", "--eval", program], env={**os.environ, "NODE_PATH": str(_MODULES)}, check=True)


def cost(server: Server, work: Callable[[int], None]) -> float:
    """Seconds of processor time."""
    before = server.seconds()
    work(server.port)
    time.sleep(_REST_SECONDS)
    return server.seconds() - before


def main() -> None:
    """Measure, and print a table."""
    parser = argparse.ArgumentParser(description="What Lua scripts cost a replica, beside redis-server.")
    parser.add_argument("--other", metavar="PYTHON", help="the interpreter of another installation of Quorate")
    parser.add_argument("--rounds", type=int, default=5, help="the median of so many is shown (default: 5)")
    options = parser.parse_args()
    works = {f"{COUNT:,} scripts with one SET": one_set}
    if shutil.which("node") and (_MODULES / "bullmq").exists():
        works[f"BullMQ's `addBulk` of {COUNT:,} jobs"] = add_bulk
    else:
        print("BullMQ is left out: `make applications ARGS=bullmq` installs it", file=sys.stderr)
    with tempfile.TemporaryDirectory() as folder, Processes(Path(folder)) as processes:
        servers = [start_cluster(processes, "Quorate", sys.executable), start_redis(processes)]
        if options.other:
            servers.append(start_cluster(processes, "the other Quorate", os.path.abspath(options.other)))
        titles = [title for other in servers[1:] for title in (other.title, f"Quorate / {other.title}")]
        print(f"| processor time | Quorate | {' | '.join(titles)} |\n|---|---:|{'---:|' * len(titles)}", flush=True)
        for name, work in works.items():
            rounds = [[cost(server, work) for server in servers] for _ in range(1 + options.rounds)]
            own, *others = map(median, zip(*rounds[1:], strict=True))  # the first round compiles and imports
            cells = " | ".join(f"{1000 * other:.1f} ms | {own / other:.3g}" for other in others)
            print(f"| {name} | {1000 * own:.1f} ms | {cells} |", flush=True)


if __name__ == "__main__":
    main()
