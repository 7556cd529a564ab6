"""Acquires, renews and returns a mount's delegation: its right to cache a volume (docs/internals/delegations.md)."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from quorate.errors import RequestFailed
from quorate.files.calling import Calls
from quorate.files.client import AsyncFiles
from quorate.files.fuse.clock import Clock
from quorate.files.fuse.deferred import Deferred
from quorate.files.fuse.volume_cache import VolumeCache
from quorate.files.fuse.wire import SECOND
from quorate.files.protocol import operations as op
from quorate.files.protocol import results
from quorate.files.protocol.calls import Caller

IDLE_SECONDS: Final = 5
RENEWAL_SECONDS: Final = 2
_RETRY_SECONDS: Final = 3
_UNAVAILABLE_SECONDS: Final = 30
"""Retry delay when delegations are disabled or too short to be useful."""


def usable_time(granted: results.Delegation, wall_time: int, skew: int) -> int:
    """Return how many nanoseconds a delegation is safe to use, counted from *wall_time*, when it was requested.

    The agreed time can jump to *skew* ahead of the real time, also if it was behind when the delegation was granted."""
    return granted.ends - skew - max(granted.begins, wall_time)


class Delegation:
    """A mount's right to cache its volume, valid only while `keep` runs. *skew_ms* is the setting `clock_skew_ms`."""

    def __init__(self, calls: Calls, files: AsyncFiles, clock: Clock, cache: VolumeCache, skew_ms: int) -> None:
        self._skew = skew_ms * SECOND // 1000
        self._calls = calls
        self._files = files
        self._clock = clock
        self._cache = cache
        self.deferred = Deferred(calls, 0)
        self._valid_until = self._used_at = 0
        self._is_wanted = asyncio.Event()
        self._is_decided = asyncio.Event()
        """Wakes waiting queries when a delegation request succeeds or fails."""
        self._is_decided.set()

    @property
    def is_valid(self) -> bool:
        """Whether the delegation is in force, so that the cache may be used."""
        return self._clock.uptime() < self._valid_until

    def set_lease(self, lease: int) -> None:
        """Switch to a new lease, or to none if it is 0. This ends the current delegation."""
        self._valid_until, self.deferred = 0, Deferred(self._calls, lease)

    async def acquire(self) -> bool:
        """Request the delegation if needed, and return whether it is valid."""
        self._used_at = self._clock.uptime()
        if not self.is_valid and not self._is_decided.is_set():
            self._is_wanted.set()
            await self._is_decided.wait()
        return self.is_valid

    async def keep(self, root: int) -> None:
        """Background task: obtain, renew and return the delegation of volume *root* as `acquire` demands."""
        while True:
            self._is_wanted.clear()
            self._is_decided.clear()
            try:
                await self._is_wanted.wait()
                deferred = self.deferred
                pause, must_return = await self._hold(root, deferred)
            finally:
                self._valid_until = 0
                self._is_decided.set()
            if pause:  # after a return for idleness, the next grant may confirm the cache
                self._cache.clear()
            if must_return:
                await self._return(root, deferred)
            await asyncio.sleep(pause)

    async def _hold(self, root: int, deferred: Deferred) -> tuple[float, bool]:
        """Acquire and renew the delegation until it is recalled, idle or lost.

        Return the seconds until the next attempt, and whether the cluster may have granted it.
        """
        recall = None
        try:
            while deferred.lease and deferred is self.deferred:
                if not await self._renew(root, deferred):
                    return _UNAVAILABLE_SECONDS, True
                recall = recall or asyncio.create_task(self._until_recalled(root, deferred.lease))
                left = (self._valid_until - self._clock.uptime()) / SECOND
                await asyncio.wait([recall], timeout=min(RENEWAL_SECONDS, left / 2))
                if recall.done():
                    break
                if self._clock.uptime() > self._used_at + IDLE_SECONDS * SECOND:
                    return 0, True
                await deferred.return_unlocked()
        except BlockingIOError:
            pass
        except OSError as error:
            return _UNAVAILABLE_SECONDS, recall is not None or isinstance(error.__cause__, RequestFailed)
        finally:
            if recall is not None:
                recall.cancel()
        return _RETRY_SECONDS, recall is not None

    async def _renew(self, root: int, deferred: Deferred) -> bool:
        """Acquire or renew the delegation. Return whether it is usable."""
        asked_at, wall_time = self._clock.uptime(), self._clock.wall_time()
        granted = await self._calls.run_at_once(op.Delegate(root), Caller(), lease=deferred.lease)
        if not granted.is_unchanged:
            self._cache.clear()
        usable = usable_time(granted, wall_time, self._skew)
        if usable < SECOND or deferred is not self.deferred:
            return False
        self._valid_until = asked_at + usable
        self._is_decided.set()
        self._is_decided.clear()
        return True

    async def _until_recalled(self, root: int, lease: int) -> None:
        with suppress(OSError, RequestFailed):
            await self._files.next_result(op.CheckDelegation(root), results.Done(), lease=lease)
        self._valid_until = 0

    async def _return(self, root: int, deferred: Deferred) -> None:
        while deferred is self.deferred:
            try:
                await deferred.return_delegation(root)
            except OSError:
                await asyncio.sleep(_RETRY_SECONDS)
            else:
                if deferred is self.deferred:
                    self.set_lease(deferred.lease)
