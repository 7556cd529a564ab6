"""An application, by the CPU time of one replica's service without the protocol, and of a test with the fixture."""

from __future__ import annotations

import gc
import os
import pickle
import sys
import tempfile
import time
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any, Final

from benchmarks import clearing
from benchmarks.baseline import BASELINE, THIS, turns_of
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.rounds import Options, Rows, alternate
from quorate.core.ports import Context
from quorate.messages.access import STATE_FORMAT
from quorate.services.loading import load_service
from quorate.testing import LocalCluster

_PAYMENTS_PER_CYCLE: Final = 100
_CYCLES: Final = 5
_SCANNED: Final = 1000
_REPEATS: Final = 10
_AMOUNT: Final = Decimal("12.50")
_CLASS: Final = """
@dataclass
class Entry{0}:
    amount: Decimal
    note: str = ""

@quorate.replicated
class Account{0}:
    balance: Decimal = Decimal(0)
    entries: quorate.Log[Entry{0}] = quorate.Log()

    def deposit(self, amount: Decimal) -> Decimal:
        self.entries.append(Entry{0}(amount))
        self.balance += amount
        return self.balance

    @quorate.reads
    def last(self, count: int = 10) -> list[Entry{0}]:
        return self.entries[-count:]
"""


class Replica(LocalCluster):
    """A client of the service that a replica would load. It adds up the CPU time of that service alone."""

    def __init__(self, module: str = clearing.__name__) -> None:
        super().__init__()
        self.service: Any = load_service(module)
        self.seconds = 0.0
        gc.freeze()  # as a replica does with its modules

    def _timed(self, run: Callable[[Context], Any]) -> Any:
        self.clock.time += 1000
        self.clock.sequence_number += 1
        context = Context(b"c" * 32, self.clock.time, b"s" * 32, self.clock.sequence_number, state_format=STATE_FORMAT)
        began = time.process_time()
        result = run(context)
        self.seconds += time.process_time() - began
        return result

    def _submit(self, operation: bytes, only_reads: bool, timeout: float | None) -> bytes:
        return self.execute(operation)

    def execute(self, operation: bytes) -> bytes:
        """Return the service's answer."""
        return bytes(self._timed(partial(self.service.execute, operation)))

    def run_next_timer(self) -> None:
        """Move the clock to the next timer, and run it."""
        self.clock.time = max(self.clock.time, self.service.next_deadline())
        self._timed(self.service.tick)

    def cost_of(self, run: Callable[[], object], count: int) -> Sample:
        """The service's CPU time during *run*, for each of *count* items."""
        gc.collect()
        self.seconds = 0.0
        run()
        return {Metric.CPU: 1e6 * self.seconds / count}


def pay(replica: Replica, first: int, cycles: int) -> None:
    """Submit payments from the number *first* on, and settle each hundred."""
    house = replica.open(clearing.ClearingHouse, "main")
    for number in range(first, first + cycles * _PAYMENTS_PER_CYCLE):
        payer, payee = (clearing.Party(bank=f"bank {one % 4}", account=one + 1) for one in (number, number + 1))
        house.submit(clearing.Order(reference=f"R-{number}", payer=payer, payee=payee, amount=_AMOUNT))
        if (number + 1) % _PAYMENTS_PER_CYCLE == 0:
            replica.run_next_timer()


def payment(_: Options) -> Sample:
    """A payment, submitted and settled. The first cycle warms up."""
    pay(replica := Replica(), 0, 1)
    sample = replica.cost_of(partial(pay, replica, _PAYMENTS_PER_CYCLE, _CYCLES), _CYCLES * _PAYMENTS_PER_CYCLE)
    if replica.open(clearing.ClearingHouse, "main").settled() != (1 + _CYCLES) * _PAYMENTS_PER_CYCLE * _AMOUNT:
        raise MeasurementFailed("not all payments were settled")
    return sample


def payments(options: Options) -> Rows:
    """A payment, beside the baseline if there is one."""
    found = alternate(turns_of(payment, options), options.rounds)
    yield found.row(
        "a payment, submitted and settled", THIS, Metric.CPU, (THIS, BASELINE) if options.baseline else None
    )


def _unpickling(pickles: list[bytes]) -> Sample:
    gc.collect()
    began = time.process_time()
    for _ in range(_REPEATS):
        for one in pickles:
            pickle.loads(one)  # noqa: S301 - pickled by this process
    return {Metric.CPU: 1e6 * (time.process_time() - began) / _REPEATS / len(pickles)}


def scans(options: Options) -> Rows:
    """A read that visits each record of a `Map`, beside unpickling each."""
    pay(replica := Replica(), 0, _SCANNED // _PAYMENTS_PER_CYCLE)
    house, invoices = replica.open(clearing.ClearingHouse, "main"), replica.open(clearing.Invoices, "main")
    invoices.fill(_SCANNED)
    cases: dict[str, tuple[Callable[[], object], list[Any]]] = {
        "pydantic models": (house.settled, house.all_payments()),
        "dataclasses": (invoices.paid, [clearing.invoice(number) for number in range(_SCANNED)]),
    }
    for title, (scan, records) in cases.items():
        turns: dict[str, Callable[[], Sample]] = {
            "scan": partial(replica.cost_of, partial(_repeat, scan), _REPEATS * _SCANNED),
            "pickle.loads": partial(_unpickling, [pickle.dumps(one) for one in records]),
        }
        found = alternate(turns, options.rounds)
        yield found.row(f"a scan of nested {title}, for each", "scan", Metric.CPU, ("scan", "pickle.loads"))


def _repeat(run: Callable[[], object]) -> None:
    for _ in range(_REPEATS):
        run()


def _test(cls: type[Any]) -> None:
    """Ten calls, and what the fixture does before and after them."""
    account = (cluster := LocalCluster()).open(cls, "tested")
    for _ in range(10):
        account.deposit(_AMOUNT)
    if problems := cluster.clock.service.find_mistakes() or cluster.find_nondeterminism():
        raise MeasurementFailed(problems[0])


def _tests(cls: type[Any]) -> Sample:
    began = sum(os.times()[:4])  # the calls are replayed in a child process
    _repeat(partial(_test, cls))
    return {Metric.CPU: 1e6 * (sum(os.times()[:4]) - began) / _REPEATS}


def fixture(options: Options) -> Rows:
    """A test of one class, in a module that has 25 and in one that has no other."""
    turns = {}
    with tempfile.TemporaryDirectory() as folder:
        for count in (25, 1):
            head = "from dataclasses import dataclass\nfrom decimal import Decimal\nimport quorate\n"
            Path(folder, f"accounts_{count}.py").write_text(head + "".join(map(_CLASS.format, range(count))))
        sys.path.append(folder)
        for count, name in ((25, "25 classes"), (1, "one class")):
            _test(cls := import_module(f"accounts_{count}").Account0)  # only the first test parses the file
            turns[name] = partial(_tests, cls)
        sys.path.remove(folder)
        found = alternate(turns, options.rounds)
    yield found.row("a test with the fixture", "25 classes", Metric.CPU, ("25 classes", "one class"))
