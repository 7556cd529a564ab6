"""A mount's access to the cluster: calls have no timeout, and every failure becomes an errno."""

from __future__ import annotations

import asyncio
import errno
import logging
from contextlib import suppress
from typing import Final, cast

from msgspec.structs import replace

from quorate.errors import PermissionDenied, RequestFailed
from quorate.files.calling import Calls, Steps
from quorate.files.client import AsyncFiles, R, refusal
from quorate.files.fuse.clock import Clock
from quorate.files.fuse.delegation import Delegation
from quorate.files.fuse.listings import page_query
from quorate.files.fuse.volume_cache import QUERIES, VolumeCache
from quorate.files.protocol.calls import Call, Caller
from quorate.files.protocol.errors import Errno
from quorate.files.protocol.limits import DELEGATION_SECONDS
from quorate.files.protocol.operations import BeginLease, Delegate, Lookup, Operation, ReadDirectory, RenewLease
from quorate.files.protocol.results import Result

MOUNT: Final = Caller()
"""The identity for the mount's own calls, and for those that need no permission check."""
SILENCE_SECONDS: Final = DELEGATION_SECONDS + 5
"""Longest response time of a healthy cluster, allowing for a view change or a delegation's expiry."""

log: Final = logging.getLogger("quorate")


class Cluster(Calls):
    """Runs the calls of one mount. They raise only OSError."""

    def __init__(self, files: AsyncFiles, clock_skew_ms: int = 0) -> None:
        super().__init__(files)
        self.clock: Final = Clock()
        self.cache: Final = VolumeCache()
        self.delegation: Final = Delegation(self, files, self.clock, self.cache, clock_skew_ms)
        self.answers = 0
        """Number of successful calls, excluding renewals."""
        self._is_silent = False

    async def run(self, operation: Operation[R], caller: Caller = MOUNT, after: Steps = (), lease: int = 0) -> R:
        """Run a call and return its result. Under a delegation, a query is served from the cache if possible."""
        if isinstance(operation, QUERIES) and not after and await self.delegation.acquire():
            outcome = await self._from_cache(operation, caller)
            if isinstance(outcome, Errno):
                raise refusal(outcome.value)
            if outcome is not None:
                self.clock.learn(operation, outcome, self.clock.uptime())
                return cast(R, outcome)
            return cast(R, await super().run(_with_attributes(operation), caller, lease=lease))
        return await super().run(operation, caller, after, lease)

    async def _from_cache(self, query: Operation[Result], caller: Caller) -> Result | Errno | None:
        outcome = self.cache.answer(query, caller)
        if outcome is None and isinstance(query, Lookup) and self.cache.start_prefetch(query.directory):
            with suppress(OSError):  # the lookup reports its own error
                await self.run(page_query(query.directory))
            return self.cache.answer(query, caller) if self.delegation.is_valid else None
        return outcome

    async def run_at_once(self, operation: Operation[R], caller: Caller, after: Steps = (), lease: int = 0) -> R:
        with self.cache.sending(Call(operation, caller, tuple(after))) as pending:
            try:
                result = await self._call(operation, caller, after, lease)
            except BaseException as error:
                is_refusal = isinstance(error, OSError) and not isinstance(error.__cause__, RequestFailed)
                if pending.changes and not is_refusal:  # its outcome is unknown
                    self.cache.clear()
                elif isinstance(error, FileNotFoundError):
                    self.cache.fill_missing(pending)
                raise
            if pending.changes:
                self.cache.update(pending, result)
            elif self.delegation.is_valid:
                self.cache.fill(pending, result)
        return result

    async def _call(self, operation: Operation[R], caller: Caller, after: Steps, lease: int) -> R:
        timer = asyncio.get_running_loop().call_later(SILENCE_SECONDS, self._note_silence)
        asked_at = self.clock.uptime()
        try:
            result = await super().run_at_once(operation, caller, after, lease)
        except RequestFailed as error:
            is_denied = isinstance(error, PermissionDenied)
            if not (is_denied and isinstance(operation, BeginLease)):  # how a mount learns that its key is read-only
                fields = {"operation": type(operation).__name__, "reason": str(error)}
                log.warning("call-failed", extra={"fields": fields})
            raise refusal(errno.EACCES if is_denied else errno.EIO) from error
        finally:
            timer.cancel()
        self.answers += not isinstance(operation, RenewLease | Delegate)
        self.clock.learn(operation, result, asked_at)
        if self._is_silent:
            self._is_silent = False
            log.warning("cluster-answers-again")
        return result

    def _note_silence(self) -> None:
        if not self._is_silent:
            self._is_silent = True
            remedy = "programs wait; `quorate doctor` says why. After a restore, mount again"
            log.warning("cluster-does-not-answer", extra={"fields": {"remedy": remedy}})


def _with_attributes(query: Operation[Result]) -> Operation[Result]:
    """Make a directory listing fetch attributes too, since lookups of its names usually follow."""
    return replace(query, with_attributes=True) if isinstance(query, ReadDirectory) else query
