"""The CPU time of one replica for changing a record with limits, beside one without: `python -m benchmarks.records`."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from statistics import median
from typing import Any, Final

from pydantic import BaseModel, NonNegativeInt, PositiveInt

import quorate
from quorate.core.ports import Context
from quorate.messages.access import STATE_FORMAT
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.json_calls import encode_call
from quorate.objects.engine.service import ObjectsService
from quorate.objects.wire.calls import Returned, decode_answer

_RECORDS: Final = 60
_ROUNDS: Final = 15


class Model(BaseModel):
    """A model without limits."""

    item: str = "tea"
    count: int = 1
    paid: int = 0


class CheckedModel(BaseModel):
    """The same with two limits."""

    item: str = "tea"
    count: PositiveInt = 1
    paid: NonNegativeInt = 0


@dataclass
class Plain:
    """A dataclass without limits."""

    item: str = "tea"
    count: int = 1
    paid: int = 0


@dataclass
class CheckedPlain:
    """The same with two limits."""

    item: str = "tea"
    count: PositiveInt = 1
    paid: NonNegativeInt = 0


def _service_of(record: Any, is_map: bool) -> ObjectsService:
    hint = quorate.Map[int, record] if is_map else list[record]

    def fill(self: Any) -> None:
        records = [record() for _ in range(_RECORDS)]
        self.orders = dict(enumerate(records)) if is_map else records

    def pay(self: Any) -> None:
        self.orders[7].paid += 1

    default = quorate.Map[int, Any]() if is_map else field(default_factory=list)
    members = {"__annotations__": {"orders": hint}, "__module__": __name__, "orders": default}
    service = ObjectsService(
        {"Shop": class_info(quorate.replicated(type("Shop", (), members | {"fill": fill, "pay": pay})))}
    )
    _microseconds(service, "fill", 1)
    return service


def _microseconds(service: ObjectsService, method: str, calls: int) -> float:
    operation, context = encode_call("Shop", "a", method, {}), Context(b"c", 1, b"s", 1, state_format=STATE_FORMAT)
    start = time.process_time()
    for _ in range(calls):
        answer = service.execute(operation, context)
    seconds = time.process_time() - start
    assert isinstance(decode_answer(answer), Returned), answer
    return seconds / calls * 1e6


def main() -> None:
    """Print the medians of alternating rounds."""
    for kind, records in (("model", (Model, CheckedModel)), ("dataclass", (Plain, CheckedPlain))):
        for place, calls in (("a Map", 200), (f"a list of {_RECORDS}", 20)):
            services = [_service_of(record, place == "a Map") for record in records]
            rounds = [[_microseconds(service, "pay", calls) for service in services] for _ in range(_ROUNDS)]
            plain, checked = map(median, zip(*rounds, strict=True))
            print(
                f"a {kind} in {place}: {checked:.0f} µs with limits, {plain:.0f} without, ratio {checked / plain:.2f}"
            )


if __name__ == "__main__":
    main()
