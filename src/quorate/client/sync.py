"""The blocking client: an `AsyncClient` in a thread of its own. Any number of threads may use it at once.

A forked process has only the thread that forked it. The client's thread is missing there, so nobody would answer.
Therefore the first call in the child process starts a new thread, with its own links and sessions and the same key.
So a web server may connect before it starts its workers.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Coroutine
from concurrent.futures import CancelledError, Future
from contextlib import AbstractAsyncContextManager
from threading import Lock, Thread
from types import TracebackType
from typing import Any, Final, Self, TypeVar, overload
from weakref import WeakSet

import uvloop

from quorate.client.aio import CONNECT_SECONDS, INSPECT_SECONDS, AsyncClient, connect
from quorate.client.timeouts import INVOKE_SECONDS, WithDefault, timeout_of
from quorate.client.waiting import ClientLimits, Operation
from quorate.client.watches import Watch
from quorate.errors import QuorateError, RequestFailed
from quorate.objects.classes import NAMES
from quorate.objects.opened import Pending, call_of_all, deletion, open_object, results_of, written
from quorate.service_import import connecting

_Class = TypeVar("_Class")
_Result = TypeVar("_Result")
_SESSIONS: Final = ClientLimits().sessions


class Client:
    """The blocking client, made by `connect_sync`. It is a context manager, and is thread-safe."""

    def __init__(
        self, path: str | os.PathLike[str], sessions: int, wait_seconds: float, passphrase: str | None = None
    ) -> None:
        self._lock = Lock()
        self._is_closed = False
        self._is_forked = False
        """Whether this process was forked, and the client's thread is in the parent process only."""
        self._start(connect(path, sessions=sessions, wait_seconds=wait_seconds, passphrase=passphrase))
        _clients.add(self)

    def _start(self, connecting: AbstractAsyncContextManager[AsyncClient]) -> None:
        self._stop = asyncio.Event()
        self._started: Future[tuple[asyncio.AbstractEventLoop, AsyncClient]] = Future()
        self._thread = Thread(target=self._run, args=(connecting,), name="quorate", daemon=True)
        self._thread.start()
        try:
            self._loop, self._client = self._started.result()
        except QuorateError:
            self._thread.join()
            raise

    def invoke(self, operation: Operation, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """Have *operation* ordered and executed by a service of bytes, and return its result. *timeout* is in seconds;
        None waits for ever. Raises a `RequestFailed`, whose class says whether a retry is safe."""
        return self._call(lambda: self._client.invoke(operation, timeout))

    def query(self, operation: Operation, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """The result of *operation*, which only reads. The read is linearizable, and is ordered only if that is needed
        (see `AsyncClient.submit`)."""
        return self._call(lambda: self._client.query(operation, timeout))

    def open(self, cls: type[_Class], name: str, *, timeout: float | None = INVOKE_SECONDS) -> _Class:
        """The replicated object of this class and name (`quorate.replicated`). It need not be created: it begins with
        its defaults. Its methods run at the replicas. *timeout* is the default for its calls, in seconds; None waits
        for ever.

        Example: `cluster.open(Account, "alice").deposit(5)`"""
        return open_object(cls, name, self if timeout is INVOKE_SECONDS else WithDefault(self, timeout))

    def names(
        self, cls: type[Any], after: str | None = None, count: int = 1000, *, timeout: float | None = INVOKE_SECONDS
    ) -> list[str]:
        """Up to *count* names of the objects of a class, oldest first. For the next page, pass the last name as
        *after*."""
        call = call_of_all(cls, self, "", NAMES, (after, count))
        return self.together(call, timeout=timeout)[0]  # type: ignore[no-any-return]

    def delete(self, opened: object, *, timeout: float | None = INVOKE_SECONDS) -> bool:
        """Delete an object that `open` returned. Returns whether it was there. It begins with its defaults again."""
        return self.together(deletion(opened), timeout=timeout)[0]  # type: ignore[no-any-return]

    def together(self, *calls: Pending[Any], timeout: float | None = INVOKE_SECONDS) -> list[Any]:
        """Execute several calls as one atomic transaction, and return their results. If one raises, none has changed
        anything. Without *timeout*, the shortest holds with which one of the objects was opened.

        Example: `cluster.together(quorate.call(alice.withdraw, 5), quorate.call(bob.deposit, 5))`"""
        return results_of(calls, self.ask(*written(calls), timeout_of(calls, timeout)))

    @overload
    def watch(self, watched: Pending[_Result], *, timeout: float | None = None) -> Watch[_Result]: ...
    @overload
    def watch(self, watched: _Class, *, timeout: float | None = None) -> Watch[_Class]: ...
    def watch(self, watched: Any, *, timeout: float | None = None) -> Watch[Any]:
        """Yield the fields of an object, or the result of a call that only reads: at once, and after each change. A
        step that has waited *timeout* seconds raises `WatchTimeout`, and the watch stays usable. See
        `AsyncClient.watch`.

        Example: `for account in cluster.watch(alice): print(account.balance)`"""
        return Watch(watched, timeout, self._next_answer)

    def _next_answer(self, operation: bytes, known: bytes | None) -> Future[bytes]:
        return self._begin(lambda: self._client.next_answer(operation, known))

    def ask(self, operation: bytes, only_reads: bool, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """The answer to an operation on replicated objects."""
        return self._call(lambda: self._client.ask_later(operation, only_reads, timeout))

    async def ask_later(self, operation: bytes, only_reads: bool, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """The same for a caller in an event loop, which goes on meanwhile."""
        return await asyncio.wrap_future(self._begin(lambda: self._client.ask_later(operation, only_reads, timeout)))

    def inspect(self, replica_id: int, timeout: float = INSPECT_SECONDS) -> dict[str, object]:
        """What one replica says about itself. See `AsyncClient.inspect`."""
        return self._call(lambda: self._client.inspect(replica_id, timeout))

    def close(self) -> None:
        """Close the links. Calls that are in progress in other threads fail with RequestFailed."""
        with self._lock:
            if not self._is_closed and not self._is_forked:
                self._loop.call_soon_threadsafe(self._stop.set)
            self._is_closed = True
        self._thread.join()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    def _begin(self, start: Callable[[], Coroutine[Any, Any, _Result]]) -> Future[_Result]:
        """Run a coroutine in the client's thread. It sees the caller's context variables, and so its timeouts."""
        # Under the lock: what is handed over before `close` is started before the loop ends, and so gets an end.
        with self._lock:
            if self._is_closed:
                raise RequestFailed("the client is closed: connect again")
            if self._is_forked:
                self._start(self._client.again())
                self._is_forked = False
            return asyncio.run_coroutine_threadsafe(start(), self._loop)

    def _call(self, start: Callable[[], Coroutine[Any, Any, _Result]]) -> _Result:
        """Run a coroutine in the client's thread and wait for it."""
        future = self._begin(start)
        try:
            return future.result()
        except CancelledError:
            raise RequestFailed("the client was closed: the outcome is unknown") from None
        except BaseException:
            future.cancel()  # Ctrl-C in the calling thread
            raise

    def _note_fork(self) -> None:
        """This process was forked. Another thread of the parent may have held the lock just then."""
        self._lock = Lock()
        if not self._is_forked and not self._is_closed:
            self._is_forked = True
            _of_the_parent.append((self._loop, self._client))
            self._client.let_go()

    def _run(self, connecting: AbstractAsyncContextManager[AsyncClient]) -> None:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            runner.run(self._serve(connecting))

    async def _serve(self, connecting: AbstractAsyncContextManager[AsyncClient]) -> None:
        try:
            async with connecting as client:
                self._started.set_result((asyncio.get_running_loop(), client))
                await self._stop.wait()
        except BaseException as error:
            if self._started.done():
                raise
            self._started.set_exception(error)


_clients: Final[WeakSet[Client]] = WeakSet()
_of_the_parent: Final[list[object]] = []
"""Objects that the parent's threads go on using. They must not be freed here: both processes share the connections,
and that would end the parent's."""


def _note_fork() -> None:
    for client in list(_clients):
        client._note_fork()


os.register_at_fork(after_in_child=_note_fork)


def connect_sync(
    path: str | os.PathLike[str],
    *,
    sessions: int = _SESSIONS,
    wait_seconds: float = CONNECT_SECONDS,
    passphrase: str | None = None,
) -> Client:
    """Connect to the cluster of the client folder *path*. `connect` explains the arguments and the errors.

    Processes that are forked later may use the same client. Each connects anew with its first call.

    Example: `with quorate.connect_sync("quorate-data/client") as cluster: ...`"""
    connecting()
    return Client(path, sessions, wait_seconds, passphrase)
