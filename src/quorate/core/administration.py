"""Executes the operations of administrators on the replicated tables (ACCESS-1, ACCESS-6).

An operation is tried first. If it is refused or changes nothing, that is its result, so no proposal is made for it.
If it lacks approvals, it is undone.
"""

from __future__ import annotations

from typing import Final, NamedTuple, Protocol

from msgspec.structs import replace

from quorate import features
from quorate.core.access import AccessTable
from quorate.core.agreed_time import SECOND, AgreedTime
from quorate.core.approvals import ORDINARY, Approvals, Policy
from quorate.core.members import Members
from quorate.errors import MalformedMessage
from quorate.messages.access import (
    NO_OPERATION,
    STATE_FORMAT,
    Accepted,
    AccessOperation,
    AccessResult,
    AddClient,
    CancelChange,
    ChangeMembers,
    ListAudit,
    ListProposals,
    PermitVersion,
    RaiseStateFormat,
    Refused,
    RequireApprovals,
    ResetTime,
    RevokeClient,
    Withdraw,
    decode_operation,
    encode_access,
)
from quorate.messages.approvals import DIGITS, subject_of_membership


class Tables(Protocol):
    """The part of `core.tables.ReplicatedTables` that administrators change."""

    state_format: int
    agreed_time: AgreedTime

    @property
    def access(self) -> AccessTable:
        """The access table."""

    @property
    def approvals(self) -> Approvals:
        """The approvals table."""

    @property
    def members(self) -> Members:
        """The membership table."""

    @property
    def time(self) -> int:
        """The agreed time."""

    def may_administer(self, client: bytes) -> bool:
        """Whether a client is an administrator."""


class _Governed(NamedTuple):
    access: bytes
    members: bytes
    policy: Policy
    state_format: int
    agreed_time: AgreedTime


def administer(tables: Tables, client: bytes, operation: bytes, sequence_number: int) -> AccessResult:
    """Execute one operation of an administrator. Before state format 3 only client and format operations exist."""
    try:
        decoded = decode_operation(operation)
    except MalformedMessage as error:
        return Refused(str(error))
    if isinstance(decoded, ResetTime) and tables.state_format < features.TIME_RESET:
        return Refused(NO_OPERATION)  # same result as on older replicas, which cannot decode it
    if tables.state_format < features.APPROVALS:
        is_format = isinstance(decoded, RaiseStateFormat)
        return (
            _apply(tables, decoded, sequence_number) if is_format else tables.access.execute(operation, sequence_number)
        )
    tables.approvals.prune(tables.time, tables.may_administer)
    match decoded:
        case Withdraw(number):
            return tables.approvals.withdraw(client, number, sequence_number)
        case ListProposals(after):
            return tables.approvals.proposals(after)
        case ListAudit(after):
            return tables.approvals.entries(after)
        case _:
            return change_if_approved(tables, client, decoded, sequence_number)


def change_if_approved(tables: Tables, client: bytes, operation: AccessOperation, number: int) -> AccessResult:
    """ACCESS-6: apply an operation once enough administrators have approved it.

    Adding or revoking an ordinary client needs no approvals. The exception is adding one once the access table is half
    full: rows are permanent, and a full table has no room for a new administrator.
    """
    before = _governed(tables)
    action, result = _action_of(tables, operation), _apply(tables, operation, number)
    if (after := _governed(tables)) == before:
        return result
    _become(tables, before)
    is_ordinary = action in ORDINARY and not (isinstance(operation, AddClient) and tables.access.is_half_full())
    approvers = (client,) if is_ordinary else tables.approvals.approve(client, encode_access(operation), tables.time)
    if not isinstance(approvers, tuple):
        return approvers
    tables.approvals.record(number, tables.time, approvers, action, _subject_of(tables, operation))
    _become(tables, after)
    tables.approvals.time_set_back(before.agreed_time.now - tables.time)
    return result


def _governed(tables: Tables) -> _Governed:
    return _Governed(
        tables.access.encode(),
        tables.members.encode(),
        tables.approvals.policy,
        tables.state_format,
        tables.agreed_time,
    )


def _become(tables: Tables, governed: _Governed) -> None:
    if governed.access != tables.access.encode():
        tables.access.restore(governed.access)
    tables.members.restore(governed.members)
    tables.approvals.policy, tables.state_format = governed.policy, governed.state_format
    tables.agreed_time = governed.agreed_time


def _apply(tables: Tables, operation: AccessOperation, sequence_number: int) -> AccessResult:
    policy, administrators = tables.approvals.policy, tables.access.administrators()
    match operation:
        case RaiseStateFormat(state_format):
            return raise_state_format(tables, state_format, sequence_number)
        case ChangeMembers(membership):
            return _change_members(tables, membership, sequence_number)
        case CancelChange(since):
            return tables.members.cancel(since, sequence_number)
        case AddClient(grant) if tables.members.is_taken(grant.public_key):
            return Refused("this key is a replica's: make another")
        case AddClient(grant) if grant.is_administrator and overrides_clients(tables):
            return tables.access.add_despite_conflicts(grant, sequence_number)
        case RevokeClient(key) if key in administrators and len(administrators) == policy.needed > 1:
            return Refused(f"too few administrators would be left for {policy.needed} approvals: add one first")
        case RequireApprovals(count) if count > len(administrators):
            return Refused(f"{count} approvals need as many administrators, and there are {len(administrators)}")
        case RequireApprovals(count, lifetime):
            tables.approvals.policy = Policy(count, lifetime, policy.version if count == policy.needed else "")
        case PermitVersion(version):
            tables.approvals.policy = replace(policy, version=version)
        case ResetTime():
            tables.agreed_time = tables.agreed_time.reset()
        case _:
            return tables.access.execute(encode_access(operation), sequence_number)
    return Accepted(sequence_number)


def overrides_clients(tables: Tables) -> bool:
    """ACCESS-8: whether a new replica or administrator displaces ordinary clients with the same key or name.

    A single administrator can add such a client, and could otherwise block an approved change. If one approval is
    enough, the conflicting change is refused instead.
    """
    return tables.state_format >= features.APPROVED_CHANGES_WIN and tables.approvals.policy.needed > 1


def _change_members(tables: Tables, membership: bytes, sequence_number: int) -> AccessResult:
    access, members = tables.access, tables.members
    is_taken = access.knows_administrator if overrides_clients(tables) else access.knows
    result = members.begin(membership, sequence_number, is_taken, tables.state_format)
    if members.change is not None:
        access.revoke_conflicts({row.key for row in members.change.newcomers}, None, sequence_number)
    return result


def raise_state_format(tables: Tables, state_format: int, sequence_number: int) -> AccessResult:
    """FORMAT-1: switch to a newer state format. All replicas do so at the same request. A downgrade is refused, as the
    older format may be unable to represent the state."""
    if state_format > STATE_FORMAT:
        return Refused("the replicas do not know this format: install a newer version of Quorate at all of them")
    if state_format < tables.state_format:
        return Refused("the state has a newer format already, and there is no way back")
    tables.state_format = state_format
    return Accepted(sequence_number)


_ACTIONS: Final[dict[type, str]] = {
    RaiseStateFormat: "raise-state-format",
    ChangeMembers: "change-members",
    CancelChange: "cancel-change",
    RequireApprovals: "require-approvals",
    PermitVersion: "permit-version",
    ResetTime: "reset-time",
}


def _action_of(tables: Tables, operation: AccessOperation) -> str:
    match operation:
        case AddClient(grant):
            return "add-administrator" if grant.is_administrator else "add-client"
        case RevokeClient(key):
            return "revoke-administrator" if tables.may_administer(key) else "revoke-client"
        case _:
            return _ACTIONS.get(type(operation), "")


def _subject_of(tables: Tables, operation: AccessOperation) -> str:
    match operation:
        case AddClient(grant):
            return f"{grant.name} {grant.public_key.hex()[:DIGITS]}"
        case RevokeClient(key):
            revoked = tables.access.grant(key)
            assert revoked is not None
            return f"{revoked.name} {key.hex()[:DIGITS]}"
        case ChangeMembers(membership):
            return subject_of_membership(membership)
        case RequireApprovals(count, lifetime):
            return f"{count}, within {lifetime} seconds"
        case CancelChange(value) | RaiseStateFormat(value):
            return str(value)
        case ResetTime():
            return f"back by {(tables.time - tables.agreed_time.reset().now) // SECOND} seconds"
        case _:
            assert isinstance(operation, PermitVersion)
            return operation.version
