"""Throughput while no change of members is under way: `python -m benchmarks.between_changes PYTHON`.

It compares three clusters: one of the Quorate that is installed for PYTHON, a new one of this Quorate, and one that has
been through the changes of `benchmarks.changes`. They get that benchmark's load in short turns, because a machine's
pace drifts by much more than the few percent in question.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import subprocess
import sys
import time
from contextlib import ExitStack
from math import sqrt
from statistics import mean, stdev
from typing import Final

import quorate
from benchmarks.changes import CHANGES, Load, make_change, running_cluster
from benchmarks.measurement import MeasurementFailed

TURNS: Final = 30
TURN_SECONDS: Final = 0.4
_WORKER: Final = "import asyncio, sys, benchmarks.between_changes as b; asyncio.run(b.work(sys.argv[1:]))"


async def work(changes: list[str]) -> None:
    """Run a cluster and its client. For each line of input, load it for one turn and print the answers a second."""
    with running_cluster() as directory:
        async with quorate.connect(directory) as client:
            load = Load(client)
            for change in changes:
                await make_change(change, directory)
            while await asyncio.to_thread(sys.stdin.readline):
                before, began = len(load.results), time.monotonic()
                async with load.running():
                    await asyncio.sleep(TURN_SECONDS)
                print((len(load.results) - before) / (time.monotonic() - began), flush=True)
    load.check()


def _turn(worker: subprocess.Popen[str]) -> float:
    print(file=worker.stdin, flush=True)
    if not (line := next(iter(worker.stdout or ()), "")):
        raise MeasurementFailed("a cluster or its client has failed")
    return float(line)


def measure_round(*clusters: tuple[str, tuple[str, ...]]) -> list[float]:
    """The throughput of clusters, each named by its interpreter and its changes. Each round starts its own: one
    process can be faster than another."""
    with ExitStack() as stack:
        rates: dict[subprocess.Popen[str], list[float]] = {}
        for python, changes in clusters:
            command = [python, "-c", _WORKER, *changes]
            worker = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            rates[stack.enter_context(worker)] = []
            _turn(worker)  # waits for the start, and warms up
        for _ in range(TURNS):
            for worker in random.sample(list(rates), len(rates)):
                rates[worker].append(_turn(worker))
    if any(worker.returncode for worker in rates):
        raise MeasurementFailed("a cluster or its client has failed")
    return list(map(mean, rates.values()))


def main() -> None:
    """Print each round, and the ratios with two standard errors."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.between_changes", description=__doc__)
    parser.add_argument("python", metavar="PYTHON", help="the interpreter of the installation to compare with")
    parser.add_argument("--rounds", type=int, choices=range(2, 100), metavar="N", default=10, help="a minute each")
    arguments = parser.parse_args()
    rounds = []
    for _ in range(arguments.rounds):
        rounds.append(measure_round((arguments.python, ()), (sys.executable, ()), (sys.executable, CHANGES)))
        print("other {:,.0f} a second; new {:,.0f}; changed {:,.0f}".format(*rounds[-1]), flush=True)
    for column, name in enumerate(("new", "changed"), 1):
        ratios = [rates[column] / rates[0] for rates in rounds]
        print(f"{name}: {mean(ratios):.3f} ± {2 * stdev(ratios) / sqrt(len(ratios)):.3f} times the other")


if __name__ == "__main__":
    main()
