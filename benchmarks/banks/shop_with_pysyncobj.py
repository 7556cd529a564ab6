from decimal import Decimal

from pysyncobj import SyncObj, SyncObjConf, replicated

from benchmarks.banks.shop_with_quorate import Order, Status


class Shop(SyncObj):
    def __init__(self, own: str, others: list[str]) -> None:
        super().__init__(own, others, SyncObjConf(autoTickPeriod=0.001, appendEntriesUseBatch=False))
        self._revenue = Decimal(0)
        self._orders: dict[int, Order] = {}

    @replicated
    def add(self, number: int, price: Decimal) -> Decimal:
        order = self._orders.setdefault(number, Order())
        if order.status is not Status.OPEN:
            raise ValueError("the order is closed")
        order.total += price
        self._revenue += price
        return order.total
