"""Proposals and audit log entries, for changes that k of m administrators must approve
(docs/operations/founding.md)."""

from __future__ import annotations

from hashlib import sha256
from typing import Annotated, Final

from msgspec import Meta, Struct

from quorate.messages.members import Membership, decode_members
from quorate.messages.protocol import ClientId, Natural

HOUR: Final = 3600
PROPOSAL_SECONDS: Final = 7 * 24 * HOUR
"""Default lifetime of a proposal."""
APPROVALS_MAX: Final = 64
OPEN_MAX: Final = 16
"""Maximum number of open proposals that one administrator has approved."""
DIGITS: Final = 16
"""Number of hex digits of a key or digest that the audit log shows."""

ApprovalCount = Annotated[int, Meta(ge=1, le=APPROVALS_MAX)]
Lifetime = Annotated[int, Meta(ge=1, le=366 * 24 * HOUR)]


class Proposal(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An administrator's operation that lacks approvals."""

    number: Natural
    operation: bytes
    expires: Natural
    """Expiry, in microseconds of agreed time."""
    approvers: tuple[ClientId, ...]


class AuditEntry(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """One administrative change in the audit log."""

    number: Natural
    """The entry's number, from 1. A gap shows that old entries were dropped."""
    sequence_number: Natural
    time: Natural
    approvers: tuple[ClientId, ...]
    action: str
    subject: str


def subject_of_membership(encoded: bytes) -> str:
    """Return a configuration's label in the audit log: its number and digest prefix. The chain of configurations has
    the details."""
    return f"configuration {decode_members(encoded, Membership).number} {sha256(encoded).hexdigest()[:DIGITS]}"


def majority_of(organisations: int) -> int:
    """Return the number of approvals that a cluster of so many organisations requires by default."""
    return min(organisations // 2 + 1, APPROVALS_MAX)
