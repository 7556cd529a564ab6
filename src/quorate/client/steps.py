"""Client logic that is written once for threads and for asyncio, as a generator of steps.

The generator yields a call or another step, and gets its result or its exception. `run_steps` takes the steps in a
thread, and `run_steps_later` in a task.
"""

from __future__ import annotations

import asyncio
import os
import threading
import time
from collections.abc import Callable, Generator
from concurrent import futures
from contextlib import aclosing, closing, suppress
from contextvars import Context
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, Protocol, TypeAlias, TypeVar, cast
from weakref import WeakValueDictionary

from quorate.client.clean_ups import start_clean_up
from quorate.client.timeouts import timeout
from quorate.client.watches import AsyncWatch
from quorate.errors import RequestFailed, WatchTimeout
from quorate.objects.proxy.opened import (
    Pending,
    perform,
    perform_later,
)

_Result = TypeVar("_Result")

_LINES: Final[WeakValueDictionary[tuple[object, ...], _Line]] = WeakValueDictionary()


@dataclass
class _Line:
    """The threads, or the tasks of one event loop, that wait for the same object. One at a time watches it. If all of
    them tried whenever something is free, serving them would take quadratic time."""

    lock: Any
    free: int = 0
    """Number of further waiters that may try at once, since the last watch saw that many more units available."""

    def take(self) -> bool:
        is_free, self.free = self.free > 0, max(0, self.free - 1)
        return is_free


class Wait(NamedTuple):
    """A step: watch a value for up to *seconds*, until `is_over(first, latest)`. Its result is False on timeout."""

    cluster: Any
    watched: Any
    is_over: Callable[[Any, Any], bool]
    seconds: float
    shared: object = None
    """The proxy whose `available()` is watched, so that its waiters can share one watch. None disables sharing."""

    def line(self, loop: object, lock: object) -> _Line:
        return _Line(lock) if self.shared is None else _LINES.setdefault((os.getpid(), loop, self.shared), _Line(lock))

    def end_with(self, latest: Any, line: _Line) -> bool:
        line.free = 0 if self.shared is None else latest - 1
        return True


class Admission(NamedTuple):
    """A step: wait up to *seconds* in a `local_queue`. Its result is whether the caller was admitted."""

    admitted: futures.Future[None]
    seconds: float


class BestEffort(NamedTuple):
    """A step: a call with a timeout of *seconds*, overriding `quorate.timeout`. Its result is None on failure."""

    call: Pending[Any]
    seconds: float

    def steps(self) -> Steps[Any]:
        with suppress(RequestFailed), timeout(self.seconds):
            return (yield self.call)


_Step: TypeAlias = Pending[Any] | Wait | Admission | BestEffort
Steps: TypeAlias = Generator[_Step, Any, _Result]


class _Clock(Protocol):
    """The simulated clock of a `LocalCluster`, which replaces real time and threads."""

    def monotonic(self) -> float: ...

    def repeat(self, seconds: float, action: Callable[[], object]) -> Callable[[], object]: ...


def clock_of(cluster: object) -> _Clock | None:
    return getattr(cluster, "clock", None)


def monotonic(cluster: object) -> float:
    return (clock_of(cluster) or time).monotonic()


def run_steps(steps: Steps[_Result]) -> _Result:
    resume: Callable[[Any], Any] = steps.send
    value = None
    while True:
        try:
            step = resume(value)
        except StopIteration as end:
            return cast(_Result, end.value)
        try:
            resume, value = steps.send, _take(step)
        except BaseException as error:  # noqa: BLE001 - the steps get it
            resume, value = steps.throw, error


async def run_steps_later(steps: Steps[_Result], undo: Callable[[Any], Steps[None]] | None = None) -> _Result:
    """Run *steps* in a task. If it is cancelled during a call, *undo* gets that call's result in the background."""
    resume: Callable[[Any], Any] = steps.send
    value: Any = None
    while True:
        try:
            step = resume(value)
        except StopIteration as end:
            return cast(_Result, end.value)
        try:
            resume, value = steps.send, await _take_later(step, undo)
        except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001 - the steps get it
            resume, value = steps.throw, error


def _take(step: _Step) -> Any:
    match step:
        case Wait():
            return _wait(step)
        case Admission(admitted, seconds):
            return bool(futures.wait([admitted], min(seconds, threading.TIMEOUT_MAX)).done)
        case BestEffort():
            return Context().run(run_steps, step.steps())
    return perform((step,), step.cluster.ask)[0]


async def _take_later(step: _Step, undo: Callable[[Any], Steps[None]] | None) -> Any:
    match step:
        case Wait():
            return await _wait_later(step)
        case Admission(admitted, seconds):
            await asyncio.wait([asyncio.wrap_future(admitted)], timeout=min(seconds, threading.TIMEOUT_MAX))
            return admitted.done()
        case BestEffort():
            return await asyncio.create_task(run_steps_later(step.steps()), context=Context())
    return await (_call_later(step) if undo is None else _call_or_undo(step, undo))


async def _call_later(step: Pending[Any]) -> Any:
    return (await perform_later((step,), step.cluster.ask_later))[0]


async def _call_or_undo(step: Pending[Any], undo: Callable[[Any], Steps[None]]) -> Any:
    async def clean_up() -> None:
        with suppress(Exception):  # no caller is left to report to
            await run_steps_later(undo(await sent))

    sent = asyncio.create_task(_call_later(step))
    try:
        return await asyncio.shield(sent)
    except asyncio.CancelledError:
        start_clean_up(clean_up())
        raise


def _wait(step: Wait) -> bool:
    end, line = monotonic(step.cluster) + step.seconds, step.line(None, threading.Lock())
    if not line.lock.acquire(timeout=min(step.seconds, threading.TIMEOUT_MAX)):
        return False
    try:
        return line.take() or _watch(step, end, line)
    finally:
        line.lock.release()


async def _wait_later(step: Wait) -> bool:
    end, line = monotonic(step.cluster) + step.seconds, step.line(asyncio.get_running_loop(), asyncio.Lock())
    try:
        async with asyncio.timeout(min(step.seconds, threading.TIMEOUT_MAX)):
            await line.lock.acquire()
    except TimeoutError:
        return False
    try:
        return line.take() or await _watch_later(step, end, line)
    finally:
        line.lock.release()


def _watch(step: Wait, end: float, line: _Line) -> bool:
    left = max(0, end - monotonic(step.cluster))
    with closing(step.cluster.watch(step.watched, timeout=left)) as watch, suppress(WatchTimeout):
        first = latest = next(watch)
        while not step.is_over(first, latest):
            watch.timeout = end - monotonic(step.cluster)
            latest = next(watch)
        return step.end_with(latest, line)
    return False


async def _watch_later(step: Wait, end: float, line: _Line) -> bool:
    left, cluster = max(0, end - monotonic(step.cluster)), step.cluster
    if clock_of(cluster) is None:  # the blocking client's own watch would stop the event loop
        watch = AsyncWatch[Any](step.watched, left, cluster.next_answer)
    else:
        watch = cluster.watch(step.watched, timeout=left)
    async with aclosing(watch):
        with suppress(WatchTimeout):
            first = latest = await anext(watch)
            while not step.is_over(first, latest):
                watch.timeout = end - monotonic(cluster)
                latest = await anext(watch)
            return step.end_with(latest, line)
    return False
