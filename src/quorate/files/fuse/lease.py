"""A mount's lease, with the files that it holds and the locks that programs have under it.

Every change names the lease. If the lease has ended, because the mount was frozen or cut off, a new one takes its
place, and programs notice nothing. But if a program had a lock, others may have taken it since, and nobody knows which
files it guards. Then the mount changes nothing, and reads no locked file, until every lost lock is given up.
"""

from __future__ import annotations

import asyncio
import errno
from contextlib import suppress
from typing import Final, NamedTuple

from quorate.files.calling import Steps
from quorate.files.client import R, refusal
from quorate.files.fuse.cluster import MOUNT, Cluster, log
from quorate.files.fuse.gathering import Author
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.limits import FILE_BYTES_MAX
from quorate.files.protocol.results import Attributes, HeldLock

_RENEWALS_A_TERM: Final = 6


class Locker(NamedTuple):
    """A process or an open file that may have locks."""

    owner: int
    is_flock: bool


class Lease:
    """Lasts *seconds* after each renewal. Until `begin` there is none, and the mount can only read."""

    def __init__(self, cluster: Cluster, seconds: int) -> None:
        self.clock: Final = cluster.clock
        self._cluster = cluster
        self._seconds = seconds
        self._has_begun = False
        self._replacing = asyncio.Lock()
        self._held: set[int] = set()
        self._lockers: dict[int, dict[Locker, int]] = {}
        """By inode: who has locks on it, and through which handle."""
        self.number = 0
        """0: there is none now."""
        self.changes = 0
        """How many calls have ended that may have changed or locked a file."""
        self.epoch = 0
        """It grows when locks are lost, and when the last of them is given up. A change that was asked for in one epoch
        is never made in another."""

    async def begin(self) -> None:
        """Begin a lease, and hold the open files under it, as far as they still exist."""
        number = (await self._cluster.run_at_once(op.BeginLease(self._seconds), MOUNT)).number
        holds = [self._cluster.run(op.Hold(inode), lease=number) for inode in self._held]
        await asyncio.gather(*holds, return_exceptions=True)
        self.number, self._has_begun = number, True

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
        """Give up all files and locks."""
        number, self.number, self._has_begun = self.number, 0, False
        if number:
            with suppress(OSError):
                await self._cluster.run_at_once(op.EndLease(), MOUNT, lease=number)

    async def change(self, operation: op.Operation[R], author: Author, after: Steps = ()) -> R:
        """The result of a call that changes something. Raises EIO if its author may count on a lost lock."""
        return (await self._run(operation, author, after))[0]

    async def ask(self, query: op.Query[R], inode: int, caller: Caller) -> R:
        """The result of a query about a file. Raises EIO if a lock on it is lost, as others may have written since."""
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
        """Let a file outlive its last name, if there is a lease."""
        if inode in self._held or not await self._current():
            file = await self._cluster.run(op.GetAttributes(inode))
            self._held.add(inode)
            return file
        return await self.hold_after((), inode, Author(MOUNT, self.epoch))

    async def hold_after(self, steps: Steps, inode: int, author: Author) -> Attributes:
        """Hold a file in one call with the *steps* that make it."""
        try:
            file = await self.change(op.Hold(inode), author, steps)
        except OSError as error:
            raise refusal(errno.ENFILE) if error.errno == errno.ENOLCK else error from None
        self._held.add(file.inode)
        return file

    async def release(self, inode: int) -> None:
        """Hold a file no more."""
        if inode in self._held:
            self._held.remove(inode)
            with suppress(OSError):  # then the hold has ended already
                await self.change(op.Release(inode), Author(MOUNT, self.epoch))

    # --------------------------------------------------------------------------------------------------- locks

    def lockers(self, inode: int) -> dict[Locker, int]:
        """Who may have locks on a file, and through which handle."""
        return dict(self._lockers.get(inode, {}))

    async def lock(self, inode: int, lock: op.LockRange, handle: int) -> Attributes:
        """Take a lock, or raise EAGAIN. Returns how the file is then."""
        while True:
            if not await self._current():
                raise refusal(errno.ENOLCK)
            author = Author(MOUNT, self.epoch)
            # The file is held already. Unlike a query, `Hold` lets the call have a token.
            file, number = await self._run(op.Hold(inode), author, after=[op.SetLock(inode, lock)])
            if number == self.number:  # else the lease ended while the answer was on its way
                self._lockers.setdefault(inode, {})[Locker(lock.owner, lock.is_flock)] = handle
                return file

    async def wait(self, inode: int, lock: op.LockRange, *, is_waiting: bool) -> None:
        """Take or renew a place in the queue for a lock, or give it up."""
        with suppress(OSError):  # a waiter can do without a place, and has to before state format 4
            await self.change(op.WaitForLock(inode, lock, is_waiting), Author(MOUNT, self.epoch))

    async def blocker(self, inode: int, lock: op.LockRange) -> HeldLock | None:
        """What keeps a waiter from its lock. Unlike `ask` it always names the lease, which identifies the place."""
        return (await self.change(op.GetLock(inode, lock), Author(MOUNT, self.epoch))).lock

    async def unlock(self, inode: int, locker: Locker, first: int = 0, last: int = FILE_BYTES_MAX) -> None:
        """Give up a range. Only one who gives up the whole file is known to have no lock left."""
        if locker not in self._lockers.get(inode, ()):
            return
        lock = op.LockRange(locker.owner, op.LockKind.UNLOCK, first, last, locker.is_flock)
        try:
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
        """The result, and the lease under which the call ran."""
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
        """The lease's number, after replacing one that has ended; 0: nothing may be changed."""
        async with self._replacing:
            if self._has_begun and not self.number and not self._lockers:
                await self.begin()
        return self.number

    def _note_end(self, number: int) -> None:
        if number != self.number:
            return
        self.number = 0
        if self._lockers:
            self.epoch += 1
            remedy = "changes fail until the programs that had locks unlock or close these files"
            log.warning("locks-lost", extra={"fields": {"inodes": sorted(self._lockers), "remedy": remedy}})
