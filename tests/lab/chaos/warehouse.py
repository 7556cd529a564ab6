"""Classes for `quorate chaos --service warehouse`. They log their containers, and gain fields with each upgrade."""

import logging
from dataclasses import dataclass

import quorate

log = logging.getLogger("warehouse")


@dataclass
class Lot:
    count: int = 0
    # chaos: add fields


@quorate.replicated
class Shelf:
    lots: quorate.Map[int, Lot] = quorate.Map()
    by_count: quorate.SortedMap[tuple[int, int], int] = quorate.SortedMap()
    movements: quorate.Log[int] = quorate.Log()
    # chaos: add fields

    def put(self, article: int, count: int) -> tuple[int, int]:
        lot = self.lots.setdefault(article % 5, Lot())
        lot.count += count % 100
        self.movements.append(count % 100)
        self.by_count.update({(count * step % 97, article % 5): lot.count for step in range(30)})
        log.debug("lots: %s", self.lots)
        return lot.count, len(self.movements)

    def clear(self, article: int) -> tuple[int, int]:
        self.movements.append(0)  # rolled back if there is no such lot
        return self.lots.pop(article % 5).count, len(self.movements)

    def ship(self, count: int) -> list[int]:
        return [self.by_count.pop(key) for key, _ in self.by_count.range((count % 97,), limit=10)]

    @quorate.reads
    def total(self) -> tuple[int, int]:
        return sum(lot.count for lot in self.lots.values()), len(self.movements)


@quorate.replicated
class Till:
    balance: int = 0
    # chaos: add fields

    def deposit(self, amount: int) -> int:
        self.balance += 1 + amount % 100
        return self.balance
