"""An application: a clearing house that queues payments, and settles them in cycles. It also runs on release 0.6."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal
from enum import StrEnum
from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field

import quorate

CYCLE = timedelta(seconds=20)
Amount = Annotated[Decimal, Field(gt=0, max_digits=14, decimal_places=2)]


class Status(StrEnum):
    QUEUED = "queued"
    SETTLED = "settled"
    EXPIRED = "expired"


class Party(BaseModel):
    bank: str = Field(min_length=1, max_length=11)
    account: int = Field(gt=0)


class Order(BaseModel):
    reference: str = Field(pattern=r"^[A-Za-z0-9-]{1,35}$")
    payer: Party
    payee: Party
    amount: Amount


class Payment(Order):
    submitted: datetime
    status: Status = Status.QUEUED
    timer: int = 0


class Change(BaseModel):
    model_config = ConfigDict(frozen=True)

    payment: int
    status: Status
    at: datetime


@quorate.replicated
class ClearingHouse:
    balances: dict[str, Decimal] = {}  # noqa: RUF012 - how fields are declared
    has_cycle: bool = False
    payments: quorate.Map[int, Payment] = quorate.Map()
    changes: quorate.Log[Change] = quorate.Log()
    by_reference: quorate.Map[tuple[str, str], int] = quorate.Map()
    by_status: quorate.SortedMap[tuple[Status, int], None] = quorate.SortedMap()
    by_time: quorate.SortedMap[tuple[datetime, int], None] = quorate.SortedMap()

    def submit(self, order: Order) -> int:
        if (order.payer.bank, order.reference) in self.by_reference:
            raise ValueError("the reference is used")
        now, number = quorate.now(), len(self.payments) + 1
        timer = quorate.call_later(timedelta(hours=8), self._finish, number, Status.EXPIRED)
        self.payments[number] = Payment(**order.model_dump(), submitted=now, timer=timer)
        self.by_reference[order.payer.bank, order.reference] = number
        self.by_status[Status.QUEUED, number] = self.by_time[now, number] = None
        self.changes.append(Change(payment=number, status=Status.QUEUED, at=now))
        if not self.has_cycle:
            self.has_cycle = True
            quorate.call_later(CYCLE, self._settle)
        return number

    def _settle(self) -> None:
        self.has_cycle = False
        for (_, number), _ in self.by_status.range((Status.QUEUED, 0), (Status.QUEUED, 1 << 62)):
            payment = self.payments[number]
            for party, amount in ((payment.payer, -payment.amount), (payment.payee, payment.amount)):
                self.balances[party.bank] = self.balances.get(party.bank, Decimal(0)) + amount
            quorate.cancel_call(payment.timer)
            self._finish(number, Status.SETTLED)

    def _finish(self, number: int, status: Status) -> None:
        payment = self.payments[number]
        del self.by_status[payment.status, number]
        payment.status, self.by_status[status, number] = status, None
        self.changes.append(Change(payment=number, status=status, at=quorate.now()))

    @quorate.reads
    def settled(self) -> Decimal:
        return sum((one.amount for one in self.payments.values() if one.status is Status.SETTLED), Decimal(0))

    @quorate.reads
    def page(self, first: int) -> list[Payment]:
        return [self.payments[number] for number in range(first, first + 100)]

    @quorate.reads
    def all_payments(self) -> list[Payment]:
        return list(self.payments.values())


@dataclass
class Line:
    item: str
    count: int
    cents: int


@dataclass
class Invoice:
    customer: str
    lines: list[Line]
    paid: int = 0


def invoice(number: int) -> Invoice:
    return Invoice(f"customer {number}", [Line(f"item {number + line}", line + 1, 1999) for line in range(3)], number)


@quorate.replicated
class Invoices:
    invoices: quorate.Map[int, Invoice] = quorate.Map()

    def fill(self, count: int) -> None:
        self.invoices.update((number, invoice(number)) for number in range(count))

    @quorate.reads
    def paid(self) -> int:
        return sum(one.paid for one in self.invoices.values())
