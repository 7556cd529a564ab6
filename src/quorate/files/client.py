"""Typed calls of the file service, for asyncio and for threads."""

from __future__ import annotations

import asyncio
import errno
import os
import time
from collections.abc import Sequence
from typing import Final, TypeVar, cast

from quorate.client.aio import AsyncClient
from quorate.client.sync import Client
from quorate.errors import OperationFailed, RequestTimeout
from quorate.files.large_reads import LargeReads, is_large
from quorate.files.protocol.calls import Call, Caller, decode_answer, encode_answer, encode_call
from quorate.files.protocol.errors import Errno, Refused
from quorate.files.protocol.operations import Operation, Query
from quorate.files.protocol.results import Result

R = TypeVar("R", bound=Result)

_LATER: Final = encode_answer(Errno.EINPROGRESS)
_FIRST_PAUSE_SECONDS: Final = 0.01
_LONGEST_PAUSE_SECONDS: Final = 0.25


class _Retries:
    """Exponential backoff, within the timeout, for a call that waits for a delegation to be recalled."""

    def __init__(self, timeout: float | None) -> None:
        self.timeout = timeout
        """The time remaining for the next attempt."""
        self._deadline = None if timeout is None else time.monotonic() + timeout
        self._pause = _FIRST_PAUSE_SECONDS / 2

    def next_pause(self) -> float:
        self._pause = min(2 * self._pause, _LONGEST_PAUSE_SECONDS)
        if self._deadline is not None:
            self.timeout = self._deadline - time.monotonic() - self._pause
            if self.timeout <= 0:
                raise RequestTimeout("a mount has not returned its delegation in time; nothing has changed, so retry")
        return self._pause


class AsyncFiles:
    """An asyncio client of the file service. *client* comes from `quorate.connect`.

    Calls run as *caller*, by default the user of this process. *timeout* is in seconds; None waits indefinitely, like a
    hard mount. Concurrent calls may be executed in any order.
    """

    def __init__(self, client: AsyncClient, caller: Caller | None = None, timeout: float | None = None) -> None:
        self._client = client
        self._caller = caller or this_process()
        self._timeout = timeout
        self._large_reads = LargeReads(client, self._send)
        self._bulk: AsyncFiles | None = None

    async def run(
        self,
        operation: Operation[R],
        caller: Caller | None = None,
        *,
        after: Sequence[Operation[Result]] = (),
        lease: int = 0,
        token: bytes = b"",
    ) -> R:
        """Execute *operation* and return its result.

        *caller* overrides the default user. The operations in *after* run first, in the same transaction. A non-zero
        *lease* must be active. With a *token*, repeating a recent call returns its answer without executing it again.

        Raises OSError with the service's errno, in which case nothing has changed. Raises `RequestFailed` if the
        cluster fails; its subclass tells whether a retry is safe.
        """
        call = Call(operation, caller or self._caller, tuple(after), lease, token)
        return cast(R, await (self._large_reads.read(call) if is_large(call) else self._send(call)))

    async def next_result(self, query: Query[R], known: R, *, lease: int = 0) -> R:
        """Wait until the result of *query* differs from *known*, and return it.

        Raises like `run`, but never times out.
        """
        call = Call(query, self._caller, lease=lease)
        return cast(R, result_of(await self._client.next_answer(encode_call(call), encode_answer(known))))

    def bulk(self) -> AsyncFiles:
        """Return an `AsyncFiles` that uses the client's connection for bulk traffic."""
        client = self._client.bulk()
        if self._bulk is None and client is not self._client:
            self._bulk = AsyncFiles(client, self._caller, self._timeout)
        return self if self._bulk is None or client is self._client else self._bulk

    async def _send(self, call: Call) -> Result:
        send = self._client.query if call.only_reads else self._client.invoke
        data, retries = encode_call(call, can_wait=not call.only_reads), _Retries(self._timeout)
        while (answer := await send(data, retries.timeout)) == _LATER:
            await asyncio.sleep(retries.next_pause())
        return result_of(answer)


class Files:
    """The blocking, thread-safe counterpart of `AsyncFiles`. *client* comes from `quorate.connect_sync`."""

    def __init__(self, client: Client, caller: Caller | None = None, timeout: float | None = None) -> None:
        self._client = client
        self._caller = caller or this_process()
        self._timeout = timeout

    def run(
        self,
        operation: Operation[R],
        caller: Caller | None = None,
        *,
        after: Sequence[Operation[Result]] = (),
        lease: int = 0,
        token: bytes = b"",
    ) -> R:
        """Execute *operation* and return its result. Arguments and errors are as for `AsyncFiles.run`."""
        call = Call(operation, caller or self._caller, tuple(after), lease, token)
        send = self._client.query if call.only_reads else self._client.invoke
        data, retries = encode_call(call, can_wait=not call.only_reads), _Retries(self._timeout)
        while (answer := send(data, retries.timeout)) == _LATER:
            time.sleep(retries.next_pause())
        return cast(R, result_of(answer))


def this_process() -> Caller:
    """The user and the groups of this process."""
    return Caller(os.geteuid(), os.getegid(), tuple(os.getgroups()))


def refusal(number: int, path: bytes | None = None, reason: str | None = None) -> OSError:
    """Create the OSError subclass for errno *number*, with an optional path and message."""
    return OSError(number, reason or os.strerror(number), None if path is None else os.fsdecode(path))


def result_of(answer: bytes) -> Result:
    """Decode an answer. Raises OSError with this platform's errno for a refusal, and OperationFailed if malformed."""
    try:
        return decode_answer(answer)
    except Refused as refused:
        raise refusal(getattr(errno, refused.errno.name)) from None
    except ValueError:
        raise OperationFailed(f'the answer {answer[:40]!r} is not from the service "files"') from None
