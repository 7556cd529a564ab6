"""Holds and locks that a mount records only locally while it has a delegation.

The cluster learns of them before the delegation is returned. These calls never queue behind those of programs, which
may all be waiting for another mount's delegation.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from quorate.files.calling import Calls
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.limits import FILE_BYTES_MAX, RETURNED_LOCKS_MAX
from quorate.files.protocol.results import Attributes, Result

HOLDS_MAX: Final = 256
LOCKED_FILES_MAX: Final = 64
"""Limits on deferred holds and on locally locked files, which bound the calls needed to answer a recall."""
_GONE: Final = (errno.ETIME, errno.ESTALE, errno.ENOLCK)
"""Errors not worth a retry: the lease or file is gone, or the lease has too many open files and locks."""


class Deferred:
    """The open files (holds) and locks that a mount has not yet reported to the cluster, under one delegation."""

    def __init__(self, calls: Calls, lease: int) -> None:
        self.lease: Final = lease
        self.holds: Final[set[int]] = set()
        self._calls = calls
        self._sending = asyncio.Lock()
        self._creations: set[asyncio.Event] = set()
        self._requests: dict[int, list[op.LockRange]] = {}
        """Locally granted lock requests since the last full unlock, by inode. All of a file's requests have one
        owner.
        """
        self._contended: set[int] = set()
        """Contended files, whose locks the cluster grants."""
        self._is_returned = False

    async def create(self, creation: op.Create, caller: Caller) -> Attributes | None:
        """Create a file, recording it as open only locally. Return None, creating nothing, if that is not possible."""
        if len(self.holds) + len(self._creations) >= HOLDS_MAX:
            return None
        self._creations.add(done := asyncio.Event())
        try:
            check = op.CheckDelegation(creation.directory)
            file = (await self._calls.run_at_once(creation, caller, [check], self.lease)).file
        except OSError as error:
            if error.errno in (errno.EAGAIN, errno.ETIME):
                return None
            raise
        finally:
            self._creations.remove(done)
            done.set()
        self.holds.add(file.inode)
        return file

    async def send_holds(self, inodes: Collection[int]) -> None:
        """Tell the cluster to hold open those *inodes* that so far are recorded as open only locally."""
        if not self.holds.isdisjoint(inodes):
            async with self._sending:
                sent = sorted(self.holds.intersection(inodes))
                await asyncio.gather(*(self._send(op.Hold(inode)) for inode in sent))
                self.holds.difference_update(sent)

    async def cancel_hold(self, inode: int) -> bool:
        """Cancel a deferred hold. Return False if it was already sent to the cluster."""
        if inode not in self.holds:
            return False
        async with self._sending:
            was_deferred = inode in self.holds
            self.holds.discard(inode)
        return was_deferred

    async def delegate_locks(self, inode: int) -> None:
        """Ask the cluster for the right to grant a file's locks locally."""
        async with self._sending:
            known = self._contended.union(self._requests)
            if self._is_returned or inode in known or len(known) >= LOCKED_FILES_MAX:
                return
            self._requests[inode] = []
            self._contended.add(inode)
            with suppress(OSError):  # the outcome may be unknown, so the locks are returned in any case
                await self._calls.run_at_once(op.DelegateLocks(inode), Caller(), lease=self.lease)
                self._contended.remove(inode)

    def can_grant(self, inode: int, lock: op.LockRange) -> bool:
        """Whether this mount may grant *lock* locally, because no conflict is possible."""
        earlier = self._requests.get(inode)
        if earlier is None or inode in self._contended or lock.is_flock:
            return False
        return len(earlier) < RETURNED_LOCKS_MAX and all(one.owner == lock.owner for one in earlier)

    def grant(self, inode: int, lock: op.LockRange) -> None:
        """Grant a lock locally. Requires `can_grant`."""
        self._requests[inode].append(lock)
        if (lock.kind, lock.first, lock.last) == (op.LockKind.UNLOCK, 0, FILE_BYTES_MAX):
            self._requests[inode].clear()

    async def send_locks(self, inode: int) -> None:
        """Return a file's locally granted locks, and the right to grant them, to the cluster."""
        if inode in self._requests:
            await asyncio.shield(self._send_locks(inode, only_if_unlocked=False))

    async def return_unlocked(self) -> None:
        """Return the lock delegations of all unlocked files. Otherwise a crashed mount would leave them locked."""
        for inode in list(self._requests):
            await self._send_locks(inode, only_if_unlocked=True)

    async def return_delegation(self, root: int) -> None:
        """Flush deferred requests and return the delegation. Retry after an OSError."""
        self._is_returned = True
        for done in list(self._creations):
            await done.wait()
        await self.send_holds(self.holds)
        for inode in list(self._requests):
            await self.send_locks(inode)
        await self._send(op.ReturnDelegation(root))

    async def _send_locks(self, inode: int, *, only_if_unlocked: bool) -> None:
        async with self._sending:
            requests = self._requests.get(inode)
            if requests is None or (requests and only_if_unlocked):
                return
            is_contended = bool(requests) or inode in self._contended
            self._contended.add(inode)
            await self._send(op.ReturnLocks(inode, tuple(requests)))
            del self._requests[inode]
            if not is_contended:
                self._contended.remove(inode)

    async def _send(self, operation: op.Operation[Result]) -> None:
        try:
            await self._calls.run_at_once(operation, Caller(), lease=self.lease)
        except OSError as error:
            if error.errno not in _GONE:
                raise
