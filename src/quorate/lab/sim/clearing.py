"""The replicated class of the profile `indexes`."""

from dataclasses import dataclass

import quorate

_ACCOUNTS = 7


@dataclass
class Payment:
    """A payment is queued until it has a cycle."""

    account: int
    reference: int
    cycle: int | None = None


@quorate.replicated
class Clearing:
    """A call changes enough entries to split the nodes of an index, or to empty them."""

    made: int = 0
    cycles: int = 0
    cursor: quorate.Cursor | None = None
    payments: quorate.Map[int, Payment] = quorate.Map()
    by_account = quorate.Index(payments, "account", "cycle")
    by_reference = quorate.Index(payments, "reference", unique=True)
    settled: quorate.Log[int] = quorate.Log()

    def submit(self, reference: int) -> int:
        """Add payments. Some calls repeat a reference, and are rolled back."""
        if not self.made:
            quorate.call_every(0.5, self._settle)
        for step in range(20):
            self.made += 1
            self.payments[self.made] = Payment(self.made % _ACCOUNTS, reference % 50 * 20 + step)
        return self.made

    def archive(self) -> list[int]:
        """Remove the payments that were settled since the last call."""
        numbers, self.cursor = self.settled.since(self.cursor, 30)
        del self.settled[: len(numbers)]
        return [self.payments.pop(number).reference for number in numbers]

    def _settle(self) -> None:
        self.cycles += 1
        for number, payment in self.by_reference.find(limit=100, reverse=True):
            if payment.cycle is None:
                payment.cycle = self.cycles
                self.settled.append(number)
        if self.made % 3 == 0:
            raise ValueError("this cycle fails")

    @quorate.reads
    def statement(self, account: int) -> list[int]:
        """The settled payments of an account."""
        return [number for number, _ in self.by_account.page(account % _ACCOUNTS, limit=10)[0]]
