"""Operations on advisory locks. A lock belongs to an owner within a lease."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from quorate.files.engine import leases
from quorate.files.engine.execution import Execution
from quorate.files.engine.inodes import CLAIMS
from quorate.files.protocol.errors import Errno, need
from quorate.files.protocol.limits import LOCKS_OF_A_FILE_MAX
from quorate.files.protocol.operations import GetLock, LockKind, LockRange, SetLock
from quorate.files.protocol.results import Conflict, Done, HeldLock


def get_lock(run: Execution, operation: GetLock) -> Conflict:
    need(operation.lock.kind is not LockKind.UNLOCK, Errno.EINVAL)
    held = CLAIMS.get(run.tx, run.inode(operation.inode).number).locks
    return Conflict(_conflict(run, held, _wanted(run, operation.lock)))


def set_lock(run: Execution, operation: SetLock) -> Done:
    leases.need_lease(run)
    number, wanted = run.inode(operation.inode).number, _wanted(run, operation.lock)
    claims = CLAIMS.get(run.tx, number)
    locks = [part for lock in claims.locks for part in _left_of(lock, wanted)]
    if operation.lock.kind is not LockKind.UNLOCK:
        need(_conflict(run, claims.locks, wanted) is None, Errno.EAGAIN)
        locks = _joined(locks, wanted)
    need(len(locks) <= LOCKS_OF_A_FILE_MAX, Errno.ENOLCK)
    leases.set_claims(run.tx, run.lease, number, replace(claims, locks=tuple(locks)))
    return Done()


def _wanted(run: Execution, lock: LockRange) -> HeldLock:
    need(lock.first <= lock.last, Errno.EINVAL)
    is_exclusive = lock.kind is LockKind.EXCLUSIVE
    return HeldLock(run.lease, lock.owner, lock.is_flock, is_exclusive, lock.first, lock.last, lock.pid)


def _conflict(run: Execution, held: tuple[HeldLock, ...], wanted: HeldLock) -> HeldLock | None:
    for lock in held:
        is_rival = lock.is_flock == wanted.is_flock and not _have_one_owner(lock, wanted)
        excludes = (lock.is_exclusive or wanted.is_exclusive) and _overlap(lock, wanted)
        if is_rival and excludes and leases.is_alive(run.tx, lock.lease):
            return lock
    return None


def _left_of(lock: HeldLock, wanted: HeldLock) -> Iterator[HeldLock]:
    """What stays of a lock: an owner's new range takes the place of what it had there."""
    if not (_have_one_owner(lock, wanted) and _overlap(lock, wanted)):
        yield lock
        return
    if lock.first < wanted.first:
        yield replace(lock, last=wanted.first - 1)
    if lock.last > wanted.last:
        yield replace(lock, first=wanted.last + 1)


def _joined(locks: list[HeldLock], new: HeldLock) -> list[HeldLock]:
    """With one more lock, which takes in its owner's neighbours of the same kind."""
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
