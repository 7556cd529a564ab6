"""The cluster as a mount calls it: without a time limit, each change once, and with an errno for every failure."""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import secrets
from collections.abc import Sequence
from typing import Final, TypeVar

from quorate.errors import PermissionDenied, RequestFailed, RequestRefused
from quorate.files.client import AsyncFiles
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.operations import Operation, Query
from quorate.files.protocol.results import Result

R = TypeVar("R", bound=Result)
Steps = Sequence[Operation[Result]]

MOUNT: Final = Caller()
"""The caller of what the mount does for itself, and of what needs no permission."""
CALLS_MAX: Final = 48
"""A call has up to 1 MiB, and the client refuses more once 64 MiB wait in it."""
_TRIES: Final = 8
_PAUSE_SECONDS: Final = 0.05

log: Final = logging.getLogger("quorate")


def refusal(number: int) -> OSError:
    """The error that a program shall get."""
    return OSError(number, os.strerror(number))


class Cluster:
    """Runs the calls of one mount."""

    def __init__(self, files: AsyncFiles) -> None:
        self._files = files
        self._room = asyncio.Semaphore(CALLS_MAX)

    async def run(self, operation: Operation[R], caller: Caller = MOUNT, after: Steps = (), lease: int = 0) -> R:
        """The result of a call, which may have to wait for others. Raises OSError."""
        async with self._room:
            return await self.run_at_once(operation, caller, after, lease)

    async def run_at_once(self, operation: Operation[R], caller: Caller, after: Steps = (), lease: int = 0) -> R:
        """The same for the few small calls that must not wait behind those of programs."""
        try:
            return await self._insist(operation, caller, after, lease)
        except RequestFailed as error:
            log.warning("call-failed", extra={"fields": {"operation": type(operation).__name__, "reason": str(error)}})
            raise refusal(errno.EACCES if isinstance(error, PermissionDenied) else errno.EIO) from error

    async def _insist(self, operation: Operation[R], caller: Caller, after: Steps, lease: int) -> R:
        """If replicas close a session, the outcome of its request is unknown. The token makes it safe to ask again."""
        token = b"" if isinstance(operation, Query) else secrets.token_bytes(16)
        tries = 0
        while True:
            try:
                return await self._files.run(operation, caller, after=after, lease=lease, token=token)
            except RequestRefused as error:
                tries += 1
                if isinstance(error, PermissionDenied) or tries == _TRIES:
                    raise
            await asyncio.sleep(_PAUSE_SECONDS * tries)
