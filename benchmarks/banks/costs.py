"""`python -m benchmarks.banks.costs`: the CPU time that a call costs a replica, with the default settings."""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from functools import partial
from itertools import count
from typing import Any, Final, NamedTuple

import uvloop

import quorate
from benchmarks.banks import variants
from benchmarks.load.operations import maker
from benchmarks.machine import processor_seconds
from benchmarks.measurement import MeasurementFailed
from benchmarks.plan import DEFAULT_OPERATIONS
from benchmarks.rounds import HEAD, alternate, ratio_row
from benchmarks.started import in_one_view
from benchmarks.systems.quorate import cluster_of
from benchmarks.systems.system import Running
from quorate.client.aio import AsyncClient

TASKS: Final = 64
_WARM_UP_SECONDS: Final = 0.2
Call = Callable[[], Awaitable[object]]


class Cost(NamedTuple):
    """One measurement."""

    microseconds: float
    """CPU time per call, of the mean replica."""
    rate: float


def _sets(client: AsyncClient) -> Call:
    make, numbers = maker(DEFAULT_OPERATIONS), count()
    return lambda: client.submit(make(next(numbers)))


def _deposits(cls: type[Any], client: AsyncClient) -> Call:
    return partial(quorate.aio(client.open(cls, "alice").deposit), 1)


async def _repeat(call: Call, seconds: float) -> int:
    async def task(end: float) -> int:
        calls = 0
        while time.monotonic() < end:
            await call()
            calls += 1
        return calls

    return sum(await asyncio.gather(*map(task, [time.monotonic() + seconds] * TASKS)))


async def _cost(running: Running, call_of: Callable[[AsyncClient], Call], seconds: float) -> Cost:
    assert running.cluster is not None
    pids = [pid for each in running.roles.values() for pid in each]
    async with quorate.connect(running.cluster / "client") as client:
        await _repeat(call := call_of(client), _WARM_UP_SECONDS)
        began, used = time.monotonic(), sum(map(processor_seconds, pids))
        calls = await _repeat(call, seconds)
        used = sum(map(processor_seconds, pids)) - used
        return Cost(1e6 * used / len(pids) / calls, calls / (time.monotonic() - began))


def measure(rounds: int, seconds: float, other: str | None) -> dict[str, list[Cost]]:
    """By name the costs in each round. *other* is the interpreter of another installation."""
    with ExitStack() as stack:

        def start(service: str, python: str = sys.executable) -> Running:
            running = stack.enter_context(cluster_of(service, python=python))
            stack.enter_context(in_one_view(running))
            return running

        classes = start(variants.__name__)
        loads = {
            "SET": (start("redis"), _sets),
            "bank": (classes, partial(_deposits, variants.Account)),
            "bool": (classes, partial(_deposits, variants.Flagged)),
            "literal": (classes, partial(_deposits, variants.Labelled)),
            "dict": (classes, partial(_deposits, variants.Book)),
        }
        if other is not None:
            loads["other"] = start(variants.__name__, os.path.abspath(other)), partial(_deposits, variants.Book)

        def one(name: str) -> Cost:
            return uvloop.run(_cost(*loads[name], seconds))

        return alternate({name: partial(one, name) for name in loads}, rounds)


def main() -> None:
    """Measure, and print a table."""
    parser = argparse.ArgumentParser("python -m benchmarks.banks.costs", description=__doc__)
    parser.add_argument("--rounds", type=int, default=9, help="number of rounds (default: 9)")
    parser.add_argument("--seconds", type=float, default=1.0, help="length of one measurement (default: 1)")
    parser.add_argument("--other", metavar="PYTHON", help="the interpreter of another installation, to compare with")
    options = parser.parse_args()
    try:
        found = measure(options.rounds, options.seconds, options.other)
    except MeasurementFailed as error:
        sys.exit(f"failed: {error}")
    times = {name: [cost.microseconds for cost in costs] for name, costs in found.items()}
    print(HEAD)
    print(ratio_row("a replica's CPU time for a call of the bank, against a SET", times["bank"], times["SET"], "µs"))
    print(ratio_row("the same with a `bool` field, against without", times["bool"], times["bank"], "µs"))
    print(ratio_row("the same with a `Literal` and a `dict`, against without", times["literal"], times["bank"], "µs"))
    if options.other:
        own, other = ([cost.rate for cost in found[name]] for name in ("dict", "other"))
        print(ratio_row("calls on a `dict` of 1,000, against the other installation", own, other, "a second"))


if __name__ == "__main__":
    main()
