"""What a `quorate.Index` costs: against the same maps by hand, while it is built, and for a page."""

from __future__ import annotations

import runpy
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Any, Final

import quorate
from benchmarks.machine import Snapshot
from benchmarks.measurement import Metric, Sample
from benchmarks.parts.ranges import SMALL, filled
from benchmarks.processes import free_ports, is_listening, output_of, python_module, temporary_processes
from benchmarks.rounds import Options, Row, Rows, alternate


@dataclass
class Payment:
    payer: str
    day: int
    reference: str


def _payment(number: int) -> Payment:
    scattered = number * 2_654_435_761 % (1 << 32)
    return Payment(f"bank {scattered % 5}", scattered % 365, f"{scattered:08x}")


@quorate.replicated
class ByHand:
    payments: quorate.Map[int, Payment] = quorate.Map()
    by_payer: quorate.SortedMap[tuple[str, int, int], None] = quorate.SortedMap()
    by_day: quorate.SortedMap[tuple[int, int], None] = quorate.SortedMap()
    by_reference: quorate.SortedMap[str, int] = quorate.SortedMap()

    def insert(self, first: int, size: int) -> None:
        for number in range(first, first + size):
            self.payments[number] = one = _payment(number)
            if one.reference in self.by_reference:
                raise ValueError
            self.by_payer[one.payer, one.day, number] = self.by_day[one.day, number] = None
            self.by_reference[one.reference] = number

    def remove(self, first: int, size: int) -> None:
        for number in range(first, first + size):
            one = self.payments.pop(number)
            del self.by_payer[one.payer, one.day, number], self.by_day[one.day, number]
            del self.by_reference[one.reference]


@quorate.replicated
class Declared:
    payments: quorate.Map[int, Payment] = quorate.Map()
    by_payer = quorate.Index(payments, "payer", "day")
    by_day = quorate.Index(payments, "day")
    by_reference = quorate.Index(payments, "reference", unique=True)

    def insert(self, first: int, size: int) -> None:
        for number in range(first, first + size):
            self.payments[number] = _payment(number)

    def remove(self, first: int, size: int) -> None:
        for number in range(first, first + size):
            del self.payments[number]


_PAYMENTS: Final = """
from dataclasses import dataclass
import quorate

@dataclass
class Payment:
    day: int
    reference: str

@quorate.replicated
class Payments:
    payments: quorate.Map[int, Payment] = quorate.Map()

    def insert(self, first: int, size: int) -> None:
        for number in range(first, first + size):
            scattered = number * 2_654_435_761 % (1 << 32)
            self.payments[number] = Payment(scattered % 365, f"{scattered:08x}")
"""
_INDEX: Final = """
    by_day = quorate.Index(payments, "day")

    @quorate.reads
    def page(self, day: int) -> list[tuple[int, Payment]]:
        return self.by_day.page(start=day, limit=100)[0]
"""
_DAYS: Final = range(300)
"""Far enough from the end for a full page."""


def inserts(options: Options) -> Rows:
    """Inserts with three indexes: the CPU time of one replica's service, without the protocol."""
    objects = {"declared": filled(Declared, SMALL), "by hand": filled(ByHand, SMALL)}
    found = alternate({name: partial(turn, "insert") for name, turn in objects.items()}, options.rounds)
    yield found.row("three indexes: an insert, against maps by hand", "declared", Metric.CPU, ("declared", "by hand"))


def build(options: Options) -> Rows:
    """An upgrade adds an index to a large and a small map of one replica, while a client writes."""
    with temporary_processes() as processes:
        (module := processes.folder / "payments.py").write_text(_PAYMENTS)
        command = ["env", "-C", str(processes.folder), *python_module("quorate")]
        port = free_ports(1)
        output_of([*command, "init", "cluster", "--replicas", "1", "--service", "payments", "--port-base", str(port)])
        replica = processes.start("replica", [*command, "replica", "cluster/replica-0"])
        processes.wait_until(lambda: is_listening(port), 60, "starting the replica")
        with quorate.connect_sync(processes.folder / "cluster") as client:
            cls = runpy.run_path(str(module), run_name="payments")["Payments"]
            for name, size in {"small": SMALL, "large": options.keys}.items():
                for first in range(0, size, SMALL):
                    client.open(cls, name).insert(first, SMALL)
            module.write_text(_PAYMENTS + _INDEX)
            output_of([*command, "upgrade", "cluster", "payments"])
            cls = runpy.run_path(str(module), run_name="payments")["Payments"]
            large, small = (client.open(cls, name) for name in ("large", "small"))
            waits = list(_waits_until_built(large, options.keys))
            pages = {"large": partial(_pages, large, replica.pid), "small": partial(_pages, small, replica.pid)}
            found = alternate(pages, options.rounds)
    title = f"Index of {options.keys:,}"
    yield Row(f"{title}: its build", [sum(waits)], Metric.SECONDS)
    yield Row(f"{title}: the longest wait of a call during its build", [1e3 * max(waits)], Metric.MILLISECONDS)
    yield found.row(f"{title}: a page of 100", "large", Metric.CPU, ("large", "small"))


def _waits_until_built(payments: Any, first: int) -> Iterator[float]:
    for number in count(first):
        began = time.perf_counter()
        payments.insert(number, 1)
        yield (written := time.perf_counter()) - began
        with suppress(quorate.IndexNotReady):
            payments.page(0)
            return
        yield time.perf_counter() - written


def _pages(payments: Any, replica: int) -> Sample:
    before = Snapshot.take([replica])
    for day in _DAYS:
        payments.page(day)
    return {Metric.CPU: 1e6 * (Snapshot.take([replica]).cpu_seconds - before.cpu_seconds) / len(_DAYS)}
