"""Threads of the operating system, and how one hands a result to another thread, a greenlet of gevent, or a task.

gevent's monkey patch turns threads into greenlets. An event loop in one of them would stop all others, or at best make
them believe that they run under asyncio. So the client always has a thread of the operating system, and shares only
real locks with it. The patch may come at any time, for example after the fork of a web server's worker.
"""

from __future__ import annotations

import _thread
import asyncio
import math
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from threading import Thread
from typing import Final, Generic, TypeVar

from quorate.errors import RequestFailed
from quorate.host.monkey_patch import is_patched, unpatched

_Result = TypeVar("_Result")
_WAIT_SECONDS_MAX: Final = 3600.0
"""Maximum length of one wait. gevent would report an unlimited wait as a deadlock, as it sees no other thread."""


def real_lock() -> _thread.LockType:
    """Return an operating system lock, even under gevent. Do not yield to another greenlet while holding it."""
    return unpatched(_thread, "allocate_lock")()  # type: ignore[no-any-return]


def real_reentrant_lock() -> _thread.RLock:
    """Like `real_lock`, but reentrant, for code that a signal handler or finalizer may re-enter."""
    return unpatched(_thread, "RLock")()  # type: ignore[no-any-return]


def start_real_thread(run: Callable[[], None], name: str = "quorate") -> None:
    """Start a thread of the operating system, for which the interpreter does not wait when it exits."""
    if is_patched():
        unpatched(_thread, "start_new_thread")(run, ())
    else:
        Thread(target=run, name=name, daemon=True).start()


def refuse_at_exit() -> None:
    """Raise RequestFailed during interpreter shutdown, when a finalizer would wait for the thread for ever."""
    if sys.is_finalizing():
        raise RequestFailed("the interpreter is exiting: use the client earlier, for example in a handler of atexit")


class Outcome(Generic[_Result]):
    """A result or an error, which one thread sets once and others wait for.

    It needs no lock: the setter marks it as done before it reads the listeners, and a listener is added before it looks
    at that mark. So neither a fork nor the garbage collector can find it locked."""

    _result: _Result

    def __init__(self) -> None:
        self.is_done = False
        self.error: BaseException | None = None
        self._listeners: list[Callable[[], object]] = []

    def succeed(self, result: _Result) -> None:
        """Set the result and wake the waiters."""
        self._result = result
        self._finish(None)

    def fail(self, error: BaseException) -> None:
        """Set the error and wake the waiters, unless already done."""
        self._finish(error)

    def _finish(self, error: BaseException | None) -> None:
        if not self.is_done:
            self.error, self.is_done = error, True
        self.notify()

    def notify(self) -> bool:
        """Wake the waiters once the outcome is set. Safe to repeat. Returns whether there were any."""
        listeners = self._listeners.copy()
        for listener in listeners:
            with suppress(RuntimeError):  # it is awake already, or its event loop is closed
                listener()
        return bool(listeners)

    def result(self) -> _Result:
        """Wait for the result, or raise the error."""
        self.wait()
        if self.error is not None:
            raise self.error
        return self._result

    def wait(self, seconds: float | None = None, *, is_cooperative: bool = True) -> bool:
        """Wait for the outcome, and return whether it is set. With *is_cooperative*, other greenlets may run."""
        if self.is_done:
            return True
        refuse_at_exit()
        wake, sleep = _for_a_greenlet() if is_cooperative and is_patched() else _for_a_thread()
        left = math.inf if seconds is None else seconds
        deadline = time.monotonic() + left
        self._listeners.append(wake)
        try:
            while not self.is_done and left >= 0:
                sleep(min(left, _WAIT_SECONDS_MAX))
                left = deadline - time.monotonic()
        finally:
            self._listeners.remove(wake)
        return self.is_done

    async def wait_in_task(self) -> None:
        """Await the outcome without blocking the event loop."""
        is_done = asyncio.Event()
        wake = partial(asyncio.get_running_loop().call_soon_threadsafe, is_done.set)
        self._listeners.append(wake)
        try:
            if not self.is_done:
                await is_done.wait()
        finally:
            self._listeners.remove(wake)


def _for_a_thread() -> tuple[Callable[[], object], Callable[[float], object]]:
    """Return `wake()` and `sleep(seconds)` functions for the current thread."""
    lock = real_lock()
    lock.acquire()
    return lock.release, partial(lock.acquire, True)


def _for_a_greenlet() -> tuple[Callable[[], object], Callable[[float], object]]:
    """Return `wake()` and `sleep(seconds)` functions for the current greenlet."""
    from gevent import get_hub
    from gevent.event import Event

    event = Event()
    return partial(get_hub().loop.run_callback_threadsafe, event.set), event.wait
