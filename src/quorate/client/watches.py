"""Watches: iterators over the changing result of one call.

A generator would end with its first timeout. A watch keeps waiting in the background instead, so its next step loses
nothing and costs the replicas nothing. Between a result and the next step, nothing is in progress.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar

from quorate.client.timeouts import checked, seconds_left
from quorate.errors import WatchTimeout
from quorate.objects.proxy.opened import results_of, watched_call, written

if TYPE_CHECKING:
    from quorate.client.client_thread import Job

_Result = TypeVar("_Result")


class _Watch(Generic[_Result]):
    """Base class of `Watch` and `AsyncWatch`."""

    def __init__(self, watched: Any, timeout: float | None) -> None:
        checked(timeout)
        self.timeout = timeout
        """Seconds to wait for the next result; None: for ever. It may be changed between steps."""
        self._call = watched_call(watched)
        self._operation, _ = written((self._call,))
        self._known: bytes | None = None
        self._is_closed = False

    def _result_of(self, answer: bytes) -> _Result:
        self._known = answer
        return results_of((self._call,), answer)[0]  # type: ignore[no-any-return]

    def _late(self, seconds: float | None) -> WatchTimeout:
        what = "the replicas gave no first answer" if self._known is None else "no change was seen"
        return WatchTimeout(f"{what} within {seconds:.3g} seconds; the watch goes on")


class Watch(_Watch[_Result], Generator[_Result, None, None]):
    """The iterator returned by the blocking client's `watch`, for one thread at a time. `close` ends it, and so does
    dropping it. Its attribute `timeout` may be changed between steps."""

    _next: Job[bytes] | None = None

    def __init__(self, watched: Any, timeout: float | None, begin: Callable[[bytes, bytes | None], Job[bytes]]) -> None:
        super().__init__(watched, timeout)
        self._begin = begin

    def send(self, value: None) -> _Result:
        """Wait for the next value and return it. This implements `next()`."""
        seconds = seconds_left(self.timeout)
        while not self._is_closed:
            if self._next is None:
                self._next = self._begin(self._operation, self._known)
            job = self._next
            if not job.wait(seconds):
                raise self._late(seconds)
            self._next = None
            if not job.is_of_parent and not self._is_closed:
                return self._result_of(job.result())
        raise StopIteration

    def throw(self, error: Any, *_: Any) -> NoReturn:
        """End the watch, and raise *error*, as a generator does."""
        self.close()
        raise error

    def close(self) -> None:
        """End the watch. A thread that is waiting for the next value stops iterating."""
        self._is_closed = True
        if self._next is not None:
            self._next.cancel()

    __del__ = close


class AsyncWatch(_Watch[_Result], AsyncGenerator[_Result, None]):
    """The asynchronous iterator returned by `AsyncClient.watch`, for one task at a time. `aclose` ends it, and so does
    dropping it. Its attribute `timeout` may be changed between steps."""

    _next: asyncio.Future[bytes] | None = None

    def __init__(
        self, watched: Any, timeout: float | None, begin: Callable[[bytes, bytes | None], Awaitable[bytes]]
    ) -> None:
        super().__init__(watched, timeout)
        self._begin = begin

    async def asend(self, value: None) -> _Result:
        """Wait for the next value and return it. This implements `anext()`."""
        if self._is_closed:
            raise StopAsyncIteration
        if self._next is None:
            self._next = asyncio.ensure_future(self._begin(self._operation, self._known))
            self._next.add_done_callback(_note_failure)
        future, seconds = self._next, seconds_left(self.timeout)
        await asyncio.wait([future], timeout=seconds)
        if self._is_closed:
            raise StopAsyncIteration
        if not future.done():
            raise self._late(seconds)
        self._next = None
        return self._result_of(future.result())

    async def athrow(self, error: Any, *_: Any) -> NoReturn:
        """End the watch, and raise *error*, as a generator does. `aclose` uses it."""
        self._end()
        raise error

    def _end(self) -> None:
        self._is_closed = True
        if self._next is not None:
            with suppress(RuntimeError):  # the event loop is closed
                self._next.get_loop().call_soon_threadsafe(self._next.cancel)

    __del__ = _end


def _note_failure(future: asyncio.Future[bytes]) -> None:
    """Keep asyncio from logging the failure of a watch that nobody reads any more."""
    if not future.cancelled():
        future.exception()
