"""Client-side behaviour of the batteries: waiting for a lock or item, and holding a lease in a `with` block.

Each is written once for the blocking and the asyncio client, as a generator of steps (`client.steps`).
"""

from __future__ import annotations

import asyncio
import inspect
import math
import os
import secrets
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from datetime import datetime, timedelta
from functools import partial, wraps
from types import TracebackType
from typing import Any, Final, NamedTuple, TypeVar, cast
from weakref import proxy

from quorate.client.local_queue import local_queue
from quorate.client.steps import Admission, BestEffort, Steps, Wait, clock_of, monotonic, run_steps, run_steps_later
from quorate.client.timeouts import INVOKE_SECONDS, Default, checked, seconds_left, timeout
from quorate.errors import LeaseLost, RequestFailed, WatchTimeout
from quorate.locks.waiters import LEAVE_SECONDS, RENEWAL_SECONDS
from quorate.objects.coordination.lock_queues import TICKET_BITS, Queued
from quorate.objects.declaration.methods import CLIENT_PARAMETER
from quorate.objects.proxy.opened import (
    IN_CLIENT,
    InClient,
    Pending,
    WithTicket,
    call,
    cluster_of,
    give_back_call,
    method_of,
    wait_call,
)

_Function = TypeVar("_Function", bound=Callable[..., Any])
_Undo = Callable[[Any, Any], Steps[None]]
"""Gets the opened object, and the result of a call whose task was cancelled."""

SECONDS_MAX: Final = 10**10
"""The longest lease or visibility timeout: about 300 years."""
LEASE_SECONDS: Final = 30.0
_RENEWALS: Final = 3
"""Renewals per lease duration, so that one may fail."""
_LATE_GRANTS_MAX: Final = 3
"""Maximum attempts to acquire a lease whose grant keeps arriving after it has expired."""
_CLOCK_RESOLUTION: Final = 1e-3
_BLOCKS: Final = "__quorate_blocks__"


def span_of(seconds: float) -> timedelta:
    """Convert the length of a lease or visibility timeout to a timedelta. Raises ValueError if it is out of range."""
    if not hasattr(seconds, "__float__") or not 0 <= seconds <= SECONDS_MAX:
        raise ValueError(f"`seconds` has to be a number from 0 to {SECONDS_MAX:,} (about 300 years)")
    return timedelta(seconds=seconds)


# Steps


def in_steps(steps: Callable[..., Steps[Any]], undo: _Undo | None = None) -> Callable[[_Function], _Function]:
    """Decorate a method so that clients run *steps* instead of sending the call."""

    async def later(*arguments: Any, **named: Any) -> Any:
        return await run_steps_later(steps(*arguments, **named), partial(undo, arguments[0]) if undo else None)

    def mark(function: _Function) -> _Function:
        setattr(function, IN_CLIENT, InClient(lambda *arguments, **named: run_steps(steps(*arguments, **named)), later))
        return function

    return mark


def without_last_parameter(
    steps: Callable[..., Steps[Any]], undo: _Undo | None = None
) -> Callable[[_Function], _Function]:
    """Like `in_steps`, for a method whose last parameter only the client handles. Replicas do not accept it."""

    def mark(function: _Function) -> _Function:
        setattr(function, CLIENT_PARAMETER, list(inspect.signature(function).parameters)[-1])
        return in_steps(steps, undo)(function)

    return mark


def sent_as(other: Callable[..., Any]) -> Callable[[_Function], _Function]:
    """Decorate a method so that clients call *other* instead, so that a subclass's override of it applies."""

    def steps(opened: Any, *arguments: Any) -> Steps[Any]:
        return (yield call(getattr(opened, other.__name__), *arguments))

    return in_steps(steps)


def is_overridden(opened: object, method: Callable[..., Any]) -> bool:
    """Whether the class of an opened object overrides a battery's method."""
    return method_of(getattr(opened, method.__name__)).function is not method


def or_else(
    public: Callable[..., Steps[Any]], *, through: Callable[..., Any] | None = None
) -> Callable[[_Function], _Function]:
    """Decorate a method so that clients fall back to the steps *public* if `multi_party` closes it, or if a subclass
    overrides the method *through*, which these steps call."""

    def mark(function: _Function) -> _Function:
        def steps(opened: Any, *arguments: Any) -> Steps[Any]:
            try:
                if through is None or not is_overridden(opened, through):
                    return (yield call(getattr(opened, function.__name__), *arguments))
            except LookupError as error:
                if not _is_unknown_method(error):
                    raise
            return (yield from public(opened, *arguments))

        return in_steps(steps)(function)

    return mark


def _is_unknown_method(error: BaseException) -> bool:
    """Whether an error may mean an unknown method. An unknown class or bad name matches too, and fails the fallback."""
    return type(error) is LookupError


# Waiting


def waits(function: _Function) -> _Function:
    """Decorate a method `(seconds, *, wait)` so that clients retry it for *wait* seconds while it returns None.

    A client retries whenever `available()` is positive, and replicas never see `wait`.
    """

    def steps(opened: Any, seconds: float, *, wait: float | None = 0) -> Steps[Any]:
        return (yield from _tries(opened, function.__name__, seconds, wait))[0]

    @wraps(function)
    def at_once(self: Any, seconds: float, *, wait: float | None = 0) -> Any:
        if wait != 0:
            raise TypeError("only a client can wait: leave out `wait`, and try again from a timer")
        return function(self, seconds)

    return cast(_Function, without_last_parameter(steps, _give_back)(at_once))


def _give_back(opened: Any, result: Any) -> Steps[None]:
    """Release a grant, or return a delivery. A bool comes from renewing a place among the waiters."""
    if result is not None and not isinstance(result, bool):
        yield (
            call(opened.release, result.token)
            if issubclass(type(opened), Leased)
            else give_back_call(opened, result.number)
        )


def _tries(opened: Any, name: str, seconds: float, wait: float | None) -> Steps[tuple[Any, float]]:
    """Call the method *name* until it succeeds or *wait* expires. Return the last result, and when its call was
    sent."""
    if checked(wait) < 0:
        raise ValueError(f"`wait` is a number of seconds from 0 on, or None for no limit, not {wait!r}")
    attempt, cluster = call(getattr(opened, name), seconds), cluster_of(opened)
    allowed = checked(seconds_left(wait))
    end = monotonic(cluster) + allowed
    sent, result = monotonic(cluster), (yield attempt)
    if result is None and wait != 0:
        result, sent = yield from _retries(opened, attempt, end)
        if result is None and allowed < checked(wait) and not isinstance(wait, Default):
            raise WatchTimeout(f"the time of `quorate.timeout` was up while waiting for {opened!r}")
    return result, sent


def _retries(opened: Any, attempt: Pending[Any], end: float) -> Steps[tuple[Any, float]]:
    """Retry from the object's wait queue. If it has none, or `multi_party` closes it, race the other waiters."""
    cluster, result, sent = cluster_of(opened), None, end
    if isinstance(opened, Queued):
        try:
            with local_queue(opened) as admitted:
                # In a `LocalCluster` only a watch moves the clock, so nobody may wait for anything else.
                is_admitted = clock_of(cluster) or (yield Admission(admitted, end - monotonic(cluster)))
                return (yield from _in_queue(opened, attempt, end)) if is_admitted else (None, end)
        except LookupError as error:
            if not _is_unknown_method(error):
                raise
    while result is None and (yield from _until_available(opened, end)):
        sent, result = monotonic(cluster), (yield attempt)
    return result, sent


def _in_queue(opened: Any, attempt: Pending[Any], end: float) -> Steps[tuple[Any, float]]:
    """Hold a place in the replicated queue of waiters until *attempt* succeeds, or until the deadline *end*."""
    cluster, ticket = cluster_of(opened), secrets.randbits(TICKET_BITS)
    renewal, available = wait_call(opened, ticket, is_waiting=True), WithTicket(call(opened.available), ticket)
    leave = BestEffort(wait_call(opened, ticket, is_waiting=False), LEAVE_SECONDS)
    try:
        has_turn = yield renewal
        while True:
            pause = min(end - monotonic(cluster), RENEWAL_SECONDS)
            if has_turn or (pause > 0 and (yield Wait(cluster, available, lambda _, count: count > 0, pause))):
                sent, result = monotonic(cluster), (yield WithTicket(attempt, ticket))
                if result is not None:
                    return result, sent
            if (left := end - monotonic(cluster)) <= _CLOCK_RESOLUTION:
                break
            has_turn = yield BestEffort(renewal, left)  # a long wait outlasts an outage
    except BaseException as error:
        if not isinstance(error, GeneratorExit) and not _is_unknown_method(error):
            with suppress(Exception):  # the first error matters, and the place expires anyway
                yield leave
        raise
    yield leave
    return None, end


def _until_available(opened: Any, end: float) -> Steps[bool]:
    """Wait until the object may be available. Return False if the deadline *end* comes first."""
    cluster = cluster_of(opened)
    if (left := end - monotonic(cluster)) <= 0:
        return False
    shared = opened if clock_of(cluster) is None else None
    return bool((yield Wait(cluster, call(opened.available), lambda _, count: count > 0, left, shared)))


# Holding


class Held:
    """The lease that a `with` block holds: `held` in `with lock as held:`."""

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
        """Expiry by the client's clock, counted from before the call was sent, and so never later than `until`."""
        self._is_over = False
        self._process: Final = os.getpid()
        self._stop: Callable[[], object] = lambda: None

    def check(self) -> None:
        """Raise `LeaseLost` if a renewal was refused, or none was confirmed in time. The check is local, and so cheap.
        It does not replace the fencing token: the process may be paused right after it."""
        if self._is_over or monotonic(self._cluster) >= self._sure_until:
            raise LeaseLost(f"the lease on {self._opened!r} with token {self.token} has ended, or may have")

    def __enter__(self) -> Held:
        run_steps(self._acquire())
        try:
            if self._renews and not self._renew_by_clock():
                stopped = threading.Event()
                self._stop = stopped.set
                keep = partial(Context().run, Held._keep, proxy(self), stopped)
                threading.Thread(target=keep, name="lease", daemon=True).start()
        except BaseException as error:  # such as gevent's `Timeout`; nothing else would stop the renewals
            self.__exit__(type(error), error, None)
            raise
        return self

    async def __aenter__(self) -> Held:
        await run_steps_later(self._acquire(), partial(_give_back, self._opened))
        if self._renews and not self._renew_by_clock():
            self._stop = asyncio.create_task(self._keep_later(), context=Context()).cancel
        return self

    # An empty context shields the release from an enclosing `quorate.timeout`, which may have expired.

    def __exit__(self, kind: object, error: BaseException | None, traceback: TracebackType | None) -> None:
        self._renews = False  # first, as a signal's exception may end this anywhere
        Context().run(run_steps, self._release(error))

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: TracebackType | None) -> None:
        await asyncio.shield(asyncio.create_task(run_steps_later(self._release(error)), context=Context()))

    def _acquire(self) -> Steps[None]:
        if self.token:
            raise RuntimeError("what `hold` returns serves one block: call `hold` again")
        for _ in range(_LATE_GRANTS_MAX):
            grant, sent = yield from _tries(self._opened, "acquire", self._seconds, self._wait)
            if grant is None:
                remedy = "`hold(wait=...)` says how long to wait"
                raise WatchTimeout(f"{self._opened!r} did not become free in time; {remedy}")
            if monotonic(self._cluster) < sent + self._seconds:
                self.token, self.until, self._sure_until = grant.token, grant.until, sent + self._seconds
                return
            yield from _give_back(self._opened, grant)  # another client may hold the lock by now
        raise LeaseLost(f"each lease on {self._opened!r} had ended when its answer came: hold it for longer")

    def _renew_by_clock(self) -> bool:
        clock = clock_of(self._cluster)
        if clock is not None:
            self._stop = clock.repeat(self._seconds / _RENEWALS, lambda: run_steps(self._renew()))
        return clock is not None

    def _pause(self, last: float) -> float:
        """The seconds until the next renewal, if the last one was sent at *last*."""
        return max(0, min(last + self._seconds / _RENEWALS - time.monotonic(), threading.TIMEOUT_MAX))

    def _keep(self, stopped: threading.Event) -> None:
        """Renew the lease periodically. `self` is a weak proxy, so this also stops if `__exit__` never runs."""
        with suppress(ReferenceError):
            last = self._sure_until - self._seconds
            while not stopped.wait(self._pause(last)) and self._renews:
                last = time.monotonic()
                with timeout(self._seconds):
                    run_steps(self._renew())

    async def _keep_later(self) -> None:
        last = self._sure_until - self._seconds
        while self._renews:
            await asyncio.sleep(self._pause(last))
            last = time.monotonic()
            with timeout(self._seconds):
                await run_steps_later(self._renew())

    def _renew(self) -> Steps[None]:
        sent = monotonic(self._cluster)
        try:
            grant = yield call(self._opened.renew, self.token, self._seconds)
        except RequestFailed:
            return  # the next renewal may succeed, and `check` notices if none does
        if grant is None:
            self._renews, self._is_over = False, True
        else:
            self.until, self._sure_until = grant.until, sent + self._seconds

    def _release(self, error: BaseException | None) -> Steps[None]:
        """Release the lease, and raise LeaseLost if the replicas say it had expired. The block's *error* takes
        priority."""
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
    """A descriptor for a client-only method. Replicas do not serve it, because it is not a plain function."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function: Final = function

    def __get__(self, instance: object, owner: type) -> Any:
        return self._function.__get__(instance, owner)


def of_client(function: _Function) -> _Function:
    """Decorate a method so that it runs in the client, where it may make calls of its own."""
    return cast(_Function, _OfClient(function))


class _CallSite(NamedTuple):
    """The frame and the thread or task of a `with` statement. Generators in one thread may exit in any order."""

    frame: tuple[int, object]
    owner: object


def _call_site(owner: object) -> _CallSite:
    frame = sys._getframe(2)  # it is not kept, as that would keep an abandoned generator and its lease alive
    return _CallSite((id(frame), frame.f_code), owner)


class Leased(Queued):
    """The base class of `Lock` and `Semaphore`, which makes them context managers."""

    @of_client
    def hold(self, seconds: float = LEASE_SECONDS, *, wait: float | None = INVOKE_SECONDS, renew: bool = True) -> Held:
        """Return a context manager that holds a lease during a `with` or `async with` block. It is not reentrant.

        *seconds* is the length of the lease, and so how long others wait for a holder that has died. A thread or task
        renews it after each third of that, unless *renew* is False. *wait* is how many seconds to wait for the lease:
        None waits for ever, and the default is the timeout of calls.

        Raises `ValueError` unless *seconds* is positive, and `TypeError` inside a replicated method. Entering raises
        `WatchTimeout` if *wait* expires. Leaving releases the lease, and raises `LeaseLost` if it had expired.

        Example: `with lock.hold(10, wait=60) as held: storage.write(held.token, text)`
        """
        cluster = cluster_of(self)
        if cluster is None:
            raise TypeError("only a client can hold a lease in a block: in a method, call `acquire` and `release`")
        return Held(self, seconds, getattr(cluster, "seconds", wait) if wait is INVOKE_SECONDS else wait, renew)

    def __enter__(self) -> Held:
        site, held = _call_site(threading.get_ident()), self.hold().__enter__()
        self.__dict__.setdefault(_BLOCKS, {})[held] = site
        return held

    async def __aenter__(self) -> Held:
        site, held = _call_site(asyncio.current_task()), await self.hold().__aenter__()
        self.__dict__.setdefault(_BLOCKS, {})[held] = site
        return held

    def __exit__(self, kind: object, error: BaseException | None, traceback: TracebackType | None) -> None:
        self._leave(_call_site(threading.get_ident())).__exit__(kind, error, traceback)

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: TracebackType | None) -> None:
        await self._leave(_call_site(asyncio.current_task())).__aexit__(kind, error, traceback)

    def _leave(self, site: _CallSite) -> Held:
        """Pop and return the lease of the `with` block that is exiting. Several blocks may share this object, so take
        the innermost one of this frame, or else of this thread or task, or else the only one."""
        blocks: dict[Held, _CallSite] = self.__dict__.get(_BLOCKS, {}).copy()
        own = [held for held, other in blocks.items() if other.frame == site.frame]
        own = own or [held for held, other in blocks.items() if other.owner == site.owner]
        if not own and len(blocks) != 1:
            raise RuntimeError("this block ends in another thread or task than it began in: use `with lock.hold():`")
        held = (own or list(blocks))[-1]
        del self.__dict__[_BLOCKS][held]
        return held
