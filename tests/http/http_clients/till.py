"""The class that the generated clients call."""

from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, IntEnum
from typing import Literal
from uuid import UUID

from pydantic import AwareDatetime, BaseModel, Field

import quorate


class State(Enum):
    """Where an order is."""

    OPEN = "open"
    PAID = "paid"


class Priority(IntEnum):
    LOW = 1
    HIGH = 2


@dataclass
class Line:
    item: str
    price: Decimal
    count: int = 1


class Order(BaseModel):
    """What a customer has asked for."""

    number: int = Field(ge=1, le=10**12, description="As on the invoice")
    placed: AwareDatetime
    lines: list[Line] = Field(max_length=10)
    state: State = State.OPEN
    note: str | None = None
    margin: Decimal = Field(Decimal(0), exclude=True)


@dataclass
class Cash:
    amount: Decimal


@dataclass
class Voucher:
    amount: Decimal
    kind: Literal["gift", "refund"] = "gift"


@dataclass
class Search:
    text: str
    after: str | None
    limit: int
    since: datetime | None
    least: Decimal | None
    states: list[State]
    tags: list[str]
    priority: Priority
    is_exact: bool


@dataclass
class Oddments:
    """The rarer types."""

    id: UUID
    day: date
    opens: time
    span: timedelta
    weight: float
    data: bytes
    key: tuple[date, int]
    sums: dict[str, Decimal] = field(default_factory=dict)
    names: dict[int, str] = field(default_factory=dict)
    parts: list["Oddments"] = field(default_factory=list)


@quorate.replicated
class Till:
    payments: int = 0
    paid: Decimal = Decimal(0)
    orders: quorate.Map[int, Order] = quorate.Map()

    def pay(self, amount: Decimal, times: int = 1) -> int:
        """Returns the number of the payment."""
        self.payments += 1
        self.paid += amount * times
        return self.payments

    def place(self, order: Order, priority: Priority = Priority.LOW) -> None:
        if order.number in self.orders:
            raise KeyError(order.number)
        self.orders[order.number] = order

    def tender(self, means: Cash | Voucher) -> list[Cash | Voucher]:
        return [means, Cash(Decimal(1))]

    def keep(self, oddments: Oddments) -> Oddments:
        return oddments

    @quorate.reads
    def total(self) -> Decimal:
        return self.paid

    @quorate.reads
    def order(self, number: int) -> Order | None:
        return self.orders.get(number)

    @quorate.reads
    def search(
        self,
        text: str,
        after: str | None = None,
        limit: int = 10,
        since: datetime | None = None,
        least: Decimal | None = None,
        states: list[State] | None = None,
        tags: tuple[str, ...] = (),
        priority: Priority = Priority.LOW,
        is_exact: bool = False,
    ) -> Search:
        return Search(text, after, limit, since, least, states or [], list(tags), priority, is_exact)
