"""A mount's lease, with the open files and the locks held under it.

Every change names the lease. If it expires, because the mount was frozen or partitioned, it is replaced transparently.
If a process held a lock, however, others may have acquired it since, and it could guard any file. The mount then
refuses all changes, and reads of locked files, until every lost lock has been released.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final, NamedTuple

from quorate.files.calling import Steps
from quorate.files.client import R, refusal
from quorate.files.fuse.cluster import MOUNT, Cluster, log
from quorate.files.fuse.deferred import HOLDS_MAX
from quorate.files.fuse.gathering import Author
from quorate.files.fuse.volume_cache import ANY
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.limits import FILE_BYTES_MAX
from quorate.files.protocol.results import Attributes, HeldLock, Result

_RENEWALS_A_TERM: Final = 6


class Locker(NamedTuple):
    """A lock owner: the kernel's id of a process or open file, and whether it uses `flock` rather than `fcntl`."""

    owner: int
    is_flock: bool


class Lease:
    """A mount's lease, valid for *seconds* after each renewal. Before `begin`, the mount can only read."""

    def __init__(self, cluster: Cluster, seconds: int) -> None:
        self.clock: Final = cluster.clock
        self._cluster = cluster
        self._delegation = cluster.delegation
        self._seconds = seconds
        self._has_begun = False
        self._replacing = asyncio.Lock()
        self._held: set[int] = set()
        """The inodes that this mount holds open, including those not yet reported to the cluster."""
        self._removals = 0
        """Number of calls in flight that may unlink a file's last name."""
        self._lockers: dict[int, dict[Locker, int]] = {}
        """Lock owners and their handles, keyed by inode."""
        self.number = 0
        """The lease number, or 0 if there is no lease."""
        self.changes = 0
        """Number of finished calls that may have changed or locked a file."""
        self.epoch = 0
        """Incremented when locks are lost, and when the last lost lock is released.

        A change requested in one epoch is never made in another.
        """

    async def begin(self) -> None:
        """Begin a lease, and register the open files that still exist under it."""
        number = (await self._cluster.run_at_once(op.BeginLease(self._seconds), MOUNT)).number
        holds = [self._cluster.run(op.Hold(inode), lease=number) for inode in self._held]
        await asyncio.gather(*holds, return_exceptions=True)
        self.number, self._has_begun = number, True
        self._delegation.set_lease(number)

    async def keep(self) -> None:
        """Renew the lease until this is cancelled."""
        while True:
            await asyncio.sleep(self._seconds / _RENEWALS_A_TERM)
            number = 0
            try:
                if number := await self._current():
                    await self._cluster.run_at_once(op.RenewLease(self._seconds), MOUNT, lease=number)
            except OSError as error:
                if error.errno == errno.ETIME:
                    self._note_end(number)
                    with suppress(OSError):
                        await self._current()  # until then, another mount can remove the files that are open here

    async def end(self) -> None:
        """End the lease, releasing all holds and locks."""
        number, self.number, self._has_begun = self.number, 0, False
        self._delegation.set_lease(0)
        if number:
            with suppress(OSError):
                await self._cluster.run_at_once(op.EndLease(), MOUNT, lease=number)

    async def change(self, operation: op.Operation[R], author: Author, after: Steps = ()) -> R:
        """Run a mutating call under the lease. Raises EIO if its author may be relying on a lost lock."""
        async with self._holding_removed(operation):
            return (await self._run(operation, author, after))[0]

    async def ask(self, query: op.Query[R], inode: int, caller: Caller) -> R:
        """Run a query on a file. Raises EIO if a lock on it was lost, as others may have written since."""
        while inode in self._lockers:
            if not (number := self.number):
                raise refusal(errno.EIO)
            try:
                return await self._cluster.run(query, caller, lease=number)
            except OSError as error:
                if error.errno != errno.ETIME:
                    raise
                self._note_end(number)
        return await self._cluster.run(query, caller)

    # ---------------------------------------------------------------------------------------------- open files

    async def hold(self, inode: int) -> Attributes:
        """Hold a file so that it survives being unlinked, if there is a lease. Return its attributes."""
        if inode in self._held or not await self._current():
            file = await self._cluster.run(op.GetAttributes(inode))
            self._held.add(inode)
            return file
        if await self._delegation.acquire():
            await self._cluster.run(op.GetAttributes(inode))
            if self._can_defer() and not self._removals and (cached := self._cluster.cache.attributes(inode)):
                self._delegation.deferred.holds.add(inode)
                self._held.add(inode)
                return cached
        return await self._hold_after((), inode, Author(MOUNT, self.epoch))

    async def create(self, creation: op.Create, author: Author) -> Attributes:
        """Create a file and hold it open under the lease."""
        if self._can_defer() and author.epoch == self.epoch:
            file = await self._delegation.deferred.create(creation, author.caller)
            if file is not None:
                self._held.add(file.inode)
                return file
        return await self._hold_after([creation], op.FOUND, author)

    def _can_defer(self) -> bool:
        return self._delegation.is_valid and len(self._held) < HOLDS_MAX

    @asynccontextmanager
    async def _holding_removed(self, operation: op.Operation[Result]) -> AsyncIterator[None]:
        """Before an operation that may unlink an open file, make sure that the cluster knows the file is open."""
        match operation:
            case op.Unlink(directory, name) | op.Rename(new_directory=directory, new_name=name):
                victims = self._cluster.cache.named(directory, name) if self._delegation.is_valid else {ANY}
            case _:
                yield
                return
        self._removals += 1
        try:
            await self._delegation.deferred.send_holds(self._held if ANY in victims else victims)
            yield
        finally:
            self._removals -= 1

    async def _hold_after(self, steps: Steps, inode: int, author: Author) -> Attributes:
        if len(self._held) >= HOLDS_MAX:  # later the lease may have no room for them
            await self._delegation.deferred.send_holds(self._held)
        try:
            file = await self.change(op.Hold(inode), author, steps)
        except OSError as error:
            raise refusal(errno.ENFILE) if error.errno == errno.ENOLCK else error from None
        self._held.add(file.inode)
        return file

    async def release(self, inode: int) -> None:
        """Tell the cluster that a file is no longer open, so that it can be deleted once unlinked."""
        if inode in self._held:
            self._held.remove(inode)
            with suppress(OSError):  # then the hold has ended already
                was_deferred = await self._delegation.deferred.cancel_hold(inode)
                if not was_deferred:
                    await self.change(op.Release(inode), Author(MOUNT, self.epoch))
                await self._delegation.deferred.send_locks(inode)

    # --------------------------------------------------------------------------------------------------- locks

    def lockers(self, inode: int) -> dict[Locker, int]:
        """Return the possible lock owners of a file, each with the handle that it used."""
        return dict(self._lockers.get(inode, {}))

    async def lock(self, inode: int, lock: op.LockRange, handle: int) -> Attributes:
        """Acquire a lock and return the file's attributes at that moment. Raises EAGAIN on a conflict."""
        file = await self._lock_locally(inode, lock) or await self._lock_in_cluster(inode, lock)
        self._lockers.setdefault(inode, {})[Locker(lock.owner, lock.is_flock)] = handle
        return file

    async def _lock_locally(self, inode: int, lock: op.LockRange) -> Attributes | None:
        if lock.is_flock or not await self._delegation.acquire():
            return None
        if inode not in self._lockers:
            await self._delegation.deferred.delegate_locks(inode)
        if not self._can_grant(inode, lock):
            return None
        file = await self._cluster.run(op.GetAttributes(inode))
        if not self._can_grant(inode, lock):  # it was recalled meanwhile
            return None
        self._delegation.deferred.grant(inode, lock)
        return file

    def _can_grant(self, inode: int, lock: op.LockRange) -> bool:
        return self._delegation.is_valid and self._delegation.deferred.can_grant(inode, lock)

    async def conflict(self, inode: int, lock: op.LockRange, caller: Caller) -> HeldLock | None:
        """Return a lock that conflicts with *lock*, or None. Raises EIO like `ask`."""
        if self._can_grant(inode, lock):
            return None
        await self._delegation.deferred.send_locks(inode)
        return (await self.ask(op.GetLock(inode, lock), inode, caller)).lock

    async def _lock_in_cluster(self, inode: int, lock: op.LockRange) -> Attributes:
        await self._delegation.deferred.send_holds([inode])
        await self._delegation.deferred.send_locks(inode)
        while True:
            if not await self._current():
                raise refusal(errno.ENOLCK)
            author = Author(MOUNT, self.epoch)
            # The file is held already. Unlike a query, `Hold` lets the call have a token.
            file, number = await self._run(op.Hold(inode), author, after=[op.SetLock(inode, lock)])
            if number == self.number:  # else the lease ended while the answer was on its way
                return file

    async def wait(self, inode: int, lock: op.LockRange, *, is_waiting: bool) -> None:
        """Join or stay in the wait queue for a lock, or leave it if not *is_waiting*."""
        with suppress(OSError):  # queueing is optional
            await self.change(op.WaitForLock(inode, lock, is_waiting), Author(MOUNT, self.epoch))

    async def blocker(self, inode: int, lock: op.LockRange) -> HeldLock | None:
        """Return the lock that blocks a waiter. Unlike `ask`, always send the lease, which identifies the waiter."""
        await self._delegation.deferred.send_locks(inode)
        return (await self.change(op.GetLock(inode, lock), Author(MOUNT, self.epoch))).lock

    async def unlock(self, inode: int, locker: Locker, first: int = 0, last: int = FILE_BYTES_MAX) -> None:
        """Unlock a range. The owner is known to have no locks left only after it unlocks the whole file."""
        if locker not in self._lockers.get(inode, ()):
            return
        lock = op.LockRange(locker.owner, op.LockKind.UNLOCK, first, last, locker.is_flock)
        try:
            if self._can_grant(inode, lock):
                self._delegation.deferred.grant(inode, lock)
            else:
                await self._delegation.deferred.send_locks(inode)
                await self.change(op.SetLock(inode, lock), Author(MOUNT, self.epoch))
        except OSError:
            if self.number:  # else the lock is gone with the lease
                raise
        if (first, last) == (0, FILE_BYTES_MAX):
            self._forget(inode, locker)

    def _forget(self, inode: int, locker: Locker) -> None:
        del self._lockers[inode][locker]
        if not self._lockers[inode]:
            del self._lockers[inode]
        if not self._lockers and not self.number:
            self.epoch += 1

    # ------------------------------------------------------------------------------------------- a lease ends

    async def _run(self, operation: op.Operation[R], author: Author, after: Steps = ()) -> tuple[R, int]:
        """Run a call, retrying under a new lease if needed. Return the result and the lease number used."""
        while (number := await self._current()) and author.epoch == self.epoch:
            try:
                return await self._cluster.run(operation, author.caller, after, number), number
            except OSError as error:
                if error.errno != errno.ETIME:
                    raise
                self._note_end(number)
            finally:
                self.changes += bool(after) or not isinstance(operation, op.Hold | op.Release)
        raise refusal(errno.EIO)

    async def _current(self) -> int:
        """Return the lease number, replacing an ended lease if possible. 0 means that no changes are allowed."""
        async with self._replacing:
            if self._has_begun and not self.number and not self._lockers:
                await self.begin()
        return self.number

    def _note_end(self, number: int) -> None:
        if number != self.number:
            return
        self.number = 0
        self._delegation.set_lease(0)
        if self._lockers:
            self.epoch += 1
            remedy = "changes fail until the programs that had locks unlock or close these files"
            log.warning("locks-lost", extra={"fields": {"inodes": sorted(self._lockers), "remedy": remedy}})
