"""PySyncObj: three nodes in memory. It is a library, so the calling process is one of them."""

from __future__ import annotations

import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from decimal import Decimal
from typing import Final

from pysyncobj import SyncObj, SyncObjConf, replicated

from benchmarks.classes import Order, Status
from benchmarks.processes import LOOPBACK, free_ports, python_module, temporary_processes

_START_SECONDS: Final = 30.0


class Node(SyncObj):
    """The methods of `Account` and `Shop`. With its default settings, each call would wait for a timer."""

    def __init__(self, own: str, *others: str) -> None:
        super().__init__(
            own, others, SyncObjConf(autoTickPeriod=0.001, appendEntriesUseBatch=False, connectionRetryTime=0.1)
        )
        self._balance = 0
        self._revenue = Decimal(0)
        self._orders: dict[int, Order] = {}

    @replicated
    def deposit(self, amount: int) -> int:
        self._balance += amount
        return self._balance

    @replicated
    def add(self, number: int, price: Decimal) -> Decimal:
        order = self._orders.setdefault(number, Order())
        if order.status is not Status.OPEN:
            raise ValueError("the order is closed")
        order.total += price
        self._revenue += price
        return order.total


@contextmanager
def pysyncobj() -> Iterator[Node]:
    """Start the nodes, and yield the one in this process."""
    first = free_ports(3)
    own, one, other = (f"{LOOPBACK}:{first + index}" for index in range(3))
    with temporary_processes() as processes:
        processes.start("node-1", python_module(__name__, one, own, other))
        processes.start("node-2", python_module(__name__, other, own, one))
        node = Node(own, one, other)
        try:
            processes.wait_until(
                lambda: node.isReady() and all(map(node.isNodeConnected, node.otherNodes)),
                _START_SECONDS,
                "starting PySyncObj",
            )
            yield node
        finally:
            node.destroy()


if __name__ == "__main__":
    _node = Node(*sys.argv[1:])
    signal.pause()
