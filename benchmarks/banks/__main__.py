"""`python -m benchmarks.banks`: run one small bank on Quorate, on PySyncObj and on Redis, and compare. A shop with
`Decimal`, an enum, a dataclass and a `Map` runs on the first two.

Each is a file beside this one. Four replicas, three nodes and one server run on this machine, without TLS. Quorate and
PySyncObj keep their state in memory here, as PySyncObj does by default. The systems alternate. PySyncObj polls while
it is idle, so it is started anew for each round.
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
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from decimal import Decimal
from functools import partial
from itertools import cycle
from pathlib import Path
from typing import Any, Final, NamedTuple

import quorate
from benchmarks.banks import shop_with_quorate, with_quorate
from benchmarks.measurement import MeasurementFailed
from benchmarks.processes import ROOT
from benchmarks.rounds import HEAD, alternate, ratio_row
from benchmarks.started import in_one_view
from benchmarks.systems.quorate import cluster_of
from quorate.local.addresses import LOOPBACK, free_ports

HERE: Final = Path(__file__).parent
PATIENCE: Final = 10.0
THREADS: Final = 64
_WARM_UP_SECONDS: Final = 0.2
_ORDERS: Final = cycle(range(1000))
_PRICE: Final = Decimal("19.99")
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
def process(*arguments: str) -> Iterator[subprocess.Popen[bytes]]:
    """A process that ends with this."""
    with subprocess.Popen(arguments, cwd=ROOT, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as running:
        try:
            yield running
        finally:
            running.terminate()


@contextmanager
def quorate_cluster(module: str, *, keeps_view: bool) -> Iterator[tuple[quorate.Client, int]]:
    """Four replicas, one of which may lie: their client, and the primary's process."""
    with cluster_of(module, "--durability", "memory") as running, ExitStack() as stack:
        assert running.cluster is not None
        if keeps_view:
            stack.enter_context(in_one_view(running))
        yield stack.enter_context(quorate.connect_sync(running.cluster / "client")), running.roles["primary"][0]


@contextmanager
def quorate_bank(*, keeps_view: bool = False) -> Iterator[Bank]:
    """The bank on Quorate."""
    with quorate_cluster(with_quorate.__name__, keeps_view=keeps_view) as (cluster, primary):
        yield Bank(
            lambda name, amount: cluster.open(with_quorate.Account, name).deposit(amount),
            lambda name, amount: cluster.open(with_quorate.Account, name).withdraw(amount),
            lambda: primary,
        )


@contextmanager
def pysyncobj_nodes(module: str, name: str) -> Iterator[tuple[Any, Callable[[], int]]]:
    """Three nodes, one of which may die: the one in this process, and what finds the leader's process."""
    own, one, other = [f"{LOOPBACK}:{port}" for port in free_ports(3)]
    module = f"{__package__}.{module}"
    program = f"import sys, time; from {module} import {name}; _ = {name}(sys.argv[1], sys.argv[2:]); time.sleep(999)"
    python = (sys.executable, "-c", program)
    with process(*python, one, own, other) as first, process(*python, other, own, one) as second:
        nodes = {one: first, other: second}
        node = getattr(importlib.import_module(module), name)(own, [one, other])
        try:
            while not (node.isReady() and all(map(node.isNodeConnected, node.otherNodes))):
                time.sleep(0.05)
            yield node, lambda: nodes.get(str(node._getLeader()), first).pid  # this process itself cannot be killed
        finally:
            node.destroy()


@contextmanager
def pysyncobj_bank() -> Iterator[Bank]:
    """The bank on PySyncObj."""
    with pysyncobj_nodes("with_pysyncobj", "Bank") as (bank, leader):
        yield Bank(*(partial(method, sync=True, timeout=PATIENCE) for method in (bank.deposit, bank.withdraw)), leader)


@contextmanager
def redis_bank() -> Iterator[Bank]:
    """One server."""
    [port] = free_ports(1)
    with process("redis-server", "--port", str(port), "--bind", LOOPBACK, "--save", "") as server:
        bank = importlib.import_module(f"{__package__}.with_redis").Bank(port)
        yield Bank(bank.deposit, bank.withdraw, lambda: server.pid)


def bank_rates(rounds: int, seconds: float) -> dict[str, list[tuple[float, float]]]:
    """By system the deposits a second in each round: of one thread, and of many."""

    def rates(bank: Bank) -> tuple[float, float]:
        return _rate(lambda: bank.deposit("alice", 1), 1, seconds), _rate(
            lambda: bank.deposit("bob", 1), THREADS, seconds
        )

    def of_pysyncobj() -> tuple[float, float]:
        with pysyncobj_bank() as bank:
            return rates(bank)

    with quorate_bank(keeps_view=True) as ours, redis_bank() as redis:
        measures = {"Quorate": lambda: rates(ours), "PySyncObj": of_pysyncobj, "Redis": lambda: rates(redis)}
        return alternate(measures, rounds)


def shop_rates(rounds: int, seconds: float) -> dict[str, list[float]]:
    """By system the calls a second of many threads in each round."""

    def rate(add: Callable[[int, Decimal], object]) -> float:
        return _rate(lambda: add(next(_ORDERS), _PRICE), THREADS, seconds)

    def of_pysyncobj() -> float:
        with pysyncobj_nodes("shop_with_pysyncobj", "Shop") as (shop, _):
            return rate(partial(shop.add, sync=True, timeout=PATIENCE))

    with quorate_cluster(shop_with_quorate.__name__, keeps_view=True) as (cluster, _):
        shop = cluster.open(shop_with_quorate.Shop, "shop")
        return alternate({"Quorate": lambda: rate(shop.add), "PySyncObj": of_pysyncobj}, rounds)


def observe(system: str, source: str, bank: Bank, rates: list[tuple[float, float]]) -> Row:
    """Kill the leader of a bank, and withdraw too much."""
    _wait_for(lambda: bank.deposit("begin", 1))
    os.kill(bank.leader(), signal.SIGKILL)
    began, outcome = time.monotonic(), _wait_for(lambda: bank.deposit("alice", 1))
    killed = f"{outcome} after {time.monotonic() - began:.1f} s" if outcome == "answers" else outcome
    refusal = _outcome(lambda: bank.withdraw("alice", 10**9))
    refusal += f"; after that it {_outcome(lambda: bank.deposit('alice', 1))}"
    lines = [line for line in (HERE / source).read_text().splitlines() if line.strip()]
    alone, together = (round(statistics.median(each)) for each in zip(*rates, strict=True))
    return Row(system, len(lines), alone, together, killed, refusal)


def _wait_for(call: Callable[[], object]) -> str:
    """Repeat a call until it answers or patience runs out. Returns its last outcome."""
    deadline = time.monotonic() + PATIENCE
    while (outcome := _outcome(call)) != "answers" and time.monotonic() < deadline:
        time.sleep(0.05)
    return outcome


def _rate(call: Callable[[], object], threads: int, seconds: float) -> float:
    """How many calls a second so many threads have answered."""
    _wait_for(call)
    start = time.monotonic() + _WARM_UP_SECONDS

    def work(_: int) -> int:
        count, now = 0, 0.0
        while now < start + seconds:
            call()
            count += start <= (now := time.monotonic()) < start + seconds
        return count

    with ThreadPoolExecutor(threads) as pool:
        return sum(pool.map(work, range(threads))) / seconds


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
    parser.add_argument("--rounds", type=int, default=7, help="number of rounds (default: 7)")
    parser.add_argument("--seconds", type=float, default=1.0, help="length of one measurement (default: 1)")
    options = parser.parse_args()
    logging.disable()  # PySyncObj tells of the failed withdrawal without end
    try:
        rates = bank_rates(options.rounds, options.seconds)
        shop = None if options.json else shop_rates(options.rounds, options.seconds)
    except MeasurementFailed as error:
        sys.exit(f"failed: {error}")
    rows = []
    for system, start in (("Quorate", quorate_bank), ("PySyncObj", pysyncobj_bank), ("Redis", redis_bank)):
        with start() as bank:
            rows.append(observe(system, f"with_{system.lower()}.py", bank, rates[system]))
    if shop is None:
        print(json.dumps([row._asdict() for row in rows], indent=2))
        return
    print("| | lines | deposits a second | of 64 threads | after `kill -9` of the leader it | who withdraws too much |")
    print("|---|---:|---:|---:|---|---|")
    for row in rows:
        cells = (row.system, row.lines, f"{row.alone:,}", f"{row.together:,}", row.killed, row.refusal)
        print("|", " | ".join(map(str, cells)), "|")
    print(f"\n{HEAD}")
    ours, theirs = (zip(*rates[system], strict=True) for system in ("Quorate", "PySyncObj"))
    for threads, own, other in zip(("one thread", f"{THREADS} threads"), ours, theirs, strict=True):
        print(ratio_row(f"the bank, {threads}, against PySyncObj", own, other, "a second"))
    print(ratio_row(f"the shop, {THREADS} threads, against PySyncObj", shop["Quorate"], shop["PySyncObj"], "a second"))


if __name__ == "__main__":
    main()
