"""Replicated classes for the tests."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import ClassVar

import quorate


class Overdrawn(Exception):
    """There is not so much in the account."""


@dataclass
class Entry:
    """One line of a statement."""

    amount: int
    at: datetime
    tags: set[str] = field(default_factory=set)


@quorate.replicated
class Account:
    """An account with what tests need."""

    limit: ClassVar[int] = 0
    balance: int = 0
    entries: list[Entry] = []  # noqa: RUF012 - each object gets a list of its own
    tags: set[str] = set()  # noqa: RUF012

    def deposit(self, amount: int, note: str = "") -> int:
        """Put something in."""
        self.balance += amount
        if amount <= 0:
            raise ValueError("an amount is positive", amount)
        self.entries.append(Entry(amount, quorate.now(), {"in", note or "plain"}))
        return self.balance

    def withdraw(self, amount: int) -> int:
        if amount > self.balance - self.limit:
            raise Overdrawn(amount - self.balance)
        self.balance -= amount
        return self.balance

    @quorate.reads
    def total(self) -> int:
        return self.balance

    @quorate.reads
    def statement(self) -> list[Entry]:
        return self.entries

    async def twice(self, amount: int) -> list[int]:
        return [self.deposit(amount), await self.again(amount)]

    async def again(self, amount: int) -> int:
        return self.deposit(amount)

    def strange(self) -> None:
        """Raise what no other module knows."""

        class StrangeError(Exception):
            pass

        raise StrangeError("odd", {"not": "plain"})

    def label(self, names: set[str]) -> set[str]:
        self.tags |= names
        return self.tags

    def lottery(self) -> float:
        return quorate.random().random()

    def owner(self) -> str:
        return quorate.caller()

    @quorate.reads
    def is_old(self) -> bool:
        return quorate.now() - self.entries[0].at > timedelta(days=1)


@quorate.replicated
class Careless:
    """Everything that beginners do wrong."""

    count: int = 0
    items: list[int] = []  # noqa: RUF012

    def undeclared(self) -> None:
        self.cuont = 1

    def itself(self) -> Careless:
        return self

    def wrong_type(self) -> None:
        self.count = "many"  # type: ignore[assignment]

    @quorate.reads
    def lies(self) -> int:
        self.count += 1
        return self.count

    async def waits(self) -> None:
        import asyncio

        await asyncio.sleep(0)

    def takes(self, action: object) -> None:
        """Anything."""
