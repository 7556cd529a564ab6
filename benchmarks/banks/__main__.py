"""`python -m benchmarks.banks`: run one small bank on Quorate, on PySyncObj and on Redis, and compare.

Each is a file beside this one. Four replicas, three nodes and one server run on this machine, without TLS. Quorate and
PySyncObj keep their state in memory here, as PySyncObj does by default.
"""

from __future__ import annotations

import argparse
import importlib
import json
import logging
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from quorate.local.addresses import LOOPBACK, free_ports

HERE: Final = Path(__file__).parent
SECONDS: Final = 1.0
ROUNDS: Final = 7
"""A figure is the median of so many."""
PATIENCE: Final = 10.0
THREADS: Final = 64
Deposit = Callable[[str, int], int]


class Bank(NamedTuple):
    """A running bank."""

    deposit: Deposit
    withdraw: Deposit
    leader: Callable[[], int]
    """The process whose death hurts most."""


class Row(NamedTuple):
    """What was seen of one bank."""

    system: str
    lines: int
    alone: int
    """Deposits a second, one after the other."""
    together: int
    """Deposits a second of 64 threads."""
    killed: str
    refusal: str


@contextmanager
def process(*arguments: str, folder: Path) -> Iterator[subprocess.Popen[str]]:
    """A process that ends with this."""
    environment = os.environ | {"PYTHONPATH": f"{HERE}{os.pathsep}{HERE.parents[1]}"}
    quiet = subprocess.DEVNULL
    with subprocess.Popen(
        arguments, cwd=folder, env=environment, text=True, stdout=subprocess.PIPE, stderr=quiet
    ) as running:
        try:
            yield running
        finally:
            running.terminate()


@contextmanager
def quorate_bank(folder: Path) -> Iterator[Bank]:
    """Four replicas, one of which may lie."""
    import quorate

    options = ["--service", "with_quorate", "--dir", "data", "--durability", "memory", "--no-redis"]
    with process(sys.executable, "-m", "quorate", "up", "--json", *options, folder=folder) as up:
        assert up.stdout is not None
        events = map(json.loads, up.stdout)
        primary = next(event["pid"] for event in events if event.get("is_primary"))
        next(event for event in events if event["event"] == "ready")
        account = importlib.import_module("with_quorate").Account
        with quorate.connect_sync(folder / "data" / "client") as cluster:
            yield Bank(
                lambda name, amount: cluster.open(account, name).deposit(amount),
                lambda name, amount: cluster.open(account, name).withdraw(amount),
                lambda: primary,
            )


@contextmanager
def pysyncobj_bank(folder: Path) -> Iterator[Bank]:
    """Three nodes, one of which may die. This process is one of them."""
    own, one, other = [f"{LOOPBACK}:{port}" for port in free_ports(3)]
    program = "import sys, time; from with_pysyncobj import Bank; _ = Bank(sys.argv[1], sys.argv[2:]); time.sleep(999)"
    python = (sys.executable, "-c", program)
    with (
        process(*python, one, own, other, folder=folder) as first,
        process(*python, other, own, one, folder=folder) as second,
    ):
        nodes = {one: first, other: second}
        bank = importlib.import_module("with_pysyncobj").Bank(own, [one, other])
        while not bank.isReady():
            time.sleep(0.05)
        try:
            yield Bank(
                lambda name, amount: bank.deposit(name, amount, sync=True, timeout=PATIENCE),
                lambda name, amount: bank.withdraw(name, amount, sync=True, timeout=PATIENCE),
                lambda: nodes.get(str(bank._getLeader()), first).pid,  # this process itself cannot be killed
            )
        finally:
            bank.destroy()


@contextmanager
def redis_bank(folder: Path) -> Iterator[Bank]:
    """One server."""
    [port] = free_ports(1)
    with process("redis-server", "--port", str(port), "--bind", LOOPBACK, "--save", "", folder=folder) as server:
        bank = importlib.import_module("with_redis").Bank(port)
        yield Bank(bank.deposit, bank.withdraw, lambda: server.pid)


def observe(system: str, source: str, bank: Bank) -> Row:
    """Use a bank, kill its leader, and withdraw too much."""
    deadline = time.monotonic() + PATIENCE
    while _outcome(lambda: bank.deposit("begin", 1)) != "answers" and time.monotonic() < deadline:
        time.sleep(0.1)
    alone = statistics.median_low(_count(lambda: bank.deposit("alice", 1), 1) for _ in range(ROUNDS))
    together = statistics.median_low(_count(lambda: bank.deposit("bob", 1), THREADS) for _ in range(ROUNDS))
    os.kill(bank.leader(), signal.SIGKILL)
    began = time.monotonic()
    while (outcome := _outcome(lambda: bank.deposit("alice", 1))) != "answers" and time.monotonic() < began + PATIENCE:
        time.sleep(0.05)
    killed = f"{outcome} after {time.monotonic() - began:.1f} s" if outcome == "answers" else outcome
    refusal = _outcome(lambda: bank.withdraw("alice", 10**9))
    refusal += f"; after that it {_outcome(lambda: bank.deposit('alice', 1))}"
    lines = [line for line in (HERE / source).read_text().splitlines() if line.strip()]
    return Row(system, len(lines), alone, together, killed, refusal)


def _count(call: Callable[[], int], threads: int) -> int:
    """How many calls a second so many threads have answered."""
    end = time.monotonic() + SECONDS

    def work(_: int) -> int:
        count = 0
        while time.monotonic() < end:
            call()
            count += 1
        return count

    with ThreadPoolExecutor(threads) as pool:
        return round(sum(pool.map(work, range(threads))) / SECONDS)


def _outcome(call: Callable[[], object]) -> str:
    """`answers`, or what it raises."""
    try:
        answer = call()
    except Exception as error:  # noqa: BLE001 - that is what is looked at
        return f"raises {type(error).__name__}"
    return "answers" if answer is not None else "answers None"


def main() -> None:
    """Print the comparison as a table."""
    parser = argparse.ArgumentParser(
        "python -m benchmarks.banks", description=__doc__, epilog="example: %(prog)s --json"
    )
    parser.add_argument("--json", action="store_true", help="print the rows as JSON")
    options = parser.parse_args()
    sys.path.insert(0, str(HERE))
    logging.disable()  # PySyncObj tells of the failed withdrawal without end
    rows = []
    for system, source, start in (
        ("Quorate", "with_quorate.py", quorate_bank),
        ("PySyncObj", "with_pysyncobj.py", pysyncobj_bank),
        ("Redis", "with_redis.py", redis_bank),
    ):
        print(f"running {source} ...", file=sys.stderr, flush=True)
        with tempfile.TemporaryDirectory() as folder, start(Path(folder)) as bank:
            rows.append(observe(system, source, bank))
    if options.json:
        print(json.dumps([row._asdict() for row in rows], indent=2))
        return
    print("| | lines | deposits a second | of 64 threads | after `kill -9` of the leader it | who withdraws too much |")
    print("|---|---:|---:|---:|---|---|")
    for row in rows:
        cells = (row.system, row.lines, f"{row.alone:,}", f"{row.together:,}", row.killed, row.refusal)
        print("|", " | ".join(map(str, cells)), "|")


if __name__ == "__main__":
    main()
