"""Operations on advisory locks. A lock belongs to an owner within a lease."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from msgspec.structs import replace

from quorate.files.engine import delegations, leases, schedule
from quorate.files.engine.execution import OperationContext
from quorate.files.engine.inodes import CLAIMS, DELEGATED_OWNER
from quorate.files.engine.transaction import Table, Transaction
from quorate.files.protocol.errors import Errno, need
from quorate.files.protocol.limits import FILE_BYTES_MAX, LOCKS_OF_A_FILE_MAX
from quorate.files.protocol.operations import (
    DelegateLocks,
    GetLock,
    LockKind,
    LockRange,
    ReturnLocks,
    SetLock,
    WaitForLock,
)
from quorate.files.protocol.results import Conflict, Done, HeldLock
from quorate.locks import waiters

_Queue = list[waiters.Waiter[tuple[int, HeldLock]]]
_WAITERS: Final = Table[_Queue]("lock waiters", _Queue, [])
"""The lock wait queue, in one row for all files. Each waiter is identified by (inode, requested lock)."""
_DEADLOCK_MICROSECONDS: Final = 10_000_000
_RIVALS_CHECKED_MAX: Final = 16
"""Maximum number of earlier waiters checked per call, as each is compared with all locks of the file."""


def get_lock(run: OperationContext, operation: GetLock) -> Conflict:
    need(operation.lock.kind is not LockKind.UNLOCK, Errno.EINVAL)
    return Conflict(_blocker(run, run.inode(operation.inode).number, _wanted(run, operation.lock)))


def set_lock(run: OperationContext, operation: SetLock) -> Done:
    leases.need_lease(run)
    inode, wanted = run.inode(operation.inode), _wanted(run, operation.lock)
    claims = CLAIMS.get(run.tx, inode.number)
    if operation.lock.kind is not LockKind.UNLOCK:
        if claims.delegated_to not in (None, run.lease):
            run.tx.conflicts.add(inode.volume)
        need(_blocker(run, inode.number, wanted) is None, Errno.EAGAIN)
        _store(run.tx, waiters.leave(_WAITERS.get(run.tx), (inode.number, wanted)))
    return _apply(run, inode.number, claims.locks, [operation.lock])


def delegate_locks(run: OperationContext, operation: DelegateLocks) -> Done:
    inode = run.inode(operation.inode)
    delegations.make_exclusive(run, inode.volume)
    claims = CLAIMS.get(run.tx, inode.number)
    whole = HeldLock(run.lease, DELEGATED_OWNER, False, True, 0, FILE_BYTES_MAX, 0)
    is_unused = not claims.locks and set(claims.holders) <= {run.lease}
    need(is_unused and _blocker(run, inode.number, whole) is None, Errno.EAGAIN)
    return _apply(run, inode.number, [whole], [])


def return_locks(run: OperationContext, operation: ReturnLocks) -> Done:
    leases.need_lease(run)
    need(not any(lock.is_flock for lock in operation.locks), Errno.EINVAL)  # others may have such locks
    number = run.inode(operation.inode).number
    claims = CLAIMS.get(run.tx, number)
    if claims.delegated_to != run.lease:
        return Done()
    return _apply(run, number, [lock for lock in claims.locks if lock.owner != DELEGATED_OWNER], operation.locks)


def _apply(run: OperationContext, number: int, locks: Sequence[HeldLock], granted: Sequence[LockRange]) -> Done:
    """Apply the *granted* requests to a file's *locks*, and store the result."""
    for request in granted:
        wanted = _wanted(run, request)
        locks = [part for lock in locks for part in _left_of(lock, wanted)]
        if request.kind is not LockKind.UNLOCK:
            locks = _joined(locks, wanted)
    need(len(locks) <= LOCKS_OF_A_FILE_MAX, Errno.ENOLCK)
    leases.set_claims(run.tx, run.lease, number, replace(CLAIMS.get(run.tx, number), locks=tuple(locks)))
    return Done()


def wait_for_lock(run: OperationContext, operation: WaitForLock) -> Done:
    leases.need_lease(run)
    need(operation.lock.kind is not LockKind.UNLOCK, Errno.EINVAL)
    queue, ticket = _WAITERS.get(run.tx), (run.inode(operation.inode).number, _wanted(run, operation.lock))
    queue = waiters.join(queue, ticket, run.context.time) if operation.is_waiting else waiters.leave(queue, ticket)
    _store(run.tx, queue)
    return Done()


def expire_waiters(tx: Transaction, time: int) -> None:
    """Remove the waiters that did not renew in time."""
    _store(tx, waiters.expire(_WAITERS.get(tx), time))


def time_set_back(tx: Transaction, microseconds: int) -> None:
    """Shift the waiters' expiry times when the agreed time is set back."""
    _WAITERS.put(tx, [replace(waiter, expires=waiter.expires - microseconds) for waiter in _WAITERS.get(tx)])


def _store(tx: Transaction, queue: _Queue) -> None:
    if queue != _WAITERS.get(tx):
        _WAITERS.put(tx, queue)
        schedule.plan(tx, schedule.Chore.WAITERS, waiters.next_expiry(queue))


def _blocker(run: OperationContext, number: int, wanted: HeldLock) -> HeldLock | None:
    """Return a conflicting held lock, or else the conflicting request of an earlier waiter, or None."""
    held = CLAIMS.get(run.tx, number).locks
    if conflict := _conflict(run, held, wanted):
        return conflict
    queue = _WAITERS.get(run.tx)
    ahead = waiters.ahead_of(queue, (number, wanted))
    rivals = (lock for inode, lock in ahead if inode == number and _conflict(run, (lock,), wanted))
    waited = queue[len(ahead)].waited if len(ahead) < len(queue) else 0
    if waited >= _DEADLOCK_MICROSECONDS or any(_have_one_owner(lock, wanted) for lock in held):
        # A blocked rival may be waiting for the caller, or for a holder that waits for the caller.
        rivals = (lock for lock in islice(rivals, _RIVALS_CHECKED_MAX) if not _conflict(run, held, lock))
    return next(rivals, None)


def _wanted(run: OperationContext, lock: LockRange) -> HeldLock:
    need(lock.first <= lock.last, Errno.EINVAL)
    is_exclusive = lock.kind is LockKind.EXCLUSIVE
    return HeldLock(run.lease, lock.owner, lock.is_flock, is_exclusive, lock.first, lock.last, lock.pid)


def _conflict(run: OperationContext, held: tuple[HeldLock, ...], wanted: HeldLock) -> HeldLock | None:
    for lock in held:
        is_rival = lock.is_flock == wanted.is_flock and not _have_one_owner(lock, wanted)
        excludes = (lock.is_exclusive or wanted.is_exclusive) and _overlap(lock, wanted)
        if is_rival and excludes and leases.is_alive(run.tx, lock.lease):
            return lock
    return None


def _left_of(lock: HeldLock, wanted: HeldLock) -> Iterator[HeldLock]:
    """Yield the parts of *lock* that remain after *wanted* replaces its owner's locks in that range."""
    if not (_have_one_owner(lock, wanted) and _overlap(lock, wanted)):
        yield lock
        return
    if lock.first < wanted.first:
        yield replace(lock, last=wanted.first - 1)
    if lock.last > wanted.last:
        yield replace(lock, first=wanted.last + 1)


def _joined(locks: list[HeldLock], new: HeldLock) -> list[HeldLock]:
    """Return *locks* plus *new*, merged with adjacent locks of the same owner and kind."""
    others = []
    for lock in locks:
        is_neighbour = lock.last + 1 == new.first or new.last + 1 == lock.first
        if is_neighbour and _have_one_owner(lock, new) and lock.is_exclusive == new.is_exclusive:
            new = replace(new, first=min(lock.first, new.first), last=max(lock.last, new.last))
        else:
            others.append(lock)
    return [*others, new]


def _have_one_owner(one: HeldLock, other: HeldLock) -> bool:
    return (one.lease, one.owner, one.is_flock) == (other.lease, other.owner, other.is_flock)


def _overlap(one: HeldLock, other: HeldLock) -> bool:
    return one.first <= other.last and other.first <= one.last
