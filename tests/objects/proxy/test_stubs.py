"""A stub sends the same bytes as the general path, and gives the same results and errors."""

from dataclasses import dataclass
from decimal import Decimal
from http import HTTPStatus
from math import nan
from typing import Any, Generic, Literal, TypeVar

import msgspec
import pytest

import quorate
from quorate.objects.proxy.opened import open_object, perform
from quorate.objects.values import codec
from quorate.objects.wire.calls import ReturnedWithTypes, encode_plain

T = TypeVar("T")


@dataclass
class Line:
    price: Decimal


VALUES = [None, True, 1, 2, 2**64 - 1, 2**64, 1.0, -nan, "a", "\ud800", b"\xcb\xff\xf8", [1], Decimal(1), HTTPStatus.OK]
VALUES += [[Line(Decimal(1))], [Line(Decimal(1))] * 2, [Line(1.5)], [Line("a")]]


@quorate.replicated
class Sample:
    def empty(self) -> None: ...

    def anything(self, value: Any) -> Any: ...

    def choice(self, value: Literal[1, "a"]) -> float: ...

    def price(self, value: Decimal) -> Decimal: ...

    def typed(self, value: list[Line] | None, other: HTTPStatus = HTTPStatus.OK) -> list[Line]: ...

    @quorate.reads
    def pair(self, value: int | None, other: float = 0) -> int: ...


@quorate.replicated
class Box(Generic[T]):
    def swap(self, value: T | None = None) -> T: ...


class Recorder:
    def __init__(self, result):
        self.answer, self.sent = encode_plain(ReturnedWithTypes([msgspec.Raw(codec.write(result))])), []

    def ask(self, operation, only_reads):
        self.sent.append((operation, only_reads))
        return self.answer


@pytest.mark.parametrize(
    ("cls", "name"),
    [*((Sample, name) for name in ("empty", "anything", "choice", "price", "typed", "pair")), (Box[Decimal], "swap")],
)
def test_a_stub_agrees_with_the_general_path(cls, name):
    def outcome(value, count, named, uses_stub):
        cluster, given = Recorder(value), [value] * count
        method = getattr(open_object(cls, "a", cluster), name)
        try:
            if uses_stub:
                return repr(method(*given, **named)), cluster.sent
            return repr(perform((quorate.call(method, *given, **named),), cluster.ask)[0]), cluster.sent
        except (TypeError, ValueError) as error:
            return str(error), cluster.sent

    for value in VALUES:
        for shape in [(0, {}), (1, {}), (2, {}), (0, {"value": value}), (1, {"value": value})]:
            assert outcome(value, *shape, True) == outcome(value, *shape, False)
