"""Orders in, measurements out, for clients on an event loop."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable

import msgspec

from benchmarks.load.closed_loop import ClosedLoop, Submit
from benchmarks.load.filling import Filling
from benchmarks.load.operations import Operations
from benchmarks.load.order import Order, Ready
from benchmarks.measurement import Sample

SubmitFor = Callable[[Operations], Submit]
"""Returns the function that sends such operations."""


def say(message: Ready | Sample) -> None:
    """One line to the suite."""
    sys.stdout.buffer.write(msgspec.json.encode(message) + b"\n")
    sys.stdout.buffer.flush()


def read_order() -> Order | None:
    """The next order; None when the suite wants no more."""
    line = sys.stdin.buffer.readline()
    return msgspec.json.decode(line, type=Order) if line else None


async def serve(submit_for: SubmitFor) -> None:
    """Carry out orders, one after the other, until there are no more."""
    loop = asyncio.get_running_loop()
    say(Ready())
    while (order := await loop.run_in_executor(None, read_order)) is not None:
        submit = submit_for(order.operations)
        say(await _closed(order, submit))


async def _closed(order: Order, submit: Submit) -> Sample:
    finished = asyncio.Event()
    loop = (Filling if order.is_filling else ClosedLoop)(order, submit, finished.set)
    loop.start()
    await finished.wait()
    return loop.result()
