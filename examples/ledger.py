"""A settlement ledger for organisations that do not trust each other. Each has one account, under its own name."""

from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal

import quorate

CREDIT = Decimal(10_000)
Key = tuple[date, int]  # a payment's day and number


@dataclass(frozen=True)
class Payment:
    at: datetime
    payer: str
    payee: str
    amount: Decimal


@quorate.replicated
class Account:
    is_open: bool = False
    balance: Decimal = Decimal(0)

    def open(self) -> None:
        if not self._is_mine():
            raise PermissionError("an organisation opens only the account with its own name")
        self.is_open = True

    @quorate.allows("read")
    def _is_mine(self) -> bool:
        return quorate.name_of(self) == quorate.caller_owner()

    @quorate.allows("delete")
    def _is_mine_and_settled(self) -> bool:
        return self._is_mine() and self.balance == 0


@quorate.keeps(quorate.Counter, "ledger/")
@quorate.replicated
class Book:
    payments: quorate.Map[int, Payment] = quorate.Map()
    by_day: quorate.SortedMap[Key, int] = quorate.SortedMap()

    def pay(self, payee: str, amount: Decimal) -> int:
        """Pay from the caller's account, and return the payment's number."""
        payer = quorate.caller_owner()
        source, target = quorate.open_object(Account, payer), quorate.open_object(Account, payee)
        if quorate.name_of(self) != "main":
            raise ValueError("the only book is `main`")
        if not (source.is_open and target.is_open):
            raise ValueError("both accounts must be open")
        if not 0 < amount <= source.balance + CREDIT or amount != round(amount, 2):
            raise ValueError("the amount must be positive, in whole cents, and within your credit")
        amount = round(amount, 2)  # a caller could append a million zeros
        source.balance -= amount
        target.balance += amount
        number = quorate.open_object(quorate.Counter, "ledger/payments").add(1)
        self.payments[number] = Payment(quorate.now(), payer, payee, amount)
        self.by_day[quorate.now().date(), number] = number
        return number

    @quorate.reads
    def payment(self, number: int) -> Payment:
        return self.payments[number]

    @quorate.reads
    def statement(self, since: date, after: Key | None = None, limit: int = 100) -> list[tuple[Key, Payment]]:
        return [(key, self.payments[number]) for key, number in self.by_day.range((since,), after=after, limit=limit)]

    @quorate.reads
    def balance(self) -> Decimal:
        return quorate.open_object(Account, quorate.caller_owner()).balance
