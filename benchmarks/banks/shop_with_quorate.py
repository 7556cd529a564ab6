from dataclasses import dataclass
from decimal import Decimal
from enum import Enum

import quorate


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
