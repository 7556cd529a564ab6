"""The approvals table (ACCESS-6, ACCESS-7): how many administrators have to agree, what they propose, and what they
have done. It is part of the replicated tables.

To approve is to submit the same operation. So an administrator signs what will happen, and not a number that could
mean something else by the time it is executed.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import astuple, replace

from quorate.messages.access import Accepted, AccessResult, Audited, PermitAction, Proposals, Proposed, Refused
from quorate.messages.approvals import OPEN_MAX, PROPOSAL_SECONDS, AuditEntry, Proposal
from quorate.messages.codec import decode_as

SECOND: Final = 1_000_000
OPEN_BYTES_MAX: Final = 64 << 10
"""Maximum total size of the open proposals that one administrator has approved. Each has its own quota."""
LOG_MAX: Final = 500
"""Maximum audit log entries of each kind: changes to ordinary clients, and all others.

A single administrator can create the first kind, and must not be able to evict the second.
"""
ORDINARY: Final = frozenset({"add-client", "revoke-client"})
PERMITS_MAX: Final = 64
PROPOSALS_LISTED: Final = 4
ENTRIES_LISTED: Final = 64


class Policy(Struct, frozen=True, array_like=True):
    """The approval settings. Changing them itself requires approval."""

    needed: int = 1
    lifetime: int = PROPOSAL_SECONDS
    version: str = ""
    """The version of the replicated classes that was permitted last."""
    permits: tuple[tuple[PermitAction, int], ...] = ()
    """The approved actions that are still unused, each with its expiry in agreed time."""


class _Rows(Struct, frozen=True, array_like=True):
    policy: Policy = Policy()
    proposed: int = 0
    """How many proposals there have been."""
    proposals: tuple[Proposal, ...] = ()
    log: tuple[AuditEntry, ...] = ()


class Approvals:
    """The approval policy, open proposals and audit log. *needed* is the initial number of required approvals."""

    def __init__(self, needed: int = 1) -> None:
        self.permitted_version: str | None = None
        """The approved class version, for `Context` and the native core."""
        self._rows: _Rows
        self._put(_Rows(Policy(needed)))

    @property
    def policy(self) -> Policy:
        """The current policy."""
        return self._rows.policy

    @policy.setter
    def policy(self, policy: Policy) -> None:
        self._put(replace(self._rows, policy=policy))

    @property
    def log(self) -> tuple[AuditEntry, ...]:
        """The audit log, oldest entry first."""
        return self._rows.log

    def prune(self, time: int, stands: Callable[[bytes], bool]) -> None:
        """Drop expired proposals, and the approvals of keys for which *stands* is false (former administrators)."""
        self._keep_permits([(one, expires) for one, expires in self.policy.permits if expires > time])
        live = (one for one in self._rows.proposals if one.expires > time)
        self._keep([replace(one, approvers=tuple(filter(stands, one.approvers))) for one in live])

    def time_set_back(self, microseconds: int) -> None:
        """TIME-4: move the proposals' expiry times back along with the agreed time, so that they keep their remaining
        lifetime."""
        self._keep_permits([(one, expires - microseconds) for one, expires in self.policy.permits])
        self._keep([replace(one, expires=one.expires - microseconds) for one in self._rows.proposals])

    def permit(self, action: PermitAction, time: int, sequence_number: int) -> AccessResult:
        """ACCESS-11: store a permit, which lasts as long as a proposal."""
        if action not in dict(permits := self.policy.permits):
            if len(permits) >= PERMITS_MAX:
                return Refused(f"{PERMITS_MAX} permits are unused: use one, or wait until one expires")
            self._keep_permits([*permits, (action, time + self.policy.lifetime * SECOND)])
        return Accepted(sequence_number)

    def has_permit(self, client: bytes, action: str, time: int) -> bool:
        """Whether a client has an unexpired permit for an action."""
        return dict(self.policy.permits).get(PermitAction(client, action), 0) > time

    def use_permit(self, client: bytes, action: str, time: int) -> bool:
        """ACCESS-11: consume a permit. Returns False if there is none, or it has expired."""
        if not self.has_permit(client, action, time):
            return False
        self._keep_permits([one for one in self.policy.permits if one[0] != PermitAction(client, action)])
        return True

    def save_permits(self) -> Callable[[], None]:
        """Return a function that restores the current permits."""
        return partial(self._keep_permits, list(self.policy.permits))

    def is_open(self, operation: bytes) -> bool:
        """Whether an operation has an open proposal."""
        return any(one.operation == operation for one in self._rows.proposals)

    def close(self, operation: bytes) -> None:
        """Remove the proposal of an operation, if there is one."""
        self._keep([one for one in self._rows.proposals if one.operation != operation])

    def approve(
        self, client: bytes, operation: bytes, time: int, count: Callable[[tuple[bytes, ...]], int] = len
    ) -> tuple[bytes, ...] | Proposed | Refused:
        """ACCESS-6: record a client's approval of an operation.

        With enough approvals, close the proposal and return the approvers' keys. Otherwise return `Proposed`, or
        `Refused` if the client has approved too many open proposals.
        """
        rows = self._rows
        others = [one for one in rows.proposals if one.operation != operation]
        fresh = Proposal(rows.proposed + 1, operation, time + rows.policy.lifetime * SECOND, ())
        proposal = next((one for one in rows.proposals if one.operation == operation), fresh)
        approvers = tuple(dict.fromkeys((*proposal.approvers, client)))
        if count(approvers) >= rows.policy.needed:
            self._keep(others)
            return approvers
        own = [len(one.operation) for one in others if client in one.approvers]
        if len(own) >= OPEN_MAX or sum(own) + len(operation) > OPEN_BYTES_MAX:
            return Refused("you have approved too many open proposals: withdraw from one first")
        self._rows = replace(rows, proposed=max(rows.proposed, proposal.number))
        self._keep(sorted((*others, replace(proposal, approvers=approvers)), key=lambda one: one.number))
        return Proposed(proposal.number, count(approvers), rows.policy.needed)

    def withdraw(self, client: bytes, number: int, sequence_number: int) -> AccessResult:
        """Withdraw a client's approval. A proposal without approvals is removed."""
        proposals = self._rows.proposals
        if not any(one.number == number and client in one.approvers for one in proposals):
            return Refused("no open proposal with this number has your approval")
        self._keep(
            [
                replace(one, approvers=tuple(key for key in one.approvers if (one.number, key) != (number, client)))
                for one in proposals
            ]
        )
        return Accepted(sequence_number)

    def record(self, sequence_number: int, time: int, approvers: tuple[bytes, ...], action: str, subject: str) -> None:
        """ACCESS-7: add an entry to the audit log."""
        log = list(self._rows.log)
        log.append(AuditEntry(log[-1].number + 1 if log else 1, sequence_number, time, approvers, action, subject))
        alike = [entry for entry in log if (entry.action in ORDINARY) == (action in ORDINARY)]
        if len(alike) > LOG_MAX:
            log.remove(alike[0])
        self._put(replace(self._rows, log=tuple(log)))

    def proposals(self, after: int) -> Proposals:
        """Return a page of the open proposals numbered above *after*."""
        rows = tuple(one for one in self._rows.proposals if one.number > after)
        return Proposals(self.policy.needed, self.policy.lifetime, rows[:PROPOSALS_LISTED])

    def entries(self, after: int) -> Audited:
        """Return a page of the audit entries numbered above *after*."""
        return Audited(tuple(entry for entry in self._rows.log if entry.number > after)[:ENTRIES_LISTED])

    def encode(self) -> bytes:
        """Encode the table for a checkpoint. An unused table is empty, which preserves older versions' digests."""
        return self._encoded

    def restore(self, encoded: bytes) -> None:
        """Load the output of `encode`. Raises MalformedMessage."""
        decode = msgspec.msgpack.Decoder(_Rows).decode
        self._put(decode_as(decode, encoded, "an approvals table") if encoded else _Rows())

    def _keep(self, proposals: list[Proposal]) -> None:
        self._put(replace(self._rows, proposals=tuple(one for one in proposals if one.approvers)))

    def _keep_permits(self, permits: list[tuple[PermitAction, int]]) -> None:
        self.policy = replace(self.policy, permits=tuple(permits))

    def _put(self, rows: _Rows) -> None:
        self._rows = rows
        policy = rows.policy if rows.policy.permits else astuple(rows.policy)[:-1]  # the layout of format 4
        self._encoded = b"" if rows == _Rows() else msgspec.msgpack.encode((policy, *astuple(rows)[1:]))
        self.permitted_version = None if rows.policy.needed == 1 else rows.policy.version


def for_new_incarnation(encoded: bytes, needed: int | None) -> bytes:
    """The table of a restored cluster, which has no permits or proposals: the lost history may have used them up.
    *needed* replaces the number of approvals."""
    table = Approvals()
    table.restore(encoded)
    table.prune(0, lambda key: False)
    table.policy = Policy(needed or table.policy.needed, table.policy.lifetime)
    return table.encode()


def with_restore(encoded: bytes, sequence_number: int, time: int, authors: tuple[bytes, ...], subject: str) -> bytes:
    """Return the encoded approvals table with a "restore" entry added to its audit log."""
    table = Approvals()
    table.restore(encoded)
    table.record(sequence_number, time, authors, "restore", subject)
    return table.encode()
