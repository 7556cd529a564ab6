"""A page of the application's records as JSON, by the CPU time of one replica's service."""

from __future__ import annotations

from functools import partial
from typing import Final

from benchmarks.measurement import MeasurementFailed, Metric
from benchmarks.parts.application import Replica, pay
from benchmarks.rounds import Options, Rows, alternate
from quorate.objects.engine.json_calls import encode_call
from quorate.objects.wire.calls import Returned, decode_answer

_REPEATS: Final = 10


def as_json(options: Options) -> Rows:
    """A read of 100 payments as the HTTP gateway asks for it, beside the same for a Python client."""

    def read(operation: bytes) -> None:
        if not all(isinstance(decode_answer(replica.execute(operation)), Returned) for _ in range(_REPEATS)):
            raise MeasurementFailed("the page was refused")

    pay(replica := Replica(), 0, 1)
    turns = {}
    for name, method in (("JSON", "page.json"), ("Python", "page")):
        operation = encode_call("ClearingHouse", "main", method, {"first": 1})
        read(operation)
        turns[name] = partial(replica.cost_of, partial(read, operation), _REPEATS)
    found = alternate(turns, options.rounds)
    yield found.row("a page of 100 nested models over HTTP", "JSON", Metric.CPU, ("JSON", "Python"))
