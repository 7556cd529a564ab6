"""Runs file service calls with bounded concurrency, and with retries that execute each change exactly once."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Sequence
from typing import Final

from quorate.errors import ClusterReplaced, PermissionDenied, RequestRefused
from quorate.files.client import AsyncFiles, R
from quorate.files.protocol.calls import Call, Caller
from quorate.files.protocol.operations import Operation
from quorate.files.protocol.results import Result

Steps = Sequence[Operation[Result]]

CALLS_MAX: Final = 48
"""Maximum number of concurrent calls. Each may be 1 MiB, and the client queues at most 64 MiB."""
_TRIES: Final = 8
_PAUSE_SECONDS: Final = 0.05
_ROOT: Final = Caller()


class Calls:
    """Runs one client's file service calls, raising the same errors as `AsyncFiles.run`."""

    def __init__(self, files: AsyncFiles) -> None:
        self._files = files
        self._room = asyncio.Semaphore(CALLS_MAX)

    async def run(self, operation: Operation[R], caller: Caller = _ROOT, after: Steps = (), lease: int = 0) -> R:
        """Run a call and return its result, waiting first if `CALLS_MAX` are in flight."""
        async with self._room:
            return await self.run_at_once(operation, caller, after, lease)

    async def run_at_once(self, operation: Operation[R], caller: Caller, after: Steps = (), lease: int = 0) -> R:
        """Like `run`, but exempt from the concurrency limit, for the few small calls that must not queue.

        If replicas close a session, its request's outcome is unknown. An idempotency token makes the retry safe.
        """
        token = b"" if Call(operation, after=tuple(after)).only_reads else secrets.token_bytes(16)
        tries = 0
        while True:
            try:
                return await self._files.run(operation, caller, after=after, lease=lease, token=token)
            except RequestRefused as error:
                tries += 1
                if isinstance(error, PermissionDenied | ClusterReplaced) or tries == _TRIES:
                    raise
            await asyncio.sleep(_PAUSE_SECONDS * tries)
