"""What the ready-made classes do in the client: waiting for a lock or an item, and holding a lease in a `with` block.

Each such thing is written once, as a generator of steps. It yields a call and gets its result, or yields a `_Wait`.
`_run` takes the steps in a thread, and `_run_later` in a task.
"""

from __future__ import annotations

import asyncio
import inspect
import math
import os
import sys
import threading
import time
from collections.abc import Callable, Generator
from contextlib import aclosing, closing, suppress
from contextvars import Context
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial, wraps
from types import TracebackType
from typing import Any, Final, NamedTuple, Protocol, TypeAlias, TypeVar, cast
from weakref import WeakValueDictionary, proxy

from quorate.client.timeouts import INVOKE_SECONDS, Default, checked, seconds_left, timeout
from quorate.client.watches import AsyncWatch
from quorate.errors import LeaseLost, RequestFailed, WatchTimeout
from quorate.objects.opened import IN_CLIENT, InClient, Pending, call, cluster_of, perform, perform_later

_Result = TypeVar("_Result")
_Function = TypeVar("_Function", bound=Callable[..., Any])

SECONDS_MAX: Final = 10**10
"""The longest lease or visibility timeout: about 300 years."""
LEASE_SECONDS: Final = 30.0
_RENEWALS: Final = 3
"""How often a lease is renewed within its length. So one renewal may fail."""
_LATE_GRANTS_MAX: Final = 3
"""So often a block asks for a lease, if the answer takes longer than the lease lasts."""
_LOOK_AGAIN_SECONDS: Final = 1.0
"""Formats 1 and 2 have no timers, so no watch hears that a time is up. A client that waits tries again this often."""
_BLOCKS: Final = "__quorate_blocks__"
_UNDOING: Final[set[asyncio.Task[None]]] = set()
"""The event loop does not keep its tasks alive."""
_LINES: Final[WeakValueDictionary[tuple[object, ...], _Line]] = WeakValueDictionary()


def span_of(seconds: float) -> timedelta:
    """The length of a lease or of a visibility timeout. Raises ValueError if it is none."""
    if not hasattr(seconds, "__float__") or not 0 <= seconds <= SECONDS_MAX:
        raise ValueError(f"`seconds` has to be a number from 0 to {SECONDS_MAX:,} (about 300 years)")
    return timedelta(seconds=seconds)


# Steps


@dataclass
class _Line:
    """The threads, or the tasks of one event loop, that wait for the same object. One at a time watches it. If all of
    them tried whenever something is free, serving them would take quadratic time."""

    lock: Any
    free: int = 0
    """So many more may try without a look, as that much was available."""

    def take(self) -> bool:
        is_free, self.free = self.free > 0, max(0, self.free - 1)
        return is_free


class _Wait(NamedTuple):
    """A step: watch something for up to *seconds*. Its result is whether *is_over* was true of the first result and a
    later one, or of the first and itself."""

    cluster: Any
    watched: Any
    is_over: Callable[[Any, Any], bool]
    seconds: float
    shared: object = None
    """The object whose `available()` it watches, if others may wait for that too."""

    def line(self, loop: object, lock: object) -> _Line:
        return _Line(lock) if self.shared is None else _LINES.setdefault((os.getpid(), loop, self.shared), _Line(lock))

    def end_with(self, latest: Any, line: _Line) -> bool:
        line.free = 0 if self.shared is None else latest - 1
        return True


Steps: TypeAlias = Generator[Pending[Any] | _Wait, Any, _Result]


class _Clock(Protocol):
    """What a `LocalCluster` has as its `clock`, in place of the machine's clock and of threads."""

    def monotonic(self) -> float: ...

    def repeat(self, seconds: float, action: Callable[[], object]) -> Callable[[], object]: ...


def _clock_of(cluster: object) -> _Clock | None:
    return getattr(cluster, "clock", None)


def _now(cluster: object) -> float:
    return (_clock_of(cluster) or time).monotonic()


def _run(steps: Steps[_Result]) -> _Result:
    resume: Callable[[Any], Any] = steps.send
    value = None
    while True:
        try:
            step = resume(value)
        except StopIteration as end:
            return cast(_Result, end.value)
        try:
            value = _wait(step) if isinstance(step, _Wait) else perform((step,), step.cluster.ask)[0]
            resume = steps.send
        except Exception as error:  # noqa: BLE001 - the steps get it
            resume, value = steps.throw, error


async def _run_later(steps: Steps[_Result], undo: Callable[[Any], Steps[None]] | None = None) -> _Result:
    """If the task is cancelled during a call, *undo* gets that call's result in the background."""
    resume: Callable[[Any], Any] = steps.send
    value: Any = None
    while True:
        try:
            step = resume(value)
        except StopIteration as end:
            return cast(_Result, end.value)
        try:
            if isinstance(step, _Wait):
                value = await _wait_later(step)
            else:
                value = await (_call_later(step) if undo is None else _call_or_undo(step, undo))
            resume = steps.send
        except Exception as error:  # noqa: BLE001 - the steps get it
            resume, value = steps.throw, error


async def _call_later(step: Pending[Any]) -> Any:
    return (await perform_later((step,), step.cluster.ask_later))[0]


async def _call_or_undo(step: Pending[Any], undo: Callable[[Any], Steps[None]]) -> Any:
    async def clean_up() -> None:
        with suppress(Exception):  # nobody is left to tell
            await _run_later(undo(await sent))

    sent = asyncio.create_task(_call_later(step))
    try:
        return await asyncio.shield(sent)
    except asyncio.CancelledError:
        _UNDOING.add(task := asyncio.create_task(clean_up(), context=Context()))
        task.add_done_callback(_UNDOING.discard)
        raise


def _wait(step: _Wait) -> bool:
    end, line = _now(step.cluster) + step.seconds, step.line(None, threading.Lock())
    if not line.lock.acquire(timeout=min(step.seconds, threading.TIMEOUT_MAX)):
        return False
    try:
        return line.take() or _watch(step, end, line)
    finally:
        line.lock.release()


async def _wait_later(step: _Wait) -> bool:
    end, line = _now(step.cluster) + step.seconds, step.line(asyncio.get_running_loop(), asyncio.Lock())
    try:
        async with asyncio.timeout(min(step.seconds, SECONDS_MAX)):
            await line.lock.acquire()
    except TimeoutError:
        return False
    try:
        return line.take() or await _watch_later(step, end, line)
    finally:
        line.lock.release()


def _watch(step: _Wait, end: float, line: _Line) -> bool:
    left = max(0, end - _now(step.cluster))
    with closing(step.cluster.watch(step.watched, timeout=left)) as watch, suppress(WatchTimeout):
        first = latest = next(watch)
        while not step.is_over(first, latest):
            watch.timeout = end - _now(step.cluster)
            latest = next(watch)
        return step.end_with(latest, line)
    return False


async def _watch_later(step: _Wait, end: float, line: _Line) -> bool:
    left, cluster = max(0, end - _now(step.cluster)), step.cluster
    if _clock_of(cluster) is None:  # the blocking client's own watch would stop the event loop
        watch = AsyncWatch[Any](step.watched, left, cluster.next_answer)
    else:
        watch = cluster.watch(step.watched, timeout=left)
    async with aclosing(watch):
        with suppress(WatchTimeout):
            first = latest = await anext(watch)
            while not step.is_over(first, latest):
                watch.timeout = end - _now(cluster)
                latest = await anext(watch)
            return step.end_with(latest, line)
    return False


def in_steps(steps: Callable[..., Steps[Any]]) -> Callable[[_Function], _Function]:
    """Let a client take these steps in place of sending a call of the method."""

    async def later(*arguments: Any, **named: Any) -> Any:
        return await _run_later(steps(*arguments, **named))

    def mark(function: _Function) -> _Function:
        setattr(function, IN_CLIENT, InClient(lambda *arguments, **named: _run(steps(*arguments, **named)), later))
        return function

    return mark


def without_last_parameter(steps: Callable[..., Steps[Any]]) -> Callable[[_Function], _Function]:
    """Let a client take these steps, and keep the method's last parameter from the replicas."""

    def mark(function: _Function) -> _Function:
        signature = inspect.signature(function)
        function.__signature__ = signature.replace(parameters=list(signature.parameters.values())[:-1])  # type: ignore[attr-defined]
        return in_steps(steps)(function)

    return mark


def sent_as(other: Callable[..., Any]) -> Callable[[_Function], _Function]:
    """Let a client call *other* in place of the method. That does the same, and all formats have it."""

    def steps(opened: Any, *arguments: Any) -> Steps[Any]:
        return (yield call(getattr(opened, other.__name__), *arguments))

    return in_steps(steps)


def or_else(older: Callable[..., Steps[Any]]) -> Callable[[_Function], _Function]:
    """Let a client take the steps *older* if the replicas do not have the method."""

    def mark(function: _Function) -> _Function:
        def steps(opened: Any, *arguments: Any) -> Steps[Any]:
            try:
                return (yield call(getattr(opened, function.__name__), *arguments))
            except LookupError as error:
                if not _is_unknown_method(error):
                    raise
            return (yield from older(opened, *arguments))

        return in_steps(steps)(function)

    return mark


def _is_unknown_method(error: Exception) -> bool:
    """Replicas also raise a plain LookupError for an unknown class or a bad name. The fallback then gets it again."""
    return type(error) is LookupError


# Waiting


def waits(otherwise: str | None = None) -> Callable[[_Function], _Function]:
    """Let a client repeat a method `(seconds, *, wait)` while it returns None, whenever the object's `available()` is
    above 0. Replicas never see `wait`. Those of formats 1 and 2 lack `available`: there the client watches the method
    *otherwise*, or the fields."""

    def mark(function: _Function) -> _Function:
        def steps(opened: Any, seconds: float, *, wait: float | None = 0) -> Steps[Any]:
            return (yield from _tries(opened, function.__name__, seconds, wait, otherwise))[0]

        @wraps(function)
        def at_once(self: Any, seconds: float, *, wait: float | None = 0) -> Any:
            if wait != 0:
                raise TypeError("only a client can wait: leave out `wait`, and try again from a timer")
            return function(self, seconds)

        return cast(_Function, without_last_parameter(steps)(at_once))

    return mark


def _tries(
    opened: Any, name: str, seconds: float, wait: float | None, otherwise: str | None = None
) -> Steps[tuple[Any, float]]:
    """The result of the last try, and when that was sent."""
    if checked(wait) < 0:
        raise ValueError(f"`wait` is a number of seconds from 0 on, or None for no limit, not {wait!r}")
    attempt, cluster = call(getattr(opened, name), seconds), cluster_of(opened)
    allowed = checked(seconds_left(wait))
    end = _now(cluster) + allowed
    while True:
        sent = _now(cluster)
        result = yield attempt
        if result is not None or wait == 0:
            return result, sent
        if not (yield from _until_available(opened, end, otherwise)):
            if allowed < checked(wait) and not isinstance(wait, Default):
                raise WatchTimeout(f"the time of `quorate.timeout` was up while waiting for {opened!r}")
            return None, sent


def _until_available(opened: Any, end: float, otherwise: str | None) -> Steps[bool]:
    """Whether another try is worth it before *end*."""
    cluster = cluster_of(opened)
    if (left := end - _now(cluster)) <= 0:
        return False
    shared = opened if _clock_of(cluster) is None else None
    try:
        return bool((yield _Wait(cluster, call(opened.available), lambda _, count: count > 0, left, shared)))
    except LookupError as error:
        if not _is_unknown_method(error):
            raise
    watched = opened if otherwise is None else call(getattr(opened, otherwise))
    has_changed = yield _Wait(cluster, watched, lambda first, latest: first != latest, min(left, _LOOK_AGAIN_SECONDS))
    return has_changed or _now(cluster) < end - 1e-3


# Holding


class Held:
    """A lease that a `with` block holds: what `as` gives."""

    def __init__(self, opened: Any, seconds: float, wait: float | None, renew: bool) -> None:
        if not span_of(seconds):
            raise ValueError("a lease that a block holds needs a length: `seconds` has to be above 0")
        self.token: int = 0
        """The fencing token. Pass it with every write to the protected resource."""
        self.until: datetime
        """When the lease expires unless it is renewed again, in the agreed time of the replicas."""
        self._opened: Final = opened
        self._seconds: Final = seconds
        self._wait: Final = wait
        self._renews = renew
        self._cluster: Final = cluster_of(opened)
        self._sure_until = -math.inf
        """By the client's clock. It counts from before a call was sent, so it is no later than `until`."""
        self._is_over = False
        self._process: Final = os.getpid()
        self._stop: Callable[[], object] = lambda: None

    def check(self) -> None:
        """Raise `LeaseLost` if a renewal was refused, or none was confirmed in time. It asks no replica, so call it as
        often as you like. It cannot replace the fencing token: the process may stand still just after it."""
        if self._is_over or _now(self._cluster) >= self._sure_until:
            raise LeaseLost(f"the lease on {self._opened!r} with token {self.token} has ended, or may have")

    def __enter__(self) -> Held:
        _run(self._acquire())
        try:
            if self._renews and not self._renew_by_clock():
                stopped = threading.Event()
                self._stop = stopped.set
                keep = partial(Context().run, Held._keep, proxy(self), stopped)
                threading.Thread(target=keep, name="lease", daemon=True).start()
        except BaseException as error:  # as gevent's `Timeout`: no block begins, so none would end the renewals
            self.__exit__(type(error), error, None)
            raise
        return self

    async def __aenter__(self) -> Held:
        await _run_later(self._acquire(), self._give_back)
        if self._renews and not self._renew_by_clock():
            self._stop = asyncio.create_task(self._keep_later(), context=Context()).cancel
        return self

    # The empty contexts keep a `quorate.timeout` around the block, whose time may be up, from ending these calls.

    def __exit__(self, kind: object, error: BaseException | None, traceback: TracebackType | None) -> None:
        self._renews = False  # first, as a signal's exception may end this anywhere
        Context().run(_run, self._release(error))

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: TracebackType | None) -> None:
        await asyncio.shield(asyncio.create_task(_run_later(self._release(error)), context=Context()))

    def _acquire(self) -> Steps[None]:
        if self.token:
            raise RuntimeError("what `hold` returns serves one block: call `hold` again")
        for _ in range(_LATE_GRANTS_MAX):
            grant, sent = yield from _tries(self._opened, "acquire", self._seconds, self._wait)
            if grant is None:
                remedy = "`hold(wait=...)` says how long to wait"
                raise WatchTimeout(f"{self._opened!r} did not become free in time; {remedy}")
            if _now(self._cluster) < sent + self._seconds:
                self.token, self.until, self._sure_until = grant.token, grant.until, sent + self._seconds
                return
            yield from self._give_back(grant)  # somebody else may be inside by now
        raise LeaseLost(f"each lease on {self._opened!r} had ended when its answer came: hold it for longer")

    def _give_back(self, grant: Any) -> Steps[None]:
        if grant is not None:
            yield call(self._opened.release, grant.token)

    def _renew_by_clock(self) -> bool:
        clock = _clock_of(self._cluster)
        if clock is not None:
            self._stop = clock.repeat(self._seconds / _RENEWALS, lambda: _run(self._renew()))
        return clock is not None

    def _pause(self, last: float) -> float:
        """The seconds until the next renewal, if the last one was sent at *last*."""
        return max(0, min(last + self._seconds / _RENEWALS - time.monotonic(), threading.TIMEOUT_MAX))

    def _keep(self, stopped: threading.Event) -> None:
        """Here `self` is a weak reference: the renewals also end with a block whose `__exit__` never got to run."""
        with suppress(ReferenceError):
            last = self._sure_until - self._seconds
            while not stopped.wait(self._pause(last)) and self._renews:
                last = time.monotonic()
                with timeout(self._seconds):
                    _run(self._renew())

    async def _keep_later(self) -> None:
        last = self._sure_until - self._seconds
        while self._renews:
            await asyncio.sleep(self._pause(last))
            last = time.monotonic()
            with timeout(self._seconds):
                await _run_later(self._renew())

    def _renew(self) -> Steps[None]:
        sent = _now(self._cluster)
        try:
            grant = yield call(self._opened.renew, self.token, self._seconds)
        except RequestFailed:
            return  # the next one may get through, and `check` notices if none does
        except LookupError:
            self._renews = False  # a semaphore of format 1 or 2
            return
        if grant is None:
            self._renews, self._is_over = False, True
        else:
            self.until, self._sure_until = grant.until, sent + self._seconds

    def _release(self, error: BaseException | None) -> Steps[None]:
        """Only the replicas know whether the lease has lasted. The block's own exception goes before that news."""
        if os.getpid() != self._process:  # a child that was forked inside the block: the lease is its parent's
            return
        self._stop()
        self._is_over = True
        try:
            if not (yield call(self._opened.release, self.token)):
                raise LeaseLost(f"the lease on {self._opened!r} with token {self.token} ended before the block did")
        except (LeaseLost, RequestFailed) as problem:
            if error is None:
                raise
            if not isinstance(error, LeaseLost):
                error.add_note(f"Releasing the lease raised {type(problem).__name__}: {problem}")


class _OfClient:
    """A method that replicas do not serve, as it is no function."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function: Final = function

    def __get__(self, instance: object, owner: type) -> Any:
        return self._function.__get__(instance, owner)


def of_client(function: _Function) -> _Function:
    """Let a method run in the client, where it makes its own calls."""
    return cast(_Function, _OfClient(function))


class _Place(NamedTuple):
    """Where a `with` statement runs. Generators of one thread may end their blocks in any order."""

    frame: tuple[int, object]
    owner: object


def _place(owner: object) -> _Place:
    frame = sys._getframe(2)  # it is not kept, as that would keep an abandoned generator and its lease alive
    return _Place((id(frame), frame.f_code), owner)


class Leased:
    """What `Lock` and `Semaphore` have in common."""

    @of_client
    def hold(self, seconds: float = LEASE_SECONDS, *, wait: float | None = INVOKE_SECONDS, renew: bool = True) -> Held:
        """Hold a lease during a `with` or `async with` block. It lasts *seconds*, and a thread or task renews it after
        each third of that, unless *renew* is False. So *seconds* is how long others wait for a holder that has died.

        Entering raises `WatchTimeout` after *wait* seconds; None waits for ever. Without *wait*, the timeout of calls
        holds. Leaving releases the lease, and raises `LeaseLost` if it has not lasted. It is not reentrant.

        Example: `with lock.hold(10, wait=60) as held: storage.write(held.token, text)`"""
        cluster = cluster_of(self)
        if cluster is None:
            raise TypeError("only a client can hold a lease in a block: in a method, call `acquire` and `release`")
        return Held(self, seconds, getattr(cluster, "seconds", wait) if wait is INVOKE_SECONDS else wait, renew)

    def __enter__(self) -> Held:
        place, held = _place(threading.get_ident()), self.hold().__enter__()
        self.__dict__.setdefault(_BLOCKS, {})[held] = place
        return held

    async def __aenter__(self) -> Held:
        place, held = _place(asyncio.current_task()), await self.hold().__aenter__()
        self.__dict__.setdefault(_BLOCKS, {})[held] = place
        return held

    def __exit__(self, kind: object, error: BaseException | None, traceback: TracebackType | None) -> None:
        self._leave(_place(threading.get_ident())).__exit__(kind, error, traceback)

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: TracebackType | None) -> None:
        await self._leave(_place(asyncio.current_task())).__aexit__(kind, error, traceback)

    def _leave(self, place: _Place) -> Held:
        """Forget the `with` block that ends, and return what it holds. Several blocks may share this object, so it is
        the innermost one of this frame, or else of this thread or task, or else the only one."""
        blocks: dict[Held, _Place] = self.__dict__.get(_BLOCKS, {}).copy()
        own = [held for held, other in blocks.items() if other.frame == place.frame]
        own = own or [held for held, other in blocks.items() if other.owner == place.owner]
        if not own and len(blocks) != 1:
            raise RuntimeError("this block ends in another thread or task than it began in: use `with lock.hold():`")
        held = (own or list(blocks))[-1]
        del self.__dict__[_BLOCKS][held]
        return held
