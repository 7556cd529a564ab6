"""Read delegations: while a lease has one, nobody else changes the volume (docs/internals/delegations.md).

Another client's change recalls the delegations, and is refused until each is returned or has expired. Times are agreed
times in microseconds.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from quorate import features
from quorate.files.engine import inodes, leases, schedule, volumes
from quorate.files.engine.execution import VOLUME_NAMES, OperationContext
from quorate.files.engine.inodes import CLAIMS, INODES, Inode
from quorate.files.engine.transaction import Stack, Table, Transaction
from quorate.files.protocol import limits, operations
from quorate.files.protocol.errors import Errno, need
from quorate.files.protocol.results import Delegation, Delegations, Done, Holder

_SECOND: Final = 1_000_000
_QUIET: Final = 5 * _SECOND
"""No delegation is granted for this time after another client's change."""
_PENALTY: Final = 60
"""After a recall, no delegation is granted for this multiple of the time that the change waited."""
_OLD_CLIENT_PAUSE: Final = 600 * _SECOND
"""No delegation is granted for this time after a change by an older client, which cannot wait for a recall."""
_RECALLED_MAX: Final = limits.LEASE_SECONDS_MAX * _SECOND
"""Maximum time that unlinked files are kept for a holder that renews its lease but ignores a recall."""
_FILES_A_SLICE: Final = 64
_NO_LEASE: Final = 0


class _Grant(Struct, frozen=True, array_like=True):
    client: bytes
    ends: int
    recalled_at: int | None = None
    is_exclusive: bool = False
    """Whether the holder grants file locks locally. Other leases then get no delegation, and register open files."""


class _Volume(Struct, frozen=True, array_like=True):
    is_enabled: bool
    grants: dict[int, _Grant] = field(default_factory=dict)
    """The granted delegations, keyed by lease."""
    up_to_date: tuple[int, ...] = ()
    """Leases whose caches are still valid: they have held a delegation since any other lease's last change."""
    writers: tuple[tuple[int, int], ...] = ()
    """(lease, time) of the last two writers. Keeping two ensures that one is not the lease asking for a delegation."""
    paused_until: int = 0


_VOLUMES: Final = Table("delegations", _Volume)
_KEEPING: Final = Table("volumes with kept files", list[int], [])


def get_delegations(run: OperationContext, operation: operations.GetDelegations) -> Delegations:
    return _listed(_load(run.tx, run.inode(operation.inode).volume))


def set_delegations(run: OperationContext, operation: operations.SetDelegations) -> Delegations:
    need(run.context.is_administrator, Errno.EPERM)
    root = run.inode(operation.inode).volume
    volume = replace(_load(run.tx, root), is_enabled=operation.is_enabled, paused_until=0)
    _save(run.tx, root, volume)
    if not volume.is_enabled:
        run.tx.conflicts.add(root)
    return _listed(volume)


def delegate(run: OperationContext, operation: operations.Delegate) -> Delegation:
    leases.need_lease(run)
    root, now = run.inode(operation.inode).volume, run.context.time
    volume = _load(run.tx, root)
    need(volume.is_enabled, Errno.EOPNOTSUPP)
    grant = volume.grants.get(run.lease)
    need(_may_grant(run, volume) if grant is None else grant.recalled_at is None, Errno.EAGAIN)
    ends = min(now + limits.DELEGATION_SECONDS * _SECOND, leases.end_of(run.tx, run.lease))
    grant = _Grant(run.context.client, ends) if grant is None else replace(grant, ends=ends)
    others = [lease for lease in volume.up_to_date if lease != run.lease]
    up_to_date = (*others, run.lease)[-limits.DELEGATIONS_OF_A_VOLUME_MAX :]
    _save(run.tx, root, replace(volume, grants={**volume.grants, run.lease: grant}, up_to_date=up_to_date))
    return Delegation(now * 1000, ends * 1000, is_unchanged=run.lease in volume.up_to_date)


def check_delegation(run: OperationContext, operation: operations.CheckDelegation) -> Done:
    _own_grant(run, _load(run.tx, run.inode(operation.inode).volume))
    return Done()


def return_delegation(run: OperationContext, operation: operations.ReturnDelegation) -> Done:
    leases.need_lease(run)
    root = run.inode(operation.inode).volume
    volume = _load(run.tx, root)
    _save(run.tx, root, replace(volume, grants=_other_grants(run, volume)))
    return Done()


def make_exclusive(run: OperationContext, root: int) -> None:
    """Make the lease's delegation exclusive. Fails with EAGAIN unless it is the volume's only one."""
    volume = _load(run.tx, root)
    grant = _own_grant(run, volume)
    need(len(volume.grants) == 1, Errno.EAGAIN)
    _save(run.tx, root, replace(volume, grants={run.lease: replace(grant, is_exclusive=True)}))


def recall(run: OperationContext) -> bool:
    """Recall the delegations that conflict with a call, and return whether it must wait. The recall is committed here,
    because it must survive a rollback of the call."""
    tx, must_wait = Transaction(run.tx.store), False
    for root in _conflicts(run):
        if _VOLUMES.find(tx, root) is not None and _other_grants(run, volume := _load(tx, root)):
            _save(tx, root, _recalled(run, volume))
            must_wait |= any(grant.ends > run.context.time for grant in _other_grants(run, volume).values())
    tx.commit()
    return must_wait and run.can_wait


def note_changes(run: OperationContext) -> None:
    """Update the delegations of the volumes that a call changes: recall those of other leases, mark their caches as
    stale, and record the writer. Call this just before committing.
    """
    for root in _conflicts(run):
        if VOLUME_NAMES.find(run.tx, root) is None:  # the call has removed it
            _VOLUMES.put(run.tx, None, root)
            continue
        is_first = _VOLUMES.find(run.tx, root) is None  # a volume that was just made can be delegated at once
        volume = _recalled(run, _load(run.tx, root))
        volume = replace(volume, up_to_date=tuple(lease for lease in volume.up_to_date if lease == run.lease))
        if volume.is_enabled and not is_first:
            now = run.context.time // _SECOND * _SECOND  # so that most changes leave the row as it is
            others = [writer for writer in volume.writers if writer[0] != run.lease]
            paused_until = max(volume.paused_until, 0 if run.can_wait else now + _OLD_CLIENT_PAUSE)
            volume = replace(volume, writers=(*others[-1:], (run.lease, now)), paused_until=paused_until)
        _save(run.tx, root, volume)


def keep_for_holders(run: OperationContext, inode: Inode) -> None:
    """Keep a file whose last link is being removed, if it may be open on a mount that has yet to answer a recall."""
    if run.context.state_format < features.DELEGATIONS:
        return
    tx, grants = run.tx, _load(run.tx, inode.volume).grants
    if any(lease != run.lease or grant.recalled_at is not None for lease, grant in grants.items()):
        claims = CLAIMS.get(tx, inode.number)
        CLAIMS.put(tx, replace(claims, holders=(*claims.holders, _NO_LEASE)), inode.number)
        _kept_files(inode.volume).push(tx, inode.number)
        if inode.volume not in _KEEPING.get(tx):
            _KEEPING.put(tx, [*_KEEPING.get(tx), inode.volume])
            schedule.plan(tx, schedule.Chore.KEPT_FILES, schedule.AT_ONCE)


def release_kept_files(tx: Transaction, time: int) -> None:
    """Release a batch of unlinked files that were kept in case a delegation holder had them open, once no recall is
    outstanding.
    """
    root = next((root for root in _KEEPING.get(tx) if not _awaits_return(tx, root, time)), None)
    if root is not None:
        kept = _kept_files(root)
        for _ in range(_FILES_A_SLICE):
            claims = CLAIMS.get(tx, number := kept.pop(tx))
            CLAIMS.put(tx, replace(claims, holders=tuple(one for one in claims.holders if one != _NO_LEASE)), number)
            inodes.save(tx, INODES.get(tx, number))
            if kept.is_empty(tx):
                _KEEPING.put(tx, [other for other in _KEEPING.get(tx) if other != root])
                break
    pause = _SECOND if root is None else schedule.PAUSE
    schedule.plan(tx, schedule.Chore.KEPT_FILES, time + pause if _KEEPING.get(tx) else None)


def time_set_back(tx: Transaction, microseconds: int) -> None:
    """Shift delegation timestamps when the agreed time is set back."""
    for root in volumes.all_roots(tx):
        if (volume := _VOLUMES.find(tx, root)) is not None:
            grants = {lease: _moved_back(grant, microseconds) for lease, grant in volume.grants.items()}
            _save(tx, root, replace(volume, grants=grants, writers=(), paused_until=volume.paused_until - microseconds))


def _moved_back(grant: _Grant, microseconds: int) -> _Grant:
    recalled_at = None if grant.recalled_at is None else grant.recalled_at - microseconds
    return replace(grant, ends=grant.ends - microseconds, recalled_at=recalled_at)


def _conflicts(run: OperationContext) -> list[int]:
    return sorted(run.tx.conflicts) if run.context.state_format >= features.DELEGATIONS else []


def _may_grant(run: OperationContext, volume: _Volume) -> bool:
    recent = (lease for lease, time in volume.writers if lease != run.lease and run.context.time < time + _QUIET)
    return (
        run.context.time >= volume.paused_until
        and len(volume.grants) < limits.DELEGATIONS_OF_A_VOLUME_MAX
        and not any(grant.is_exclusive for grant in volume.grants.values())
        and not any(lease == _NO_LEASE or leases.is_alive(run.tx, lease) for lease in recent)
    )


def _recalled(run: OperationContext, volume: _Volume) -> _Volume:
    now, grants, paused_until = run.context.time, dict(volume.grants), volume.paused_until
    for lease, grant in _other_grants(run, volume).items():
        since = now if grant.recalled_at is None else grant.recalled_at
        grants[lease] = replace(grant, recalled_at=since)
        if now < grant.ends:
            paused_until = max(paused_until, now + _QUIET + _PENALTY * (now - since))
    return replace(volume, grants=grants, paused_until=paused_until)


def _awaits_return(tx: Transaction, root: int, time: int) -> bool:
    grants = _load(tx, root).grants.values()
    return any(grant.recalled_at is not None and time < grant.recalled_at + _RECALLED_MAX for grant in grants)


def _own_grant(run: OperationContext, volume: _Volume) -> _Grant:
    need(run.lease in volume.grants and volume.grants[run.lease].recalled_at is None, Errno.EAGAIN)
    return volume.grants[run.lease]


def _other_grants(run: OperationContext, volume: _Volume) -> dict[int, _Grant]:
    return {lease: grant for lease, grant in volume.grants.items() if lease != run.lease}


def _listed(volume: _Volume) -> Delegations:
    holders = [Holder(lease, grant.client, grant.recalled_at is not None) for lease, grant in volume.grants.items()]
    return Delegations(volume.is_enabled, holders, volume.paused_until * 1000)


def _kept_files(root: int) -> Stack:
    return Stack(f"kept files of {root}")


def _load(tx: Transaction, root: int) -> _Volume:
    """Load a volume's delegation state, without the grants of ended leases.

    The row is created by the volume's first change. Delegations start enabled only on a new volume: one that this call
    creates, or the untouched default volume, which predates every state format.
    """
    volume = _VOLUMES.find(tx, root)
    if volume is None:
        before_the_call = INODES.find(Transaction(tx.store), root)
        return _Volume(is_enabled=before_the_call is None or before_the_call.ctime == 0)
    return replace(volume, grants={lease: one for lease, one in volume.grants.items() if leases.is_alive(tx, lease)})


def _save(tx: Transaction, root: int, volume: _Volume) -> None:
    if volume != _VOLUMES.find(tx, root):
        _VOLUMES.put(tx, volume, root)
