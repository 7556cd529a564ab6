"""`FileService`: decodes a call, runs its operations in one transaction, and runs background tasks."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from quorate import features
from quorate.contract.authority import Authority
from quorate.core.ports import Context
from quorate.files.engine import (
    attributes,
    blocks,
    contents,
    delegations,
    holders,
    leases,
    locks,
    names,
    removal,
    renaming,
    schedule,
    volumes,
    xattrs,
)
from quorate.files.engine.answers import AnswerSlot
from quorate.files.engine.execution import VOLUME_NAMES, OperationContext
from quorate.files.engine.transaction import Transaction
from quorate.files.protocol import operations
from quorate.files.protocol.calls import Call, can_wait, decode_call, encode_answer
from quorate.files.protocol.errors import Errno, Refused, need
from quorate.files.protocol.permits import Restricted, action_of
from quorate.files.protocol.results import Result
from quorate.services.store import StoreService

_DELEGATION_HANDLERS: Final[dict[type, Callable[[OperationContext, Any], Result]]] = {
    operations.GetDelegations: delegations.get_delegations,
    operations.SetDelegations: delegations.set_delegations,
    operations.Delegate: delegations.delegate,
    operations.CheckDelegation: delegations.check_delegation,
    operations.ReturnDelegation: delegations.return_delegation,
    operations.DelegateLocks: locks.delegate_locks,
    operations.ReturnLocks: locks.return_locks,
}
HANDLERS: Final[dict[type, Callable[[OperationContext, Any], Result]]] = {
    operations.GetRoot: volumes.get_root,
    operations.ListVolumes: volumes.list_volumes,
    operations.GetSpace: volumes.get_space,
    operations.SetVolume: volumes.set_volume,
    operations.RemoveVolume: removal.remove_volume,
    operations.ListLeases: holders.list_leases,
    operations.ListClaims: holders.list_claims,
    operations.SetQuota: volumes.set_quota,
    operations.SetQuotaLimit: volumes.set_quota_limit,
    operations.GetAttributes: attributes.get_attributes,
    operations.Access: attributes.access,
    operations.SetAttributes: attributes.set_attributes,
    operations.GetXattr: xattrs.get_xattr,
    operations.ListXattrs: xattrs.list_xattrs,
    operations.SetXattr: xattrs.set_xattr,
    operations.RemoveXattr: xattrs.remove_xattr,
    operations.Lookup: names.lookup,
    operations.ReadDirectory: names.read_directory,
    operations.ReadLink: names.read_link,
    operations.Create: names.create,
    operations.MakeDirectory: names.make_directory,
    operations.MakeSymlink: names.make_symlink,
    operations.MakeSpecial: names.make_special,
    operations.Link: names.link,
    operations.Unlink: names.unlink,
    operations.RemoveDirectory: names.remove_directory,
    operations.Rename: renaming.rename,
    operations.Read: contents.read,
    operations.GetDigests: contents.get_digests,
    operations.ReadBlocks: contents.read_blocks,
    operations.CheckSize: contents.check_size,
    operations.Write: contents.write,
    operations.Allocate: contents.allocate,
    operations.PunchHole: contents.punch_hole,
    operations.BeginLease: leases.begin_lease,
    operations.RenewLease: leases.renew_lease,
    operations.EndLease: leases.end_lease,
    operations.Hold: leases.hold,
    operations.Release: leases.release,
    operations.SetLock: locks.set_lock,
    operations.GetLock: locks.get_lock,
    operations.WaitForLock: locks.wait_for_lock,
    **_DELEGATION_HANDLERS,
}
_FIRST_FORMATS: Final[dict[type, int]] = {
    operations.WaitForLock: features.FAIR_LOCKS,
    operations.CheckSize: features.STREAMED_WRITES,
    operations.RemoveVolume: features.VOLUME_ADMINISTRATION,
    operations.ListLeases: features.VOLUME_ADMINISTRATION,
    operations.ListClaims: features.VOLUME_ADMINISTRATION,
    operations.SetQuotaLimit: features.VOLUME_ADMINISTRATION,
    **dict.fromkeys(_DELEGATION_HANDLERS, features.DELEGATIONS),
}
_LATER: Final = encode_answer(Errno.EINPROGRESS)
_STEP_WORK: Final = 20_000
"""Work units charged for each operation in a call, excluding store accesses."""
_CHORES: Final = {
    schedule.Chore.RECLAIM: blocks.reclaim,
    schedule.Chore.REMOVAL: removal.delete_slice,
    schedule.Chore.LEASES: leases.expire,
    schedule.Chore.WAITERS: locks.expire_waiters,
    schedule.Chore.KEPT_FILES: delegations.release_kept_files,
}


class FileService(StoreService):
    """A POSIX file system. `quorate.files.protocol` has its operations."""

    deterministic_access = True

    def __init__(self) -> None:
        self.authority = Authority()
        self.on_step: Callable[[Result, int], None] | None = None
        """For a replay: gets the result of each step, and what `FOUND` stands for. The call may still fail."""
        tx = Transaction(self.store)
        volumes.provide(tx, volumes.FIRST_VOLUME, now=0)
        tx.commit()

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Answer a call. One that is malformed gets EINVAL."""
        call = _decode(operation, context.state_format)
        if call is None:
            return encode_answer(Errno.EINVAL)
        if not call.token or call.only_reads:
            return self._answer(call, context, can_wait=can_wait(operation))
        if isinstance(call.operation, operations.Query):  # its answer may be too large to remember
            return encode_answer(Errno.EINVAL)
        tx, slot = Transaction(self.store), AnswerSlot(context, call, operation)
        answer = slot.recall(tx)
        if answer is None:
            answer = self._answer(call, context, can_wait=can_wait(operation))
            if answer != _LATER:
                slot.remember(tx, answer)
                tx.commit()
        return answer

    def only_reads(self, operation: bytes) -> bool:
        """Whether the call has only queries, or is malformed."""
        call = decode_call(operation)
        return call is None or call.only_reads

    def only_reads_in(self, operation: bytes, state_format: int) -> bool:
        """Like `only_reads`, but operations unknown in *state_format* count as malformed."""
        call = _decode(operation, state_format)
        return call is None or call.only_reads

    def runs_on_full_disk(self, operation: bytes) -> bool:
        """Return True: calls still run on a full disk, with every volume treated as full."""
        return True

    def promised_disk_bytes(self) -> int:
        """The disk space that filling all volumes would take."""
        return volumes.promised_disk_bytes(Transaction(self.store))

    def fit_to_disks(self, capacity: int) -> None:
        """SPACE-5: shrink a new cluster's default volume to fit disks of *capacity* bytes."""
        tx = Transaction(self.store)
        volumes.fit_first_volume(tx, capacity)
        tx.commit()

    def next_deadline(self) -> int | None:
        """Return the deadline of the next background task, or None."""
        return min(schedule.deadlines(Transaction(self.store, shares_rows=True)).values(), default=None)

    def tick(self, context: Context) -> None:
        """Run one bounded step of each background task that is due."""
        tx = Transaction(self.store)
        for chore, deadline in schedule.deadlines(tx).items():
            if deadline <= context.time:
                _CHORES[chore](tx, context.time)
        tx.commit()

    def time_set_back(self, microseconds: int) -> None:
        """Shift the deadlines of leases, delegations, waiters and tasks, so that they keep their remaining time."""
        tx = Transaction(self.store)
        leases.time_set_back(tx, microseconds)
        delegations.time_set_back(tx, microseconds)
        locks.time_set_back(tx, microseconds)
        for chore, deadline in schedule.deadlines(tx).items():
            schedule.plan(tx, chore, max(deadline - microseconds, schedule.AT_ONCE))
        tx.commit()

    def forget_clients(self) -> None:
        """End all leases, and with them the delegations, locks and holds."""
        tx = Transaction(self.store)
        leases.end_all(tx)
        tx.commit()

    def _answer(self, call: Call, context: Context, *, can_wait: bool) -> bytes:
        is_plain_query = self.store.is_asked and not self.store.tracker.reads
        tx = Transaction(self.store, is_disk_full=context.is_disk_full, shares_rows=is_plain_query)
        run = OperationContext(tx, context, call, self.authority, can_wait=can_wait)
        try:
            if self.authority.is_multi_party:  # a call consumes at most one permit
                need(not any(isinstance(step, Restricted) for step in call.after), Errno.EPERM)
            if call.lease:
                leases.need_lease(run)
            for step in (*call.after, call.operation):
                self.store.budget[0] -= _STEP_WORK
                result = HANDLERS[type(step)](run, step)
                if self.on_step is not None:
                    self.on_step(result, run.found)
            action = self._permitted_action(run, call)
        except Refused as refusal:
            may_be_delegated = refusal.errno is Errno.EAGAIN  # a delegated lock may be unused
            return _LATER if may_be_delegated and delegations.recall(run) else encode_answer(refusal.errno)
        if self.store.is_asked:
            return encode_answer(result)
        if delegations.recall(run):
            return _LATER
        delegations.note_changes(run)
        if action is not None:
            self.authority.use_permit(context.client, action, context.time)
        run.tx.commit()
        return encode_answer(result)

    def _permitted_action(self, run: OperationContext, call: Call) -> str | None:
        """Return the action whose permit the call needs, if any. Fails with EPERM if the client lacks it."""
        if not self.authority.is_multi_party or not isinstance(operation := call.operation, Restricted):
            return None
        if isinstance(operation, operations.SetVolume | operations.RemoveVolume):
            action = action_of(operation, operation.volume)
        else:
            action = action_of(operation, VOLUME_NAMES.get(run.tx, run.inode(operation.inode).volume))
        need(self.authority.has_permit(run.context.client, action, run.context.time), Errno.EPERM)
        return action


def _decode(operation: bytes, state_format: int) -> Call | None:
    """Decode a call. Return None if it is malformed, or uses an operation newer than *state_format*."""
    call = decode_call(operation)
    if call is None:
        return None
    needed = max(_FIRST_FORMATS.get(type(step), 0) for step in (*call.after, call.operation))
    return call if state_format >= needed else None
