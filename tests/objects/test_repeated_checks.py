"""A check that the replicas repeat has no effects, refuses no valid code, and gives one verdict in every process."""

from dataclasses import dataclass, field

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
