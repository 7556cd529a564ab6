"""Administrative operations and their results. They are ordered like any other request, in session 0.

A request of session 0 without operations opens a session. With operations it reads or changes the access table, and
only an administrator may send it. Permissions never change, and a revoked key never comes back. So what was refused
once is refused for ever, and nothing that a revoked client ever sent can be used again. The exception is a key
that several administrators together give to a new administrator or replica (ACCESS-8).
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Struct

from quorate.errors import MalformedMessage
from quorate.messages.approvals import ApprovalCount, AuditEntry, Lifetime, Proposal
from quorate.messages.codec import DECODE_ERRORS, decode_as
from quorate.messages.members import EncodedMembership
from quorate.messages.protocol import ClientId, Natural

CLIENTS_MAX: Final = 4096
"""Maximum number of rows in the access table, including revoked clients."""
ACCESS_BYTES_MAX: Final = 512 << 10
"""Maximum encoded size of the access table, which is sent in one frame with the client table."""
PREFIXES_MAX: Final = 16
LISTED_MAX: Final = 64
"""Maximum number of rows per response to `ListClients`."""
STATE_FORMAT: Final = 7
"""The newest format of the replicated state that this version of Quorate reads and writes.

The format says how replicas execute operations and what a checkpoint holds. All correct replicas have to agree on it,
or their states would differ. So a change of either gets a new number, and the old behaviour stays for clusters that
have not switched yet. Format 1 is that of Quorate's first clusters."""

CLIENT_NAME: Final = r"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}\Z"
NAME_RULE: Final = "use 1 to 63 ASCII letters, digits, `_`, `.` and `-`, and do not begin with `.` or `-`"
"""`CLIENT_NAME` in words, for error messages. Replica names follow the same rule."""
ClientName = Annotated[str, Meta(pattern=CLIENT_NAME)]
Owner = Annotated[str, Meta(pattern=rf"^\Z|{CLIENT_NAME}")]
ACTION: Final = r"^[ -~]{1,256}\Z"
ASSIGNED_MAX: Final = 256
"""Maximum number of keys in one `AssignOwner`."""
_FORMAT_4_GRANT_FIELDS: Final = 5
Prefix = Annotated[bytes, Meta(min_length=1, max_length=512)]
Prefixes = Annotated[tuple[Prefix, ...], Meta(max_length=PREFIXES_MAX)]


class Grant(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A client and its permissions."""

    public_key: ClientId
    name: ClientName
    is_administrator: bool = False
    """Whether the client may change the access table."""
    is_read_only: bool = False
    """Whether the client is restricted to read-only operations."""
    prefixes: Prefixes = ()
    """The key prefixes that the client may access. Empty: all keys."""
    owner: Owner = ""
    """The organisation that the key belongs to, or empty. This field and the next need state format 5."""
    is_auditor: bool = False
    """Whether this read-only client may read all that an administrator can."""


class AccessRow(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A row of the access table."""

    grant: Grant
    revoked_at: Natural = 0
    """The sequence number at which the client was revoked; 0: it may use the cluster."""


def conflicts(rows: Iterable[AccessRow], keys: Container[bytes], name: str | None) -> list[AccessRow]:
    """The rows of ordinary clients that hold one of these keys, or this name. Revocation frees only the name."""
    ordinary = (row for row in rows if not row.grant.is_administrator)
    return [row for row in ordinary if row.grant.public_key in keys or (row.grant.name == name and not row.revoked_at)]


def active_grants(rows: Iterable[AccessRow], owner: str) -> list[Grant]:
    """The keys of an organisation that are not revoked, by name."""
    grants = (row.grant for row in rows if row.grant.owner == owner and not row.revoked_at)
    return sorted(grants, key=lambda grant: grant.name)


class AddClient(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=1):
    """Add a client."""

    grant: Grant


class RevokeClient(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=2):
    """Revoke a client, for good."""

    public_key: ClientId


class ListClients(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=3):
    """List up to `LISTED_MAX` rows whose keys sort after `after`. Use b"" for the first page."""

    after: Annotated[bytes, Meta(max_length=32)]


class Mark(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=4):
    """A no-op barrier that returns its sequence number. All operations answered earlier lie below it."""


class RaiseStateFormat(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=5):
    """Use a newer format of the replicated state, from the next request on. There is no way back."""

    state_format: Annotated[int, Meta(ge=1, le=2**31)]


class ChangeMembers(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=6):
    """Switch to this `messages.members.Membership` once the replicas that it adds are ready. Needs state format 3."""

    membership: EncodedMembership


class CancelChange(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=7):
    """Cancel the reconfiguration accepted at this sequence number. It needs format 3."""

    since: Natural


class RequireApprovals(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=8):
    """Require `count` approvals within `lifetime` seconds for a change. This operation and those defined below need
    state format 3."""

    count: ApprovalCount
    lifetime: Lifetime


class PermitVersion(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=9):
    """Allow any administrator to activate this version of the classes, until another is permitted."""

    version: Annotated[str, Meta(pattern=r"^[0-9A-Za-z]{1,128}\Z")]


class Withdraw(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=10):
    """Take back one's approval of a proposal."""

    number: Natural


class ListProposals(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=11):
    """Return a page of open proposals, after the given number."""

    after: Natural


class ListAudit(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=12):
    """Return a page of the audit log, after the given number."""

    after: Natural


class ResetTime(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=13):
    """Set the agreed time back to the replicas' clocks. It needs format 4."""


class AssignOwner(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=14):
    """Assign existing keys to an organisation. It needs format 5."""

    keys: Annotated[tuple[ClientId, ...], Meta(min_length=1, max_length=ASSIGNED_MAX)]
    owner: ClientName


class PermitAction(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=15):
    """Allow a client one use of a service operation that `multi_party` restricts. It needs format 5."""

    client: ClientId
    action: Annotated[str, Meta(pattern=ACTION)]
    """The operation as the service names it, such as `FLUSHDB 0`."""


def action_of_move(configuration: int, view: int, primary: int) -> str:
    """Return the action by which administrators permit the hand-overs up to a view (VC-10)."""
    return f"make replica {primary} the primary, in view {view} of configuration {configuration}"


class RevokeOwner(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=16):
    """Revoke all keys that an organisation has when this takes effect. It needs format 6."""

    owner: ClientName


class LiftPenalties(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=17):
    """End the suspensions of all keys, and forget their dropped operations. It needs format 6."""


AccessOperation = (
    AddClient
    | RevokeClient
    | ListClients
    | Mark
    | RaiseStateFormat
    | ChangeMembers
    | CancelChange
    | RequireApprovals
    | PermitVersion
    | Withdraw
    | ListProposals
    | ListAudit
    | ResetTime
    | AssignOwner
    | PermitAction
    | RevokeOwner
    | LiftPenalties
)
AuditorOperation = ListClients | ListProposals | ListAudit | Mark
NO_OPERATION: Final = "not an operation on the access table"


class Accepted(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=1):
    """The operation took effect at this sequence number."""

    sequence_number: Natural


class Refused(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=2):
    """The operation was refused, and nothing changed."""

    reason: str


class Listed(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=3):
    """A page of the access table, in key order."""

    rows: tuple[AccessRow, ...]


class Proposed(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=4):
    """The operation is pending as a proposal, because it needs more approvals."""

    number: Natural
    approvals: Natural
    needed: Natural


class Proposals(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=5):
    """The approval policy, with its lifetime in seconds, and a page of open proposals."""

    needed: Natural
    lifetime: Natural
    rows: tuple[Proposal, ...]


class Audited(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=6):
    """Entries of the audit log, the oldest first."""

    rows: tuple[AuditEntry, ...]


AccessResult = Accepted | Refused | Listed | Proposed | Proposals | Audited

_operations: msgspec.msgpack.Decoder[AccessOperation] = msgspec.msgpack.Decoder(AccessOperation)
_results: msgspec.msgpack.Decoder[AccessResult] = msgspec.msgpack.Decoder(AccessResult)
_tables: msgspec.msgpack.Decoder[tuple[AccessRow, ...]] = msgspec.msgpack.Decoder(tuple[AccessRow, ...])


def encode_access(value: AccessOperation | AccessResult | tuple[AccessRow, ...]) -> bytes:
    """Encode an operation, a result, or the rows of an access table."""
    return msgspec.msgpack.encode(_compatible(value))


def _compatible(value: object) -> object:
    """Omit the unused newer fields of each grant, which preserves the encoding and digests of older formats."""
    match value:
        case Grant(owner="", is_auditor=False):
            return msgspec.structs.astuple(value)[:_FORMAT_4_GRANT_FIELDS]
        case AccessRow(grant, revoked_at):
            return _compatible(grant), revoked_at
        case AddClient(content) | Listed(content):
            return value.__struct_config__.tag, _compatible(content)
        case tuple():
            return list(map(_compatible, value))
        case _:
            return value


def needs_organisations(operation: AccessOperation, encoded: bytes) -> bool:
    """Whether replicas that know only state format 4 fail to decode this operation."""
    if isinstance(operation, AddClient):
        return len(msgspec.msgpack.decode(encoded)[1]) > _FORMAT_4_GRANT_FIELDS
    return isinstance(operation, AssignOwner | PermitAction)


def decode_operation(data: bytes) -> AccessOperation:
    """Decode an administrative operation. Raises MalformedMessage."""
    try:
        return _operations.decode(data)
    except DECODE_ERRORS as error:
        # The message enters the replicated state, so it must not depend on a library's version.
        raise MalformedMessage(NO_OPERATION) from error


def decode_result(data: bytes) -> AccessResult:
    """Decode the result of an administrative operation. Raises MalformedMessage."""
    return decode_as(_results.decode, data, "a result of the access table")


def decode_rows(data: bytes) -> tuple[AccessRow, ...]:
    """Decode the rows of an access table. Raises MalformedMessage."""
    return decode_as(_tables.decode, data, "an access table")
