"""The replicated classes that are measured."""

from dataclasses import dataclass
from decimal import Decimal
from enum import Enum
from typing import Literal

import quorate

ORDERS = 1000
PRICE = Decimal("19.99")


@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance

    @quorate.reads
    def total(self) -> int:
        return self.balance


@quorate.replicated
class Flagged:
    balance: int = 0
    is_frozen: bool = False

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance


@quorate.replicated
class Labelled(Account):
    state: Literal["open", "frozen"] = "open"
    notes: dict[str, object] = {}  # noqa: RUF012 - how fields are declared


@quorate.replicated
class Book:
    balances: dict[str, int] = {}  # noqa: RUF012 - how fields are declared

    def deposit(self, amount: int) -> int:
        self.balances = self.balances or {f"item{number}": number for number in range(1000)}
        self.balances["item0"] += amount
        return self.balances["item0"]

    @quorate.reads
    def total(self) -> int:
        return sum(self.balances.values())


@quorate.replicated
class Report:
    def in_order(self, steps: int) -> int:
        return sum(step % 7 for step in range(steps))

    @quorate.reads
    def as_read(self, steps: int) -> int:
        return sum(step % 7 for step in range(steps))


class Status(Enum):
    OPEN = "open"
    PAID = "paid"


@dataclass
class Order:
    total: Decimal = Decimal(0)
    status: Status = Status.OPEN


@quorate.replicated
class Shop:
    revenue: Decimal = Decimal(0)
    orders: quorate.Map[int, Order] = quorate.Map()

    def add(self, number: int, price: Decimal) -> Decimal:
        order = self.orders.setdefault(number, Order())
        if order.status is not Status.OPEN:
            raise ValueError("the order is closed")
        order.total += price
        self.revenue += price
        return order.total
