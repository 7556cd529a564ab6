"""Who may use the cluster, as operations that are ordered like all others, in session 0.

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
from quorate.messages.members import EncodedMembership
from quorate.messages.protocol import ClientId, Natural

CLIENTS_MAX: Final = 4096
"""The access table has at most so many rows, those of revoked clients included."""
ACCESS_BYTES_MAX: Final = 512 << 10
"""Adding clients may let the table grow up to so many bytes: it travels in one frame, with the client table."""
PREFIXES_MAX: Final = 16
LISTED_MAX: Final = 64
"""One answer to `ListClients` has so many rows."""
STATE_FORMAT: Final = 5
"""The newest format of the replicated state that this version of Quorate reads and writes.

The format says how replicas execute operations and what a checkpoint holds. All correct replicas have to agree on it,
or their states would differ. So a change of either gets a new number, and the old behaviour stays for clusters that
have not switched yet. Format 1 is that of Quorate's first clusters."""

CLIENT_NAME: Final = r"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}\Z"
NAME_RULE: Final = "use 1 to 63 ASCII letters, digits, `_`, `.` and `-`, and do not begin with `.` or `-`"
"""The pattern in words. Replicas' names have the same."""
ClientName = Annotated[str, Meta(pattern=CLIENT_NAME)]
Prefix = Annotated[bytes, Meta(min_length=1, max_length=512)]
Prefixes = Annotated[tuple[Prefix, ...], Meta(max_length=PREFIXES_MAX)]


class Grant(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A client, and what it may do."""

    public_key: ClientId
    name: ClientName
    is_administrator: bool = False
    """It may change this table."""
    is_read_only: bool = False
    """Only operations that change nothing are executed for it."""
    prefixes: Prefixes = ()
    """The service shows it only keys that begin with one of these. Empty: all keys."""


class AccessRow(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A row of the access table."""

    grant: Grant
    revoked_at: Natural = 0
    """The sequence number at which the client was revoked; 0: it may use the cluster."""


def conflicts(rows: Iterable[AccessRow], keys: Container[bytes], name: str | None) -> list[AccessRow]:
    """The rows of ordinary clients that hold one of these keys, or this name. Revocation frees only the name."""
    ordinary = (row for row in rows if not row.grant.is_administrator)
    return [row for row in ordinary if row.grant.public_key in keys or (row.grant.name == name and not row.revoked_at)]


class AddClient(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=1):
    """Add a client."""

    grant: Grant


class RevokeClient(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=2):
    """Revoke a client, for good."""

    public_key: ClientId


class ListClients(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=3):
    """Return the rows whose keys come after this one, at most `LISTED_MAX`. b"" begins."""

    after: Annotated[bytes, Meta(max_length=32)]


class Mark(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=4):
    """Change nothing, and return the sequence number. Everything that was answered before lies below it."""


class RaiseStateFormat(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=5):
    """Use a newer format of the replicated state, from the next request on. There is no way back."""

    state_format: Annotated[int, Meta(ge=1, le=2**31)]


class ChangeMembers(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=6):
    """Go on with this `messages.members.Membership`, as soon as its newcomers are ready. It needs format 3."""

    membership: EncodedMembership


class CancelChange(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=7):
    """Give up the change that was accepted at this sequence number. It needs format 3."""

    since: Natural


class RequireApprovals(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=8):
    """So many administrators have to approve a change, within so many seconds. It needs format 3, as all below do."""

    count: ApprovalCount
    lifetime: Lifetime


class PermitVersion(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=9):
    """An administrator may put this version of the replicated classes into force, until another is permitted."""

    version: Annotated[str, Meta(pattern=r"^[0-9A-Za-z]{1,128}\Z")]


class Withdraw(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=10):
    """Take back one's approval of a proposal."""

    number: Natural


class ListProposals(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=11):
    """Return some open proposals whose numbers are above this one."""

    after: Natural


class ListAudit(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=12):
    """Return some entries of the audit log whose numbers are above this one."""

    after: Natural


class ResetTime(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=13):
    """Set the agreed time back to the replicas' clocks. It needs format 4."""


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
)
NO_OPERATION: Final = "not an operation on the access table"


class Accepted(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=1):
    """It is done. The number says since when."""

    sequence_number: Natural


class Refused(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=2):
    """It was refused, and the table is as before."""

    reason: str


class Listed(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=3):
    """Rows, in the order of their keys."""

    rows: tuple[AccessRow, ...]


class Proposed(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=4):
    """It is not done, as it lacks approvals."""

    number: Natural
    approvals: Natural
    needed: Natural


class Proposals(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=5):
    """How many approvals a change needs and within how many seconds, and open proposals."""

    needed: Natural
    lifetime: Natural
    rows: tuple[Proposal, ...]


class Audited(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=6):
    """Entries of the audit log, the oldest first."""

    rows: tuple[AuditEntry, ...]


AccessResult = Accepted | Refused | Listed | Proposed | Proposals | Audited

_ERRORS: Final = (msgspec.DecodeError, RecursionError, UnicodeDecodeError)
_operations: msgspec.msgpack.Decoder[AccessOperation] = msgspec.msgpack.Decoder(AccessOperation)
_results: msgspec.msgpack.Decoder[AccessResult] = msgspec.msgpack.Decoder(AccessResult)
_tables: msgspec.msgpack.Decoder[tuple[AccessRow, ...]] = msgspec.msgpack.Decoder(tuple[AccessRow, ...])


def encode_access(value: AccessOperation | AccessResult | tuple[AccessRow, ...]) -> bytes:
    """The bytes of an operation, of its result, or of the rows of a table."""
    return msgspec.msgpack.encode(value)


def decode_operation(data: bytes) -> AccessOperation:
    """The operation in *data*, or MalformedMessage."""
    try:
        return _operations.decode(data)
    except _ERRORS as error:
        # The reason becomes part of the replicated state: no words of a library, whose versions may differ.
        raise MalformedMessage(NO_OPERATION) from error


def decode_result(data: bytes) -> AccessResult:
    """The result in *data*, or MalformedMessage."""
    try:
        return _results.decode(data)
    except _ERRORS as error:
        raise MalformedMessage(f"not a result of the access table: {error}") from None


def decode_rows(data: bytes) -> tuple[AccessRow, ...]:
    """The rows in *data*, or MalformedMessage."""
    try:
        return _tables.decode(data)
    except _ERRORS as error:
        raise MalformedMessage(f"not an access table: {error}") from None
