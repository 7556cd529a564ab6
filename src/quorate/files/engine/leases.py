"""Leases on the agreed time: a client's holds and locks are released when it stops renewing.

A lease ends atomically. Its locks then no longer conflict, and ticks remove its claims incrementally.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from quorate.files.engine import inodes, schedule
from quorate.files.engine.execution import OperationContext
from quorate.files.engine.inodes import CLAIMS, INODES, Claims
from quorate.files.engine.transaction import Table, Transaction, next_number
from quorate.files.protocol import limits, operations
from quorate.files.protocol.errors import Errno, need
from quorate.files.protocol.results import Attributes, Done, Lease
from quorate.locks import lease_grace

_SECOND: Final = 1_000_000
_FILES_A_SLICE: Final = 64


class _Term(Struct, frozen=True, array_like=True):
    client: bytes
    ends: int | None
    """Expiry time in microseconds, or None once ended."""
    had_grace: bool = False


_TERMS: Final = Table("leases", dict[int, _Term], {})
_CLAIMED: Final = Table("claimed", dict[int, int], {})
"""Number of holds and locks per file, keyed by lease."""


def is_alive(tx: Transaction, lease: int) -> bool:
    """Whether a lease is active. No clock is needed: the tick that expires it runs before its batch's calls."""
    term = _TERMS.get(tx).get(lease)
    return term is not None and term.ends is not None


def alive(tx: Transaction) -> list[tuple[int, bytes, int]]:
    """Return the number, client and expiry time of each active lease."""
    return [(lease, term.client, term.ends) for lease, term in _TERMS.get(tx).items() if term.ends is not None]


def claimed_files(tx: Transaction, lease: int) -> list[int]:
    """The inodes that a lease holds or locks."""
    return list(_CLAIMED.get(tx, lease))


def need_lease(run: OperationContext) -> None:
    """Fail with ETIME unless the call names an active lease of this client."""
    need(is_alive(run.tx, run.lease) and _TERMS.get(run.tx)[run.lease].client == run.context.client, Errno.ETIME)


def end_of(tx: Transaction, lease: int) -> int:
    """Return the expiry time of an active lease, in microseconds."""
    return _TERMS.get(tx)[lease].ends or 0


def begin_lease(run: OperationContext, operation: operations.BeginLease) -> Lease:
    terms, party = _TERMS.get(run.tx), run.authority.party_of(run.context.client)
    own = sum(run.authority.party_of(term.client) == party for term in terms.values())
    need(len(terms) < limits.LEASES_MAX and own < limits.LEASES_OF_A_CLIENT_MAX, Errno.ENOLCK)
    return _grant(run, next_number(run.tx, b"leases"), operation.seconds)


def renew_lease(run: OperationContext, operation: operations.RenewLease) -> Lease:
    need_lease(run)
    return _grant(run, run.lease, operation.seconds)


def end_lease(run: OperationContext, operation: operations.EndLease) -> Done:
    need_lease(run)
    _store(run.tx, {**_TERMS.get(run.tx), run.lease: _Term(run.context.client, None)}, run.context.time)
    return Done()


def hold(run: OperationContext, operation: operations.Hold) -> Attributes:
    need_lease(run)
    inode = run.inode(operation.inode)
    claims = CLAIMS.get(run.tx, inode.number)
    if not run.can_wait or claims.delegated_to not in (None, run.lease):  # a mount of 0.3 recalls before it writes
        run.tx.conflicts.add(inode.volume)
    if run.lease not in claims.holders:
        set_claims(run.tx, run.lease, inode.number, replace(claims, holders=(*claims.holders, run.lease)))
    return inode.attributes


def release(run: OperationContext, operation: operations.Release) -> Done:
    need_lease(run)
    number = run.inode(operation.inode).number
    claims = CLAIMS.get(run.tx, number)
    holders = tuple(holder for holder in claims.holders if holder != run.lease)
    set_claims(run.tx, run.lease, number, replace(claims, holders=holders))
    return Done()


def set_claims(tx: Transaction, lease: int, number: int, claims: Claims) -> None:
    """Store the holds and locks of inode *number* after *lease* changed its own. Delete it if unlinked and unused."""
    count = (lease in claims.holders) + sum(lock.lease == lease for lock in claims.locks)
    claimed = {**_CLAIMED.get(tx, lease), number: count}
    if not count:
        del claimed[number]
    need(sum(claimed.values()) <= limits.CLAIMS_OF_A_LEASE_MAX, Errno.ENOLCK)
    _CLAIMED.put(tx, claimed, lease)
    CLAIMS.put(tx, claims, number)
    inode = INODES.get(tx, number)
    if not inode.links:
        inodes.save(tx, inode)


def expire(tx: Transaction, time: int) -> None:
    """End the expired leases, and release a batch of the open files and locks of one ended lease."""
    due = schedule.deadlines(tx)[schedule.Chore.LEASES]
    terms = {lease: _aged(term, due, time) for lease, term in _TERMS.get(tx).items()}
    ended = next((lease for lease, term in terms.items() if term.ends is None), None)
    if ended is not None:
        for number in list(_CLAIMED.get(tx, ended))[:_FILES_A_SLICE]:
            claims = CLAIMS.get(tx, number)
            holders = tuple(holder for holder in claims.holders if holder != ended)
            set_claims(tx, ended, number, Claims(holders, tuple(one for one in claims.locks if one.lease != ended)))
        if not _CLAIMED.get(tx, ended):
            del terms[ended]
    _store(tx, terms, time + schedule.PAUSE)


def end_all(tx: Transaction) -> None:
    """End every lease, and release all its claims at once."""
    _store(tx, {lease: _Term(term.client, None) for lease, term in _TERMS.get(tx).items()}, schedule.AT_ONCE)
    while _TERMS.get(tx):
        expire(tx, schedule.AT_ONCE)


def time_set_back(tx: Transaction, microseconds: int) -> None:
    """Shift lease expiry times when the agreed time is set back."""
    terms = _TERMS.get(tx).items()
    _TERMS.put(tx, {lease: replace(term, ends=term.ends and term.ends - microseconds) for lease, term in terms})


def _aged(term: _Term, due: int, time: int) -> _Term:
    if term.ends is None:
        return term
    ends, had_grace = lease_grace.after_check(term.ends, term.had_grace, due, time)
    return _Term(term.client, ends, had_grace) if ends > time else _Term(term.client, None)


def _grant(run: OperationContext, lease: int, seconds: int) -> Lease:
    ends = run.context.time + seconds * _SECOND
    _store(run.tx, {**_TERMS.get(run.tx), lease: _Term(run.context.client, ends)}, run.context.time)
    return Lease(lease, ends * 1000)


def _store(tx: Transaction, terms: dict[int, _Term], next_slice: int) -> None:
    _TERMS.put(tx, terms)
    due = [
        next_slice if term.ends is None else min(term.ends, next_slice + lease_grace.WATCH) for term in terms.values()
    ]
    schedule.plan(tx, schedule.Chore.LEASES, min(due, default=None))
