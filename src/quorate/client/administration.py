"""Reading and changing the cluster's access table, for administrators (docs/operations/clients.md)."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from typing import TypeVar

from quorate.client.solo import SoloSession
from quorate.errors import AwaitsApproval, PermissionDenied, RequestFailed
from quorate.messages.access import (
    Accepted,
    AccessOperation,
    AccessResult,
    AccessRow,
    AddClient,
    Audited,
    CancelChange,
    ChangeMembers,
    Grant,
    LiftPenalties,
    ListAudit,
    ListClients,
    Listed,
    ListProposals,
    Mark,
    PermitVersion,
    Proposals,
    Proposed,
    RaiseStateFormat,
    Refused,
    RequireApprovals,
    ResetTime,
    RevokeClient,
    RevokeOwner,
    Withdraw,
    decode_result,
    encode_access,
)
from quorate.messages.approvals import OPEN_MAX, PROPOSAL_SECONDS, AuditEntry, Proposal
from quorate.messages.error_texts import code_of_text
from quorate.messages.members import Membership, encode_members
from quorate.messages.reasons import Code
from quorate.net.alarm import microseconds_now

_Result = TypeVar("_Result")


class Administration:
    """Sends administrative operations, one at a time. Use it from one event loop.

    Where several administrators have to agree, a change raises AwaitsApproval until enough have asked for it.
    """

    def __init__(self, make_session: Callable[[], SoloSession]) -> None:
        self._make_session = make_session
        self._solo: SoloSession | None = None
        self._turn = asyncio.Lock()

    async def add(self, grant: Grant) -> int:
        """Add a client, and return the sequence number at which this takes effect. Idempotent.

        Raises PermissionDenied if the cluster refuses.
        """
        return _accepted(await self._execute(AddClient(grant)))

    async def revoke(self, public_key: bytes) -> int:
        """Revoke a client permanently, and return the sequence number of the revocation. Raises PermissionDenied."""
        return _accepted(await self._execute(RevokeClient(public_key)))

    async def revoke_owner(self, owner: str) -> int:
        """Revoke all keys of an organisation, and return the sequence number of that. Raises PermissionDenied."""
        return _accepted(await self._execute(RevokeOwner(owner)))

    async def lift_penalties(self) -> int:
        """End the suspensions of all clients, and return the sequence number of that. Raises PermissionDenied."""
        return _accepted(await self._execute(LiftPenalties()))

    async def mark(self) -> int:
        """Order a no-op and return its sequence number, which is above that of every acknowledged operation."""
        return _accepted(await self._execute(Mark()))

    async def raise_state_format(self, state_format: int) -> int:
        """Switch the cluster to a newer state format, and return the sequence number of the switch.

        Check first that every replica supports the format: one that does not is left behind. Raises PermissionDenied if
        the cluster refuses.
        """
        return _accepted(await self._execute(RaiseStateFormat(state_format)))

    async def change_members(self, membership: Membership) -> int:
        """Request a change of replicas or settings, which takes effect once the newcomers are ready.

        Returns the sequence number at which it was accepted, or raises PermissionDenied. The change is submitted even
        if it would stop the cluster; `quorate.admin.members` checks that first.
        """
        return _accepted(await self._execute(ChangeMembers(encode_members(membership))))

    async def cancel_change(self, since: int) -> int:
        """Cancel the membership change accepted at sequence number *since*. Raises PermissionDenied."""
        return _accepted(await self._execute(CancelChange(since)))

    async def require_approvals(self, count: int, seconds: int = PROPOSAL_SECONDS) -> int:
        """Require *count* administrators to approve each change within *seconds*. Raises PermissionDenied."""
        return _accepted(await self._execute(RequireApprovals(count, seconds)))

    async def permit_version(self, version: str) -> int:
        """Allow any administrator to activate this version of the replicated classes."""
        return _accepted(await self._execute(PermitVersion(version)))

    async def reset_time(self) -> int:
        """Set the agreed time back to the replicas' clocks, which must be right. Raises PermissionDenied."""
        return _accepted(await self._execute(ResetTime()))

    async def approve(self, operation: AccessOperation) -> int:
        """Approve a proposal by submitting its *operation*. Returns the sequence number at which it took effect."""
        return _accepted(await self._execute(operation))

    async def withdraw(self, number: int) -> int:
        """Take back this client's approval of a proposal. Raises PermissionDenied."""
        return _accepted(await self._execute(Withdraw(number)))

    async def proposals(self) -> Proposals:
        """How many approvals a change needs, and all open proposals."""
        rows: tuple[Proposal, ...] = ()
        while (some := _of_kind(Proposals, await self._execute(ListProposals(rows[-1].number if rows else 0)))).rows:
            rows += some.rows
            # One administrator could prolong the list for ever by withdrawing and proposing. Once it shows more of
            # that one's proposals than can be open at a time, it is past all that were open at its start.
            if max(Counter(row.approvers[0] for row in rows).values()) > OPEN_MAX:
                break
        return Proposals(some.needed, some.lifetime, rows)

    async def audit_log(self) -> list[AuditEntry]:
        """Return the log of administrative changes, oldest first."""
        rows: list[AuditEntry] = []
        while (some := _of_kind(Audited, await self._execute(ListAudit(rows[-1].number if rows else 0)))).rows:
            rows += some.rows
        return rows

    async def rows(self) -> list[AccessRow]:
        """Return all rows of the access table, sorted by public key."""
        rows: list[AccessRow] = []
        while True:
            listed = await self._execute(ListClients(rows[-1].grant.public_key if rows else b""))
            if not isinstance(listed, Listed):
                raise RequestFailed(f"the replicas answered with {listed}: use the client of their version")
            if not listed.rows:
                return rows
            rows += listed.rows

    @property
    def sessions(self) -> list[SoloSession]:
        """The current operation's session, if any. The client forwards replies and link events to it."""
        return [] if self._solo is None else [self._solo]

    async def _execute(self, operation: AccessOperation) -> AccessResult:
        async with self._turn:
            solo = self._solo = self._make_session()
            try:
                solo.session.administer((encode_access(operation),), microseconds_now())
                results = (await solo.complete()).results
            finally:
                self._solo = None
        if results == (None,):
            raise RequestFailed("it was executed; its result was above reply_bytes_max")
        return decode_result(results[0] or b"")


def _accepted(result: AccessResult) -> int:
    return _of_kind(Accepted, result).sequence_number


def _of_kind(kind: type[_Result], result: AccessResult) -> _Result:
    if isinstance(result, kind):
        return result
    match result:
        case Refused(reason):
            is_unknown = code_of_text(reason) is Code.UNKNOWN_OPERATION
            raise PermissionDenied("this needs a newer state format: run `quorate upgrade`" if is_unknown else reason)
        case Proposed(number, approvals, needed):
            waiting = AwaitsApproval(f"proposal {number} has {approvals} of the {needed} approvals that it needs")
            waiting.proposal, waiting.approvals, waiting.needed = number, approvals, needed
            raise waiting
        case _:
            raise RequestFailed(f"the replicas answered with {result}: use the client of their version")
