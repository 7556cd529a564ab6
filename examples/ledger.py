"""A settlement ledger for organisations that do not trust each other. Each has one account, under its own name."""

from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal

import quorate

CREDIT = Decimal(10_000)


@dataclass(frozen=True)
class Payment:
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


@quorate.replicated
class Book:
    payments: quorate.SortedMap[tuple[datetime, int], Payment] = quorate.SortedMap()

    def pay(self, payee: str, amount: Decimal) -> tuple[datetime, int]:
        """Pay from the caller's account, and return the payment's time and number."""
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
        key = quorate.now(), len(self.payments) + 1
        self.payments[key] = Payment(payer, payee, amount)
        return key

    @quorate.reads
    def statement(self, since: datetime, first: int = 1, limit: int = 50) -> list[tuple[tuple[datetime, int], Payment]]:
        return self.payments.range((since, first), limit=limit)

    @quorate.reads
    def balance(self) -> Decimal:
        return quorate.open_object(Account, quorate.caller_owner()).balance
