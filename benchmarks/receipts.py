"""What receipts cost: `python -m benchmarks.receipts`, from the root of the checkout.

A cluster of `quorate up` has the default configuration. One client sends one increment at a time, in alternating rounds
with and without a receipt. With `--other PYTHON` it measures something else: the throughput of 64 increments in flight
without receipts, against an installation that has none.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable
from functools import partial
from statistics import median
from typing import Final

import quorate
from benchmarks.between_changes import measure_round
from benchmarks.changes import running_cluster
from benchmarks.rounds import HEAD, alternate, ratio_row
from quorate.redis.tools import redis_operation

ROUND_SECONDS: Final = 1.0
_INCREMENT: Final = redis_operation([b"INCR", b"counter"])


def _latency(call: Callable[[bytes], object]) -> float:
    """The median of one round, in microseconds."""
    took, end = [], time.perf_counter() + ROUND_SECONDS
    while (began := time.perf_counter()) < end:
        call(_INCREMENT)
        took.append(time.perf_counter() - began)
    return 1e6 * median(took)


def latency_row(rounds: int) -> str:
    """A call with a receipt against one without."""
    with running_cluster() as directory, quorate.connect_sync(directory) as client:
        _, receipt = client.with_receipt(_INCREMENT)
        quorate.verify_receipt(receipt.to_bytes(), keys=directory)
        calls = {"with": partial(_latency, client.with_receipt), "without": partial(_latency, client.invoke)}
        found = alternate(calls, rounds)
    return ratio_row("the time of a call with a receipt, against one without", found["with"], found["without"], "µs")


def throughput_row(other_python: str, rounds: int) -> str:
    """Calls without receipts, against another installation."""
    own, other = zip(*(measure_round((sys.executable, ()), (other_python, ())) for _ in range(rounds)), strict=True)
    return ratio_row("throughput without receipts, against a Quorate that has none", own, other, "calls a second")


def main() -> None:
    """Print the ratio."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.receipts", description=__doc__)
    parser.add_argument("--other", metavar="PYTHON", help="the interpreter of the installation to compare with")
    parser.add_argument("--rounds", type=int, choices=range(1, 100), metavar="N", default=9)
    arguments = parser.parse_args()
    rounds = arguments.rounds
    print(HEAD, throughput_row(arguments.other, rounds) if arguments.other else latency_row(rounds), sep="\n")


if __name__ == "__main__":
    main()
