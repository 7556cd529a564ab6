"""A check that the replicas repeat has no effects, refuses no valid code, and gives one verdict in every process."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import count

import pydantic
import pytest

import quorate
from objects.test_declared_checks import replica_of


@quorate.replicated
class Stock:
    made: int = 0
    limits: quorate.Map[str, list[int]] = quorate.Map()
    ids: quorate.Log[str] = quorate.Log()

    def remind(self) -> None:
        pass

    def summary(self) -> tuple[int, int, int]:
        return self.made, len(self.ids), quorate.call_later(1, self.remind)


@dataclass
class Order:
    count: int

    def __post_init__(self):
        stock = quorate.open_object(Stock, "a")
        if self.count > stock.limits["tea"][-1]:
            raise ValueError("too many")
        stock.made += 1
        stock.ids.append(str(quorate.uuid()))
        quorate.call_later(60, stock.remind)


@quorate.replicated
class Orders:
    orders: list[Order] = field(default_factory=list)

    def add(self) -> None:
        quorate.open_object(Stock, "a").limits["tea"] = [5]
        self.orders.append(Order(1))

    def change(self, count: int, limit: int = 0) -> None:
        if limit:
            quorate.open_object(Stock, "a").limits["tea"].append(limit)
        self.orders[0].count = count


def test_a_repeated_check_sees_the_objects_of_the_call_and_changes_none():
    orders = (replica := replica_of(Orders, Stock)).open(Orders, "a")
    orders.add()
    draws = replica.service.table.get(b"\0random")
    orders.change(2)
    orders.change(7, limit=7)
    for call in (lambda: orders.change(8), lambda: orders.change(4, limit=3)):
        with pytest.raises(ValueError, match="too many"):
            call()
    assert replica.open(Stock, "a").summary() == (1, 1, 2)
    assert replica.service.table.get(b"\0random") == draws == 1


@quorate.replicated
class Adder:
    total: int = 0

    def add(self, amounts: list[pydantic.PositiveInt]) -> int:
        return sum(amounts)

    def first(self, amounts: Iterable[pydantic.PositiveInt]) -> int:
        return next(amounts)

    def add_rows(self, rows: list[list[pydantic.PositiveInt]]) -> int:
        return sum(map(sum, rows))

    def pass_on(self, low: int) -> list[int]:
        forms = (low, 3), range(low, 4), (one for one in (low, 3))
        return [*map(self.add, forms), self.first(amounts=iter([low, 3]))]

    def pass_generator(self, low: int) -> int:
        return quorate.open_object(Adder, "b").add(one for one in (3, low))

    def pass_uncheckable(self, is_nested: bool) -> int:
        return self.add_rows([iter([1])]) if is_nested else self.first(count(1))


def test_only_the_constraints_judge_what_a_method_passes_on():
    adder = replica_of(Adder).open(Adder, "a")
    for _ in range(2):  # an object that exists takes the fast path
        assert (adder.pass_on(1), adder.pass_generator(1)) == ([4, 6, 4, 1], 4)
        for call in (adder.pass_on, adder.pass_generator):
            with pytest.raises(pydantic.ValidationError, match="greater than 0"):
                call(-1)
    for is_nested in (False, True):
        with pytest.raises(TypeError, match=r"cannot be checked.*list"):
            adder.pass_uncheckable(is_nested)
