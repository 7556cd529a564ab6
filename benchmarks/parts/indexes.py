"""`quorate.Index` against the same maps by hand: the CPU time of one replica's service, without the protocol."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

import quorate
from benchmarks.measurement import Metric
from benchmarks.parts.ranges import SMALL, filled
from benchmarks.rounds import Options, Rows, alternate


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

    @quorate.reads
    def page(self, first: int, size: int) -> list[tuple[int, Payment]]:
        return self.by_day.page(start=first % 300, limit=size)[0]  # far enough from the end to be full


def indexes(options: Options) -> Rows:
    """Pages from a large and a small map, and inserts with three indexes."""
    objects = {"large": filled(Declared, options.keys), "small": filled(Declared, SMALL)}
    pages = alternate({name: partial(turn, "page") for name, turn in objects.items()}, options.rounds)
    objects = {"declared": objects["small"], "by hand": filled(ByHand, SMALL)}
    inserts = alternate({name: partial(turn, "insert") for name, turn in objects.items()}, options.rounds)
    yield pages.row(f"Index of {options.keys:,}: a page of 100", "large", Metric.CPU, ("large", "small"))
    yield inserts.row("three indexes: an insert, against maps by hand", "declared", Metric.CPU, ("declared", "by hand"))
