"""Timers that have raised or were dropped. They wait in their own heap, until an upgrade or an administrator.

A repeating timer that raises goes on. Only a copy of it waits there, as the record of its last failure.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from quorate.objects.rows import Rows
from quorate.objects.storage import timers
from quorate.objects.storage.timers import COPY, Failure, Timer

DROPPED: Final = "CallAborted"
"""Stands for the exception of a timer that was dropped or skipped."""
_ANSWER_BYTES_MAX: Final = 4096


def note_exception(rows: Rows, time: int, number: int, timer: Timer, error: Exception, answer: bytes) -> None:
    """Keep a timer that has raised *error*. A client would have got *answer* for that."""
    failure = Failure(time, type(error).__name__, answer if len(answer) <= _ANSWER_BYTES_MAX else b"")
    timers.remove(rows, number + COPY)
    timers.insert_failed(rows, number + COPY if timer.period else number, replace(timer, failure=failure))


def note_drop(rows: Rows, time: int, number: int, timer: Timer) -> None:
    """Keep a timer that was dropped. It stops repeating, or it would hold up the cluster each time."""
    timers.remove(rows, number + COPY)
    timers.count_drop(rows, timer)
    timers.insert_failed(rows, number, replace(timer, failure=Failure(time, DROPPED, b"")))


def some(rows: Rows, most: int) -> Iterator[tuple[int, Timer]]:
    """Yield up to *most* failed timers with their numbers."""
    return ((number % COPY, timers.find(rows, number)) for number in timers.numbers_in(rows, timers.FAILED, most))


def discard(rows: Rows, number: int) -> Timer:
    """Remove a failed timer, or the record of a repeating one's failure. Raises LookupError."""
    timers.forget_drops(rows)
    for one in (number, number + COPY) if 0 < number < COPY else ():
        if timers.has_failed(rows, one) and (timer := timers.remove(rows, one)) is not None:
            return timer
    raise LookupError(f"no failed timer has the number {number}: list them again")


def retry(rows: Rows, time: int, number: int) -> None:
    """Let a failed timer run now. The failed run of a repeating one is only forgotten. Raises LookupError."""
    is_waiting = timers.has_failed(rows, number)
    timer = discard(rows, number)
    if is_waiting:
        timers.insert(rows, time, number, replace(timer, failure=None))
