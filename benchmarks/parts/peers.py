"""The default configuration beside etcd and CometBFT, on a thousand keys."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from benchmarks.load.operations import READS, WRITES, Operations
from benchmarks.measurement import Metric, Sample
from benchmarks.page import IN_FLIGHT, title_of
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.cometbft import cometbft
from benchmarks.systems.etcd import TRANSACTION_SIZE, etcd
from benchmarks.systems.quorate import CLASSES, loaded
from benchmarks.systems.system import if_available

_CONNECTIONS: Final = 64
_LONGER: Final = 2
"""Factor for CometBFT's turns, so that each has several blocks."""


def writes(options: Options) -> Rows:
    """Writes of one client."""
    with (
        loaded() as redis,
        if_available(loaded(CLASSES)) as classes,
        if_available(etcd()) as single,
        if_available(etcd(TRANSACTION_SIZE)) as batched,
        if_available(cometbft()) as validators,
    ):
        turns = {
            "Quorate": partial(redis.turn, WRITES),
            "etcd": partial(single.turn, WRITES),
            "etcd with transactions": partial(batched.turn, WRITES),
            "Account": partial(classes.turn, Operations(class_name="Account")),
            "Shop": partial(classes.turn, Operations(class_name="Shop")),
            "CometBFT": lambda count, seconds: validators.turn(WRITES, count, _LONGER * seconds),
        }
        yield from _compare("writes", turns, options)


def reads(options: Options) -> Rows:
    """Reads of one client."""
    with loaded() as redis, if_available(etcd()) as single, if_available(etcd(TRANSACTION_SIZE)) as batched:
        redis.fill(READS)
        systems = {"Quorate": redis, "etcd": single, "etcd with transactions": batched}
        yield from _compare("reads", {name: partial(one.turn, READS) for name, one in systems.items()}, options)


def _compare(kind: str, turns: dict[str, Callable[[int, float], Sample]], options: Options) -> Rows:
    for count in IN_FLIGHT:
        found = alternate({name: partial(turn, count, options.seconds) for name, turn in turns.items()}, options.rounds)
        for name in turns:
            ratio = None if name in ("Quorate", "Account", "Shop") else ("Quorate", name)
            yield found.row(title_of(kind, count, name), name, Metric.RATE, ratio)
        if count == 1:
            yield found.ratio(title_of(kind, count, "median latency"), Metric.P50, "Quorate", "etcd")
            yield found.ratio(title_of(kind, count, "99th percentile"), Metric.P99, "Quorate", "etcd")


def connections(options: Options) -> Rows:
    """Separate clients with one write each, which cannot share a request."""
    with loaded(clients=_CONNECTIONS) as redis, if_available(cometbft(_CONNECTIONS)) as validators:
        systems = {"Quorate": redis, "CometBFT": validators}
        turns = {
            name: partial(one.turn, WRITES, _CONNECTIONS, _LONGER * options.seconds) for name, one in systems.items()
        }
        found = alternate(turns, options.rounds)
    title = f"{_CONNECTIONS} clients with one write each"
    yield found.row(f"{title}: Quorate", "Quorate", Metric.RATE)
    yield found.row(f"{title}: CometBFT", "CometBFT", Metric.RATE, ("Quorate", "CometBFT"))
