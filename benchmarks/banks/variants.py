"""The bank, and the same with other fields, for `benchmarks.banks.costs`."""

from typing import Literal

import quorate


@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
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
