"""What the suite knows of a running system."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass
from typing import Final, NoReturn

from msgspec.structs import replace

from benchmarks.load.operations import Operations
from benchmarks.load.order import WARM_UP_SHARE, Order
from benchmarks.load.process import LoadProcess
from benchmarks.measurement import MeasurementFailed, MissingPeer, Sample

_FILL_IN_FLIGHT: Final = 1000
_FILL_SECONDS: Final = 3600.0


@dataclass(frozen=True)
class System:
    """Servers, and the process that loads them."""

    pids: list[int]
    load: LoadProcess
    around_turn: Callable[[], AbstractContextManager[object]] = nullcontext

    def turn(self, operations: Operations, in_flight: int, seconds: float) -> Sample:
        """Warm up, and measure a closed loop."""
        warm_up = WARM_UP_SHARE * seconds
        order = Order(outstanding=in_flight, seconds=seconds, warm_up=warm_up, pids=self.pids, operations=operations)
        with self.around_turn():
            return self.load.measure(order)

    def fill(self, operations: Operations, in_flight: int = _FILL_IN_FLIGHT) -> None:
        """Set every key once."""
        sets = replace(operations, is_read=False, is_scattered=False)
        self.load.measure(Order(outstanding=in_flight, operations=sets, is_filling=True, seconds=_FILL_SECONDS))


@dataclass(frozen=True)
class Unavailable:
    """A system that did not start."""

    error: Exception

    def turn(self, operations: Operations, in_flight: int, seconds: float) -> NoReturn:
        """Raise the reason, which then stands in the system's rows."""
        raise self.error


@contextmanager
def if_available(starting: AbstractContextManager[System]) -> Iterator[System | Unavailable]:
    """Start a system without letting its failure stop the others."""
    with ExitStack() as stack:
        try:
            system: System | Unavailable = stack.enter_context(starting)
        except (MissingPeer, MeasurementFailed) as error:
            system = Unavailable(error)
        yield system


@contextmanager
def in_one_view(view: Callable[[], int], reason: Callable[[], str]) -> Iterator[None]:
    """Raise MeasurementFailed if the leader is replaced meanwhile. A healthy cluster keeps it under any load."""
    before = view()
    yield
    if (after := view()) > before:
        raise MeasurementFailed(f"its view changed from {before} to {after} ({reason()})")


def need_command(name: str, installation: str) -> str:
    """The path of a program. Raises MissingPeer with the command that installs it."""
    path = shutil.which(name)
    if path is None:
        raise MissingPeer(f"{name} is not on the PATH; install it with `{installation}`")
    return path
