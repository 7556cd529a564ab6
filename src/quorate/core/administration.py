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
from quorate.core.approvals import Approvals, Policy
from quorate.core.members import Members
from quorate.core.penalties import Penalties
from quorate.errors import MalformedMessage
from quorate.messages.access import (
    NO_OPERATION,
    STATE_FORMAT,
    Accepted,
    AccessOperation,
    AccessResult,
    AddClient,
    AssignOwner,
    AuditorOperation,
    CancelChange,
    ChangeMembers,
    Grant,
    LiftPenalties,
    ListAudit,
    ListProposals,
    PermitAction,
    PermitVersion,
    RaiseStateFormat,
    Refused,
    RequireApprovals,
    ResetTime,
    RevokeClient,
    RevokeOwner,
    Withdraw,
    decode_operation,
    encode_access,
    needs_organisations,
)
from quorate.messages.approvals import DIGITS, subject_of_membership

_KEYS_LOGGED: Final = 8
_UNAPPROVED_PERCENT: Final = 50
_ORDINARY_PERCENT: Final = 95
"""The share of the access table beyond which only administrators are added. Its rows are permanent."""
_FIRST_FORMATS: Final[dict[type, int]] = {
    ResetTime: features.TIME_RESET,
    RevokeOwner: features.REVOKE_OWNER,
    LiftPenalties: features.SUSPENDED_CALLS,
}


class Tables(Protocol):
    """The part of `core.tables.ReplicatedTables` that administrators change."""

    state_format: int
    agreed_time: AgreedTime
    is_multi_party: bool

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
    def penalties(self) -> Penalties:
        """The penalties."""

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
    penalties: bytes


def administer(tables: Tables, client: bytes, operation: bytes, sequence_number: int) -> AccessResult:
    """Execute one operation of an administrator. Before state format 3 only client and format operations exist."""
    try:
        decoded = decode_operation(operation)
    except MalformedMessage as error:
        return Refused(str(error))
    if tables.state_format < _FIRST_FORMATS.get(type(decoded), 0):
        return Refused(NO_OPERATION)  # same result as on older replicas, which cannot decode it
    if tables.state_format < features.ORGANISATIONS and needs_organisations(decoded, operation):
        return Refused(NO_OPERATION)
    if not tables.may_administer(client) and not isinstance(decoded, AuditorOperation):
        return Refused("an auditor changes nothing: ask an administrator")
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
    """ACCESS-6: apply an operation once enough administrators have approved it."""
    before, access, encoded = _governed(tables), tables.access, encode_access(operation)
    action, is_ordinary = _action_of(tables, operation), decides_alone(tables, client, operation)
    result = _apply(tables, operation, number, is_ordinary=is_ordinary)
    if tables.is_multi_party and is_ordinary and isinstance(result, Refused) and tables.approvals.is_open(encoded):
        # The owner's approval must count, or another member could veto a client by taking its name or key.
        result, is_ordinary = _apply(tables, operation, number), False
    if (after := _governed(tables)) == before:
        return result
    parties = access.count_parties(access.administrators())
    _become(tables, before)
    if tables.state_format >= features.ORGANISATIONS:
        if parties < (needed := after.policy.needed):
            return Refused(f"{needed} approvals need administrators of as many organisations, not {parties}")
        if is_ordinary:  # another organisation may have proposed it
            tables.approvals.close(encoded)
    approvers = (
        (client,) if is_ordinary else tables.approvals.approve(client, encoded, tables.time, access.count_parties)
    )
    if not isinstance(approvers, tuple):
        return approvers
    tables.approvals.record(number, tables.time, approvers, action, _subject_of(tables, operation))
    _become(tables, after)
    tables.approvals.time_set_back(before.agreed_time.now - tables.time)
    tables.penalties.time_set_back(before.agreed_time.now - tables.time)
    return result


def decides_alone(tables: Tables, client: bytes, operation: AccessOperation) -> bool:
    """ACCESS-9: whether an operation needs no approvals, because it adds or revokes an ordinary client. With
    `multi_party`, that client must belong to the administrator's organisation.

    Rows are permanent, so half of the table is reserved for approved additions, such as a new administrator.
    """
    access, sender = tables.access, tables.access.grant(client)
    own = "" if sender is None else sender.owner
    match operation:
        case AddClient(grant) if not grant.is_administrator and access.percent_used() < _UNAPPROVED_PERCENT:
            if tables.is_multi_party:
                return bool(own) and grant.owner == own and not access.has_used_share(own)
            return grant.owner in ("", own)
        case RevokeClient(key) if (revoked := access.grant(key)) is not None and not revoked.is_administrator:
            return not tables.is_multi_party or (bool(own) and revoked.owner == own)
        case _:
            return False


def _governed(tables: Tables) -> _Governed:
    return _Governed(
        tables.access.encode(),
        tables.members.encode(),
        tables.approvals.policy,
        tables.state_format,
        tables.agreed_time,
        tables.penalties.encode(),
    )


def _become(tables: Tables, governed: _Governed) -> None:
    if governed.access != tables.access.encode():
        tables.access.restore(governed.access)
    tables.members.restore(governed.members)
    tables.penalties.restore(governed.penalties)
    tables.approvals.policy, tables.state_format = governed.policy, governed.state_format
    tables.agreed_time = governed.agreed_time


def _apply(
    tables: Tables, operation: AccessOperation, sequence_number: int, *, is_ordinary: bool = False
) -> AccessResult:
    policy, administrators = tables.approvals.policy, tables.access.administrators()
    match operation:
        case RaiseStateFormat(state_format):
            return raise_state_format(tables, state_format, sequence_number)
        case ChangeMembers(membership):
            return _change_members(tables, membership, sequence_number)
        case CancelChange(since):
            return tables.members.cancel(since, sequence_number)
        case AddClient(grant):
            return _add_client(tables, grant, sequence_number, is_ordinary=is_ordinary)
        case AssignOwner(keys, owner):
            return tables.access.assign(keys, owner, sequence_number)
        case RevokeOwner(owner):
            return tables.access.revoke_owner(owner, sequence_number)
        case PermitAction():
            return tables.approvals.permit(operation, tables.time, sequence_number)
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
        case LiftPenalties():
            tables.penalties.lift()
        case _:
            return tables.access.execute(encode_access(operation), sequence_number)
    return Accepted(sequence_number)


def _add_client(tables: Tables, grant: Grant, sequence_number: int, *, is_ordinary: bool) -> AccessResult:
    if tables.members.is_taken(grant.public_key):
        return Refused("this key is a replica's: make another")
    if grant.is_auditor and (grant.is_administrator or grant.prefixes or not grant.is_read_only):
        return Refused("an auditor is read-only, has no prefixes, and is no administrator")
    if tables.is_multi_party and grant.is_administrator and not grant.owner:
        return Refused("with multi_party an administrator needs an organisation: name it with --owner")
    is_ordinary_row = not (grant.is_administrator or tables.access.knows(grant.public_key))
    is_reserved = tables.access.percent_used() >= _ORDINARY_PERCENT
    if is_ordinary_row and is_reserved and tables.state_format >= features.ROWS_FOR_ADMINISTRATORS:
        return Refused("the table is full, but for new administrators: let programs share a key that it has")
    if overrides_clients(tables) and (grant.is_administrator or (tables.is_multi_party and not is_ordinary)):
        return tables.access.add_despite_conflicts(grant, sequence_number)
    return tables.access.execute(encode_access(AddClient(grant)), sequence_number)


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


ACTIONS: Final[dict[type, str]] = {
    RaiseStateFormat: "raise-state-format",
    ChangeMembers: "change-members",
    CancelChange: "cancel-change",
    RequireApprovals: "require-approvals",
    PermitVersion: "permit-version",
    ResetTime: "reset-time",
    AssignOwner: "assign-owner",
    PermitAction: "permit-action",
    RevokeOwner: "revoke-owner",
    LiftPenalties: "lift-penalties",
}


def _action_of(tables: Tables, operation: AccessOperation) -> str:
    match operation:
        case AddClient(grant):
            return "add-administrator" if grant.is_administrator else "add-client"
        case RevokeClient(key):
            return "revoke-administrator" if tables.may_administer(key) else "revoke-client"
        case _:
            return ACTIONS.get(type(operation), "")


def _subject_of(tables: Tables, operation: AccessOperation) -> str:
    match operation:
        case AddClient(grant):
            return f"{grant.name} {grant.public_key.hex()[:DIGITS]}" + (f" of {grant.owner}" if grant.owner else "")
        case AssignOwner(keys, owner):
            return f"{owner}: {_abridged([key.hex()[:DIGITS] for key in keys])}"
        case RevokeOwner(owner):
            return f"{owner}: {_abridged([grant.name for grant in tables.access.owned_by(owner)])}"
        case PermitAction(key, action):
            return f"{key.hex()[:DIGITS]}: {action}"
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
        case LiftPenalties():
            return "of all clients"
        case _:
            assert isinstance(operation, PermitVersion)
            return operation.version


def _abridged(words: list[str]) -> str:
    more = f" and {len(words) - _KEYS_LOGGED} more" if len(words) > _KEYS_LOGGED else ""
    return " ".join(words[:_KEYS_LOGGED]) + more
