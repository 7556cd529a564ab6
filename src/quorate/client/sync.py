"""The blocking client: an `AsyncClient` in a thread of its own. Any number of threads may use it at once.

A forked process has only the thread that forked it. The client's thread is missing there, so nobody would answer.
Therefore the first call in the child process starts a new thread, with its own links and sessions and the same key.
So a web server may connect before it starts its workers.
"""

from __future__ import annotations

import atexit
import os
import sys
import warnings
from collections.abc import Callable, Sequence
from functools import partial
from types import TracebackType
from typing import Any, Final, Self, TypeVar, overload
from weakref import WeakSet

from quorate.client.aio import CONNECT_SECONDS, INSPECT_SECONDS
from quorate.client.client_thread import ClientThread, Job, Work
from quorate.client.from_folder import connect
from quorate.client.tails import Tail
from quorate.client.timeouts import INVOKE_SECONDS, WithDefault, seconds_to_send, timeout_of
from quorate.client.waiting import CLOSED, ClientLimits, Operation, bytes_of
from quorate.client.watches import Watch
from quorate.contract.idempotency_key import refuse_key
from quorate.errors import RequestFailed
from quorate.host.service_import import connecting
from quorate.host.thread_bridge import real_reentrant_lock, refuse_at_exit
from quorate.objects.containers import Cursor
from quorate.objects.proxy.opened import Pending, calls_for_names, deletion, open_object, perform
from quorate.proofs.receipt import Receipt

_Class = TypeVar("_Class")
_Result = TypeVar("_Result")
_SESSIONS: Final = ClientLimits().sessions
_STOP_SECONDS: Final = 5.0
last_calls: Final[list[Callable[[], None]]] = []
"""Functions that run after all `atexit` handlers, while clients still work. They must not raise."""
_IN_OWN_THREAD: Final = (
    "the garbage collector has run a finalizer in the client's own thread, which cannot wait for itself, so nothing "
    "was sent: make this call before the object is dropped"
)


class Client:
    """The blocking client, made by `connect_sync`. It is a context manager. Threads and greenlets may share it."""

    def __init__(
        self, path: str | os.PathLike[str], sessions: int, wait_seconds: float, passphrase: str | None = None
    ) -> None:
        self._lock = real_reentrant_lock()
        self._is_closed = True  # until it has connected
        self._is_forked = False
        """Whether this process was forked, and the client's thread is in the parent process only."""
        self._thread = ClientThread(connect(path, sessions=sessions, wait_seconds=wait_seconds, passphrase=passphrase))
        try:
            self._thread.connected.result()
        except BaseException:
            self._thread.stop()  # after Ctrl-C it is still connecting
            raise
        self._is_closed = False
        _clients.add(self)

    def invoke(self, operation: Operation, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """Execute *operation* on a service of bytes, and return its result.

        *timeout* is in seconds; None waits for ever. Raises a `RequestFailed`, whose class says whether a retry is
        safe, or TypeError if *operation* is not bytes, or in a `quorate.once` block.
        """
        refuse_key()
        return self._submit(bytes_of(operation), False, seconds_to_send(timeout))

    def query(self, operation: Operation, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """Execute the read-only *operation*, and return its result.

        The read is linearizable, and skips ordering when it can (see `AsyncClient.submit`). *timeout* and errors are as
        for `invoke`.
        """
        return self._submit(bytes_of(operation), True, seconds_to_send(timeout))

    def open(self, cls: type[_Class], name: str, *, timeout: float | None = INVOKE_SECONDS) -> _Class:
        """Return a proxy for the object *name* of the replicated class *cls*. Its methods run on the replicas.

        Objects need not be created: a new one starts with its defaults. *timeout* is the default for its calls, in
        seconds; None waits for ever.

        Example: `cluster.open(Account, "alice").deposit(5)`
        """
        return open_object(cls, name, self if timeout is INVOKE_SECONDS else WithDefault(self, timeout))

    def names(
        self,
        cls: type[Any],
        after: str | None = None,
        count: int | None = None,
        *,
        timeout: float | None = INVOKE_SECONDS,
    ) -> list[str]:
        """Return the names of the objects of *cls*, oldest first, and at most *count* of them.

        For the next page, pass the last name as *after*. Without *count*, each thousand names take one call. *timeout*
        and request failures are as for `invoke`.
        """
        names: list[str] = []
        for call in calls_for_names(cls, self, names, after, count):
            names += self.together(call, timeout=timeout)[0]
        return names

    def delete(self, opened: object, *, timeout: float | None = INVOKE_SECONDS) -> bool:
        """Delete an object returned by `open`, and return whether it existed.

        If it is used again, it starts with its defaults. *timeout* and request failures are as for `invoke`.
        """
        return self.together(deletion(opened), timeout=timeout)[0]  # type: ignore[no-any-return]

    def together(self, *calls: Pending[Any], timeout: float | None = INVOKE_SECONDS) -> list[Any]:
        """Execute *calls*, built with `quorate.call`, as one atomic transaction. Return their results in order.

        If a call raises, all are rolled back and its exception is raised here. *timeout* defaults to the shortest that
        was passed to `open` for these objects. Request failures are as for `invoke`.

        Example: `cluster.together(quorate.call(alice.withdraw, 5), quorate.call(bob.deposit, 5))`
        """
        return perform(calls, partial(self.ask, timeout=timeout_of(calls, timeout)))

    @overload
    def with_receipt(self, call: Pending[_Result], *, timeout: float | None = ...) -> tuple[_Result, Receipt]: ...
    @overload
    def with_receipt(self, call: Operation, *, timeout: float | None = ...) -> tuple[bytes, Receipt]: ...
    @overload
    def with_receipt(
        self, call: Sequence[Pending[Any]], *, timeout: float | None = ...
    ) -> tuple[list[Any], Receipt]: ...
    def with_receipt(self, call: Any, *, timeout: float | None = INVOKE_SECONDS) -> tuple[Any, Receipt]:
        """Execute *call*, and return its result and a `Receipt` that proves both to a third party.

        See `AsyncClient.with_receipt` for the arguments and errors.

        Example: `balance, receipt = cluster.with_receipt(quorate.call(alice.deposit, 5))`
        """
        return self._call(lambda client: client.with_receipt(call, timeout=timeout))

    @overload
    def watch(self, watched: Pending[_Result], *, timeout: float | None = None) -> Watch[_Result]: ...
    @overload
    def watch(self, watched: _Class, *, timeout: float | None = None) -> Watch[_Class]: ...
    def watch(self, watched: Any, *, timeout: float | None = None) -> Watch[Any]:
        """Return an iterator that yields the current value of *watched*, and a new value after each change.

        *watched* is an object from `open`, or a read-only `quorate.call`. Waiting more than *timeout* seconds for a
        value raises `WatchTimeout`, and the iterator stays usable. See `AsyncClient.watch`.

        Example: `for account in cluster.watch(alice): print(account.balance)`
        """
        return Watch(watched, timeout, self._next_answer)

    def tail(
        self,
        method: Callable[..., tuple[_Result, Cursor]],
        cursor: Cursor | None,
        /,
        *arguments: Any,
        timeout: float | None = None,
    ) -> Tail[_Result]:
        """Return an iterator over the pages of a `Log` after *cursor*, each with its cursor. At the end it waits, like
        `watch`. *method* is marked with `quorate.reads`, takes a cursor and *arguments*, and returns `Log.since`.

        Example: `for changes, cursor in cluster.tail(stock.changes_since, cursor): store(changes, cursor)`
        """
        return Tail(lambda call: self.watch(call, timeout=timeout), method, cursor, arguments)

    def _next_answer(self, operation: bytes, known: bytes | None) -> Job[bytes]:
        return self._begin(lambda client: client.next_answer(operation, known))

    async def next_answer(self, operation: bytes, known: bytes | None) -> bytes:
        """As `AsyncClient.next_answer`, for a caller in an event loop."""
        job = self._next_answer(operation, known)
        try:
            await job.wait_in_task()
        finally:
            job.cancel()
        return job.result()

    def ask(self, operation: bytes, only_reads: bool, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """Execute an encoded operation on replicated objects, and return the encoded answer."""
        return self._submit(operation, only_reads, seconds_to_send(timeout))

    async def ask_later(self, operation: bytes, only_reads: bool, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """Like `ask`, without blocking the caller's event loop."""
        job = self._begin(lambda client: client.ask_later(operation, only_reads, timeout))
        try:
            await job.wait_in_task()
        finally:
            job.cancel()
        return job.result()

    def inspect(self, replica_id: int, timeout: float = INSPECT_SECONDS) -> dict[str, object]:
        """Return one replica's status report, which no other replica confirms.

        Raises RequestTimeout after *timeout* seconds, or RequestRefused if there is no such replica.
        """
        return self._call(lambda client: client.inspect(replica_id, timeout))

    def close(self) -> None:
        """Close the links. Calls that are in progress in other threads fail with RequestFailed."""
        if sys.is_finalizing():  # the client's thread runs no more, and may have left the lock held
            return
        with self._lock:
            if not self._is_closed and not self._is_forked:
                self._thread.stop()
            self._is_closed = True
        if not self._thread.is_current():
            self._thread.ended.wait()

    def __del__(self) -> None:
        """Close a dropped client without waiting, as the garbage collector may run in any thread."""
        if not (getattr(self, "_is_closed", True) or self._is_forked or sys.is_finalizing()):
            self._is_closed = True
            _stopping.add(self._thread)
            self._thread.stop()
            warnings.warn("unclosed quorate.Client: use `with`, or call close()", ResourceWarning, 2, source=self)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    def _begin(self, work: Work[_Result]) -> Job[_Result]:
        """Run a coroutine in the client's thread."""
        return self._hand_over(lambda thread: thread.begin(work))

    def _hand_over(self, start: Callable[[ClientThread], Job[_Result]]) -> Job[_Result]:
        refuse_at_exit()
        if self._thread.is_current():
            raise RequestFailed(_IN_OWN_THREAD)
        # The lock ensures that a job submitted before `close` starts before the loop ends, and so finishes.
        with self._lock:
            if self._is_closed:
                raise RequestFailed(CLOSED)
            if self._is_forked:
                thread = ClientThread(self._thread.connected.result().again())
                thread.connected.wait(is_cooperative=False)  # it does not wait for the network
                thread.connected.result()
                self._thread, self._is_forked = thread, False
            return start(self._thread)

    def _call(self, work: Work[_Result]) -> _Result:
        """Run a coroutine in the client's thread and wait for it."""
        return _result_of(self._begin(work))

    def _submit(self, operation: bytes, only_reads: bool, timeout: float | None) -> bytes:
        return _result_of(self._hand_over(lambda thread: thread.submit(operation, only_reads, timeout)))

    def _note_fork(self) -> None:
        """Reset the client in a forked child. The lock is replaced, as a thread of the parent may have held it."""
        self._lock = real_reentrant_lock()
        if not self._is_forked:
            self._is_forked = True
            self._thread.leave_to_parent()


def _result_of(job: Job[_Result]) -> _Result:
    try:
        return job.result()
    finally:
        job.cancel()  # after Ctrl-C, or a timeout of gevent


_clients: Final[WeakSet[Client]] = WeakSet()
_stopping: Final[WeakSet[ClientThread]] = WeakSet()
"""The threads of garbage-collected clients, which may still be shutting down."""


def _note_fork() -> None:
    _stopping.clear()
    for client in list(_clients):
        client._note_fork()


class _Exit:
    """Pauses all client threads just before the interpreter ends them. Any `atexit` handler may still use a client, so
    this happens in `__del__`, when `atexit` drops its handlers after running the last one.
    """

    def __call__(self) -> None:
        pass

    def __del__(self) -> None:
        for call in last_calls:
            call()
        for client in list(_clients):
            client._thread.pause()
        for thread in list(_stopping):
            thread.ended.wait(_STOP_SECONDS, is_cooperative=False)


os.register_at_fork(after_in_child=_note_fork)
atexit.register(_Exit())


def connect_sync(
    path: str | os.PathLike[str],
    *,
    sessions: int = _SESSIONS,
    wait_seconds: float = CONNECT_SECONDS,
    passphrase: str | None = None,
) -> Client:
    """Connect to the cluster of the client folder *path*, and return a blocking `Client`.

    The arguments are as for `connect`. Raises ConfigurationError if the folder is invalid, or ClusterUnreachable if too
    few replicas connect within *wait_seconds*.

    Processes that are forked later may use the same client. Each connects anew with its first call.

    Example: `with quorate.connect_sync("quorate-data/client") as cluster: ...`
    """
    connecting()
    return Client(path, sessions, wait_seconds, passphrase)
