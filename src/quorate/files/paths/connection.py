"""A blocking connection to the file service that supports concurrent calls."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from copy import copy
from typing import Final, TypeVar, cast

from quorate.client.aio import AsyncClient
from quorate.client.client_thread import Job
from quorate.client.request_sizes import largest_operation
from quorate.client.sync import Client
from quorate.client.timeouts import seconds_to_send
from quorate.client.waiting import ClientLimits
from quorate.errors import PermissionDenied, RequestFailed, RequestRefused
from quorate.files.calling import CALLS_MAX, Calls, Steps
from quorate.files.client import AsyncFiles, R, refusal, this_process
from quorate.files.client import result_of as decode_result
from quorate.files.protocol.calls import Call, Caller, encode_call
from quorate.files.protocol.limits import TRANSFER_BYTES_MAX
from quorate.files.protocol.operations import Operation
from quorate.services.registry import FILES, need_service

_T = TypeVar("_T")

CALL_SECONDS: Final = 60.0
"""The default time limit of a call. It leaves room for several changes of the primary."""
_UNORDERED_READ_BYTES: Final = 128 << 10
"""Size of a read that replicas answer without ordering."""


class Connection(Client):
    """A blocking client of the file service. Like any `Client`, it is thread-safe and survives a fork.

    Calls run as *caller*, by default the user of this process."""

    def __init__(
        self, folder: str | os.PathLike[str], wait_seconds: float, timeout: float | None, caller: Caller | None = None
    ) -> None:
        super().__init__(folder, ClientLimits().sessions, wait_seconds=0)
        self._timeout, self._caller = timeout, caller
        self._calls: dict[AsyncClient, Calls] = {}
        """Call runners by client: a forked process has its own client."""
        configuration = self._thread.connected.result().configuration
        room = largest_operation(configuration) * 3 // 4  # the rest is for names and the caller's groups
        self.write_bytes: Final = min(1 << room.bit_length() - 1, TRANSFER_BYTES_MAX)
        self.read_bytes: Final = min(configuration.settings.reply_bytes_max // (2 * CALLS_MAX), _UNORDERED_READ_BYTES)
        try:
            need_service(folder, configuration.service, FILES, "access to files")
            self._call(lambda client: client.wait_connected(wait_seconds))
        except BaseException:
            self.close()
            raise

    def start(self, operation: Operation[R], after: Steps = ()) -> Job[R]:
        """Start a call. Its result raises OSError if the service refuses it.

        Cluster failures remain `RequestFailed`. A tree walk would treat an OSError as affecting one file, and silently
        skip the rest.
        """
        caller = self._caller or this_process()

        async def call(client: AsyncClient) -> R:
            if client not in self._calls:
                self._calls[client] = Calls(AsyncFiles(client, timeout=self._timeout))
            try:
                return await self._calls[client].run(operation, caller, after)
            except PermissionDenied as error:
                raise refusal(errno.EACCES, reason=str(error)) from None

        return self._begin(call)

    def run(self, operation: Operation[R], after: Steps = ()) -> R:
        """Run a call and wait for its result. For large reads, `start` is faster."""
        call = Call(operation, self._caller or this_process(), tuple(after))
        if call.only_reads:
            # A query needs no task, which costs more than sending it. `start` retries or translates a refusal.
            data, timeout = encode_call(call), seconds_to_send(self._timeout)
            with suppress(RequestRefused):
                query = self._hand_over(lambda thread: thread.submit(data, True, timeout))
                return cast(R, decode_result(_wait_for(query)))
        return _wait_for(self.start(operation, after))


def _wait_for(job: Job[_T]) -> _T:
    try:
        return result_of(job)
    finally:
        job.cancel()  # after Ctrl-C


def result_of(job: Job[_T]) -> _T:
    """Wait for the result of a call, or raise its error."""
    job.wait()
    if job.error is not None:
        raise detached(job.error)
    return job.result()


def detached(error: BaseException) -> BaseException:
    """Copy an error without its traceback.

    An error that is both stored and raised forms a reference cycle with the callers' frames, which keeps their files
    open.
    """
    return copy(error) if isinstance(error, OSError | RequestFailed) else error


@contextmanager
def about(path: bytes) -> Iterator[None]:
    """Set *path* as the filename of any OSError raised in the block. The service knows only inodes."""
    try:
        yield
    except OSError as error:
        if error.errno is not None:
            error.filename = os.fsdecode(path)
        raise
