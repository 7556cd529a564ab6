"""A `SortedMap` of two sizes, and a `Map`: the CPU time of one replica's service, without the protocol."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Any, Final

import quorate
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.rounds import Options, Rows, alternate
from quorate.core.ports import Context
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.json_calls import encode_call
from quorate.objects.engine.service import ObjectsService
from quorate.objects.wire.calls import Returned, decode_answer

SMALL: Final = 1000
_CALLS: Final = 200
_CONTEXT: Final = Context(b"c" * 32, 1, b"", 1)


def _scattered(number: int) -> int:
    return number * 2_654_435_761 % (1 << 32)


@quorate.replicated
class Unsorted:
    entries: quorate.Map[int, int] = quorate.Map()

    def insert(self, first: int, size: int) -> None:
        for number in range(first, first + size):
            self.entries[_scattered(number)] = number

    def remove(self, first: int, size: int) -> None:
        for number in range(first, first + size):
            del self.entries[_scattered(number)]


@quorate.replicated
class Sorted(Unsorted):
    entries: quorate.SortedMap[int, int] = quorate.SortedMap()

    @quorate.reads
    def page(self, first: int, size: int) -> list[tuple[int, int]]:
        return self.entries.range(_scattered(first) * 4 // 5, limit=size)  # far enough from the end to be full


def filled(cls: type[Any], entries: int) -> Callable[[str], Sample]:
    """Fill an object, and return a function that measures one of its methods."""
    service, turns = ObjectsService({cls.__name__: class_info(cls)}), count(entries + SMALL, _CALLS)

    def seconds_of(method: str, first: int, size: int) -> float:
        operation = encode_call(cls.__name__, "measured", method, {"first": first, "size": size})
        began = time.process_time()
        answer = service.execute(operation, _CONTEXT)
        seconds = time.process_time() - began
        if not isinstance(decode_answer(answer), Returned):
            raise MeasurementFailed(f"{method} raised: {answer!r}")
        return seconds

    def turn(method: str) -> Sample:
        first, size = next(turns), 1 if method == "insert" else 100
        seconds = sum(seconds_of(method, first + number, size) for number in range(_CALLS))
        if method == "insert":
            seconds_of("remove", first, _CALLS)
        return {Metric.CPU: 1e6 * seconds / _CALLS}

    for first in range(0, entries, SMALL):
        seconds_of("insert", first, SMALL)
    return turn


def sorted_map(options: Options) -> Rows:
    """Inserts and ranges at scattered keys."""
    objects = {"large": filled(Sorted, options.keys), "small": filled(Sorted, SMALL)}
    ranges = alternate({name: partial(turn, "page") for name, turn in objects.items()}, options.rounds)
    objects["small Map"] = filled(Unsorted, SMALL)
    inserts = alternate({name: partial(turn, "insert") for name, turn in objects.items()}, options.rounds)
    title = f"SortedMap of {options.keys:,}"
    yield ranges.row(f"{title}: a range of 100", "large", Metric.CPU, ("large", "small"))
    yield inserts.row(f"{title}: an insert", "large", Metric.CPU, ("large", "small"))
    yield inserts.row(f"SortedMap of {SMALL:,}: an insert", "small", Metric.CPU, ("small", "small Map"))
    yield inserts.ratio(f"{title}: an insert, against a Map of {SMALL:,}", Metric.CPU, "large", "small Map")
