"""A class with cheap methods, and one with costly ones."""

import quorate


@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self) -> None:
        self.balance += 1

    @quorate.reads
    def total(self) -> int:
        return self.balance


@quorate.replicated
class Book:
    prices: dict[str, int] = {}  # noqa: RUF012 - each object gets a copy

    def fill(self) -> None:
        self.prices = {f"item{number}": number for number in range(1000)}

    @quorate.reads
    def total(self) -> int:
        return sum(self.prices.values())
