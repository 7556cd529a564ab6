"""Tells administrators who holds leases, open files and locks."""

from __future__ import annotations

from quorate.files.engine import leases
from quorate.files.engine.execution import VOLUME_NAMES, OperationContext
from quorate.files.engine.inodes import CLAIMS, INODES
from quorate.files.protocol.errors import Errno, Refused
from quorate.files.protocol.limits import CLAIMS_LISTED_MAX
from quorate.files.protocol.operations import ListClaims, ListLeases
from quorate.files.protocol.results import Claim, ClaimList, LeaseHolder, LeaseList


def list_leases(run: OperationContext, operation: ListLeases) -> LeaseList:
    _need_administrator(run)
    return LeaseList([LeaseHolder(lease, client, ends * 1000) for lease, client, ends in leases.alive(run.tx)])


def list_claims(run: OperationContext, operation: ListClaims) -> ClaimList:
    _need_administrator(run)
    lease, found = operation.lease, []
    numbers = sorted(number for number in leases.claimed_files(run.tx, lease) if number >= operation.first)
    for number in numbers[:CLAIMS_LISTED_MAX]:
        volume = VOLUME_NAMES.find(run.tx, INODES.get(run.tx, number).volume)
        if run.may_use(volume or b""):
            locks = [lock for lock in CLAIMS.get(run.tx, number).locks if lock.lease == lease]
            found.append(Claim(volume, number, locks))
    return ClaimList(found, min(numbers[CLAIMS_LISTED_MAX:], default=None))


def _need_administrator(run: OperationContext) -> None:
    """Fail with EPERM unless the client is an administrator.

    Only an ordered call has that flag, so the time is read first, which forces a query to be ordered.
    """
    if not run.context.is_administrator:
        _ = run.now
        raise Refused(Errno.EPERM)
