"""Calls of replicated classes."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import cycle
from typing import Any, Final

import quorate
from benchmarks.classes import ORDERS, PRICE, Account, Report, Shop
from benchmarks.load.operations import Operations
from benchmarks.load.threads import in_threads
from benchmarks.machine import Snapshot
from benchmarks.measurement import Metric, Sample
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.pysyncobj import pysyncobj
from benchmarks.systems.quorate import CLASSES, cluster_of, loaded, status_of

_NUMBERS: Final = cycle(range(ORDERS))
_REPORT_STEPS: Final = 4_000_000
"""Enough for a read to outlast the time for which a client waits for quick ones."""
_FIELDS: Final = {
    "Account": "one `int`",
    "Flagged": "an `int` and a `bool`",
    "Labelled": "an `int`, a `Literal` and an empty `dict`",
    "Shop": "a `Decimal` and a `Map` of dataclasses",
    "Book": "a `dict` of 1,000",
}


def _deposit(account: Any, **options: Any) -> None:
    account.deposit(1, **options)


def _add(shop: Any, **options: Any) -> None:
    shop.add(next(_NUMBERS), PRICE, **options)


def beside_pysyncobj(options: Options) -> Rows:
    """Blocking calls. Both keep their state in memory, as PySyncObj does by default."""
    with cluster_of(CLASSES, durability="memory") as cluster, quorate.connect_sync(cluster.client) as client:

        def own(cls: type[Any], call: Callable[..., None], threads: int) -> Sample:
            with cluster.in_one_view():
                return in_threads(partial(call, client.open(cls, "measured")), threads, options.seconds)

        def peer(call: Callable[..., None], threads: int) -> Sample:
            with pysyncobj() as node:  # it polls while idle, so it runs only for its own turn
                return in_threads(partial(call, node, sync=True, timeout=10), threads, options.seconds)

        for cls, call, threads in ((Shop, _add, 64), (Account, _deposit, 64), (Account, _deposit, 1)):
            turns = {"Quorate": partial(own, cls, call, threads), "PySyncObj": partial(peer, call, threads)}
            found = alternate(turns, options.rounds)
            title = f"{cls.__name__} in memory, {f'{threads} threads' if threads > 1 else 'one thread'}"
            yield found.row(f"{title}: Quorate", "Quorate", Metric.RATE)
            yield found.row(f"{title}: PySyncObj", "PySyncObj", Metric.RATE, ("Quorate", "PySyncObj"))


def fields(options: Options) -> Rows:
    """A replica's CPU time for a call, with the default settings and 64 calls in flight."""
    with loaded(CLASSES) as system:
        turns = {name: partial(system.turn, Operations(class_name=name), 64, options.seconds) for name in _FIELDS}
        found = alternate(turns, options.rounds)
    for name, declared in _FIELDS.items():
        ratio = None if name == "Account" else (name, "Account")
        yield found.row(f"a call of {name}, with {declared}", name, Metric.CPU, ratio)


def slow_read(options: Options) -> Rows:
    """A replica's CPU time for one slow method, with and without `quorate.reads`."""
    with cluster_of(CLASSES) as cluster, quorate.connect_sync(cluster.client) as client:
        report, pids = client.open(Report, "measured"), list(cluster.pids.values())

        def turn(method: Callable[[int], int]) -> Sample:
            before = Snapshot.take(pids)
            method(_REPORT_STEPS)
            status_of(cluster.client)  # waits for the slowest replica
            return Snapshot.take(pids).since(before, 1)

        turns = {"in order": partial(turn, report.in_order), "read": partial(turn, report.as_read)}
        found = alternate(turns, options.rounds)
    yield found.row("a slow read", "read", Metric.CPU, ("read", "in order"))


def once(options: Options) -> Rows:
    """A replica's CPU time for a call with a new idempotency key."""
    with loaded(CLASSES) as system:
        loads = {"with": Operations(class_name="Shop", is_once=True), "without": Operations(class_name="Shop")}
        found = alternate(
            {name: partial(system.turn, loads[name], 64, options.seconds) for name in loads}, options.rounds
        )
    yield found.row("a call of Shop with `once`", "with", Metric.CPU, ("with", "without"))
