"""The thread in which the blocking client runs its `AsyncClient`."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager, suppress
from functools import partial
from typing import Any, Final, TypeVar

import uvloop

from quorate.client.aio import AsyncClient
from quorate.errors import RequestFailed
from quorate.host.thread_bridge import Outcome, start_real_thread

_Result = TypeVar("_Result")
Work = Callable[[AsyncClient], Coroutine[Any, Any, _Result]]

_WAS_CLOSED: Final = "the client was closed: the outcome is unknown"
_PAUSE_SECONDS: Final = 2.0
_WAKE_ALL_SECONDS: Final = 0.01
_of_the_parent: Final[list[object]] = []
"""References that keep objects inherited through a fork alive. Freeing them in the child would close connections that
the parent still uses.
"""


class Job(Outcome[_Result]):
    """A cancellable future for work in the client's thread. It stays in the set *unfinished* until it is done."""

    def __init__(self, loop: asyncio.AbstractEventLoop, unfinished: set[Job[Any]]) -> None:
        super().__init__()
        self._loop = loop
        self._unfinished = unfinished
        unfinished.add(self)
        self.task: asyncio.Task[_Result] | None = None
        self.is_of_parent = False
        """Whether the job failed because the process forked while it ran."""

    def cancel(self) -> None:
        """Cancel the job. This takes no lock and does not block, so a finalizer may call it."""
        if not self.is_done:
            with suppress(RuntimeError):  # the event loop is closed
                self._loop.call_soon_threadsafe(self._cancel)

    def _cancel(self) -> None:
        if self.task is not None:
            self.task.cancel()
        else:
            self.fail(RequestFailed("the call was cancelled: the outcome is unknown"))

    def _finish(self, error: BaseException | None) -> None:
        super()._finish(error)
        self._unfinished.discard(self)


class _Submitted(Job[bytes]):
    """The outcome of an operation. Satisfies `Receiver`."""

    def __init__(self, queue: _CallQueue) -> None:
        super().__init__(queue.loop, queue.jobs)
        self._queue = queue

    def result(self) -> bytes:
        result = super().result()
        self._queue.wake_next()
        return result

    def done(self) -> bool:
        return self.is_done

    def set_result(self, result: bytes, /) -> None:
        self._result, self.is_done = result, True
        self._queue.note_answer(self)

    def set_exception(self, exception: RequestFailed, /) -> None:
        self.fail(exception)


class _CallQueue:
    """Carries operations from calling threads to the event loop, and wakes the callers one after another.

    Threads that wake together compete for the GIL, and their next calls arrive in many small requests. So each caller
    wakes the next, and new calls wait for the last. A timer finishes that round if a caller is interrupted."""

    def __init__(self, loop: asyncio.AbstractEventLoop, jobs: set[Job[Any]], client: Outcome[AsyncClient]) -> None:
        self.loop: Final = loop
        self.jobs: Final = jobs
        self._client = client
        self._calls: deque[tuple[tuple[bytes, bool, _Submitted], float | None]] = deque()
        self._answered: list[Job[bytes]] = []
        self._sleepers: deque[Job[bytes]] = deque()

    def put(self, operation: bytes, only_reads: bool, timeout: float | None) -> Job[bytes]:
        """Queue an operation for the event loop. Thread-safe."""
        job = _Submitted(self)
        self._calls.append(((operation, only_reads, job), timeout))
        if not self._sleepers:
            self.loop.call_soon_threadsafe(self._send)
        return job

    def wake_next(self) -> None:
        """Wake the next answered caller, and after the last one send the queued calls. Thread-safe."""
        try:
            while self._sleepers and not self._sleepers.popleft().notify():
                pass
            if self._calls and not self._sleepers:
                self.loop.call_soon_threadsafe(self._send)
        except (IndexError, RuntimeError):
            pass  # another thread has taken the last sleeper, or the event loop is closed

    def note_answer(self, job: Job[bytes]) -> None:
        """Schedule a finished job's caller to be woken, from the event loop. The job stays in `jobs` until then."""
        if len(self.jobs) == 1:
            self.jobs.discard(job)
            job.notify()
            return
        if not self._answered:
            self.loop.call_later(_WAKE_ALL_SECONDS, self._wake_all)
        if not self._sleepers:
            self.loop.call_soon(self.wake_next)
        self._answered.append(job)
        self._sleepers.append(job)

    def _wake_all(self) -> None:
        self._sleepers.clear()
        for job in self._answered:
            job.notify()
        self.jobs.difference_update(self._answered)
        self._answered.clear()
        self._send()

    def _send(self) -> None:
        submit_all = self._client.result().submit_all
        for _ in range(len(self._calls)):
            call, timeout = self._calls.popleft()
            submit_all((call,), timeout)


class ClientThread:
    """A thread that connects an `AsyncClient`, and runs coroutines on it for other threads until it is stopped."""

    def __init__(self, connecting: AbstractAsyncContextManager[AsyncClient]) -> None:
        self.connected: Final[Outcome[AsyncClient]] = Outcome()
        self.ended: Final[Outcome[None]] = Outcome()
        self._loop = uvloop.new_event_loop()
        self._stop = asyncio.Event()
        self._jobs: set[Job[Any]] = set()
        self._queue = _CallQueue(self._loop, self._jobs, self.connected)
        start_real_thread(partial(self._run, connecting))

    def begin(self, work: Work[_Result]) -> Job[_Result]:
        """Start a coroutine in the client's thread, with the caller's context variables and thus its timeouts. Call
        this only after `connected` is set, and before `stop`.
        """
        job: Job[_Result] = Job(self._loop, self._jobs)
        self._loop.call_soon_threadsafe(self._begin, job, work)
        return job

    def submit(self, operation: bytes, only_reads: bool, timeout: float | None) -> Job[bytes]:
        """Start an operation, as `AsyncClient.submit` does. This is cheaper than `begin`, as it creates no task."""
        return self._queue.put(operation, only_reads, timeout)

    def is_current(self) -> bool:
        """Whether the caller runs in this thread, as a finalizer may."""
        try:
            return asyncio.get_running_loop() is self._loop
        except RuntimeError:
            return False

    def stop(self) -> None:
        """Close the client and end the thread. Unfinished jobs fail."""
        with suppress(RuntimeError):  # the event loop is closed
            self._loop.call_soon_threadsafe(self._stop.set)

    def pause(self) -> None:
        """Block the client's thread briefly in Python code, for interpreter shutdown. The interpreter ends other
        threads wherever they are, and doing so inside the native extension aborts the process.
        """
        paused: Outcome[None] = Outcome()

        def rest() -> None:
            paused.succeed(None)
            Outcome().wait(_PAUSE_SECONDS, is_cooperative=False)

        if not self.ended.is_done:
            with suppress(RuntimeError):  # the event loop is closed
                self._loop.call_soon_threadsafe(rest)
                paused.wait(_PAUSE_SECONDS, is_cooperative=False)

    def leave_to_parent(self) -> None:
        """In a forked child, which lacks the thread, fail the inherited jobs. `net.forks` closes the sockets."""
        _of_the_parent.append(self)
        for job in self._jobs.copy():
            job.is_of_parent = True
            job.fail(RequestFailed("the process was forked during the call: only the parent gets its outcome"))
        self.ended.succeed(None)

    def _begin(self, job: Job[_Result], work: Work[_Result]) -> None:
        job.task = self._loop.create_task(work(self.connected.result()))
        job.task.add_done_callback(partial(self._end, job))

    def _end(self, job: Job[_Result], task: asyncio.Task[_Result]) -> None:
        job.task = None
        if task.cancelled():
            job.fail(RequestFailed(_WAS_CLOSED))
        elif (error := task.exception()) is not None:
            job.fail(error)
        else:
            job.succeed(task.result())

    def _run(self, connecting: AbstractAsyncContextManager[AsyncClient]) -> None:
        try:
            with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
                runner.run(self._serve(connecting))
        except BaseException as error:
            if self.connected.is_done:
                raise
            self.connected.fail(error)
        finally:
            for job in self._jobs.copy():
                job.fail(RequestFailed(_WAS_CLOSED))
            self.ended.succeed(None)

    async def _serve(self, connecting: AbstractAsyncContextManager[AsyncClient]) -> None:
        async with connecting as client:
            self.connected.succeed(client)
            await self._stop.wait()
