"""The replicated access table: clients and their permissions (ACCESS-1 to ACCESS-5).

It begins with the clients of the configuration. Only ordered operations change it, so it changes at every correct
replica at the same sequence number. Permissions never change. A revoked key keeps its row, so it never comes back, and
nothing that it ever signed can be replayed. The exception is a key that several administrators assign to a new replica
or administrator (ACCESS-8).
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from hashlib import sha256

from msgspec.structs import replace

from quorate.errors import MalformedMessage
from quorate.messages.access import (
    ACCESS_BYTES_MAX,
    CLIENTS_MAX,
    LISTED_MAX,
    NO_OPERATION,
    Accepted,
    AccessResult,
    AccessRow,
    AddClient,
    Grant,
    ListClients,
    Listed,
    Mark,
    RaiseStateFormat,
    Refused,
    RevokeClient,
    active_grants,
    conflicts,
    decode_operation,
    decode_rows,
    encode_access,
)


class AccessTable:
    """The clients, by their public keys."""

    def __init__(self, grants: Iterable[Grant], members: frozenset[bytes] = frozenset()) -> None:
        self._members = members
        """The replicas' keys, which cannot be added as clients."""
        self._rows = {grant.public_key: AccessRow(grant) for grant in grants}
        self._encoded = self._encode()

    def grant(self, client: bytes) -> Grant | None:
        """Return the client's permissions, or None if it is unknown or revoked."""
        row = self._rows.get(client)
        return None if row is None or row.revoked_at else row.grant

    def find(self, key: bytes) -> Grant | None:
        """Like `grant`, but also for a revoked key."""
        row = self._rows.get(key)
        return None if row is None else row.grant

    def count_parties(self, keys: Iterable[bytes]) -> int:
        """ACCESS-9: count the organisations of these known keys. A key without one counts by itself."""
        return len({self._rows[key].grant.owner or key for key in keys})

    def has_used_share(self, owner: str) -> bool:
        """ACCESS-9: whether an organisation has filled its equal share of half the table."""
        rows = tuple(row for row in self._rows.values() if row.grant.owner == owner)
        shares = 2 * self.count_parties(self.administrators())
        return shares * len(rows) >= CLIENTS_MAX or shares * len(encode_access(rows)) >= ACCESS_BYTES_MAX

    def assign(self, keys: tuple[bytes, ...], owner: str, sequence_number: int) -> AccessResult:
        """Set the organisation of existing keys."""
        if not all(map(self.knows, keys)):
            return Refused("there is no client with this key")
        before = self._encoded
        for key in keys:
            self._rows[key] = replace(self._rows[key], grant=replace(self._rows[key].grant, owner=owner))
        self._encoded = self._encode()
        if len(self._encoded) > ACCESS_BYTES_MAX:
            self.restore(before)
            return Refused(f"the table would exceed {ACCESS_BYTES_MAX} bytes: choose a shorter name, or fewer keys")
        return Accepted(sequence_number)

    def knows(self, key: bytes) -> bool:
        """Whether a key is or was a client's."""
        return key in self._rows

    def knows_administrator(self, key: bytes) -> bool:
        """Whether a key is or was an administrator's."""
        return key in self._rows and self._rows[key].grant.is_administrator

    def administrators(self) -> set[bytes]:
        """The keys of the administrators that are not revoked."""
        return {key for key, row in self._rows.items() if row.grant.is_administrator and not row.revoked_at}

    def readers(self) -> set[bytes]:
        """The read-only keys, including those of auditors and revoked ones."""
        return {key for key, row in self._rows.items() if row.grant.is_read_only}

    def revoked(self) -> set[bytes]:
        """The keys that were revoked."""
        return {client for client, row in self._rows.items() if row.revoked_at}

    def revoked_at(self, client: bytes) -> int:
        """Return the sequence number at which a client was revoked, or 0 if it is active."""
        return self._rows[client].revoked_at

    def percent_used(self) -> int:
        """How much of its row or byte limit the table has reached, rounded down."""
        return max(100 * len(self._rows) // CLIENTS_MAX, 100 * len(self._encoded) // ACCESS_BYTES_MAX)

    def execute(self, operation: bytes, sequence_number: int) -> AccessResult:
        """ACCESS-1: apply an administrator's operation. Applying it again changes nothing."""
        try:
            decoded = decode_operation(operation)
        except MalformedMessage as error:
            return Refused(str(error))
        match decoded:
            case AddClient(grant):
                return self._add(grant, sequence_number)
            case RevokeClient(public_key):
                return self._revoke(public_key, sequence_number)
            case Mark():
                return Accepted(sequence_number)
            case RaiseStateFormat():
                return Refused("the format of the state is not part of the access table")
            case ListClients(after):
                return Listed(tuple(self._rows[key] for key in sorted(self._rows) if key > after)[:LISTED_MAX])
            case _:
                return Refused(NO_OPERATION)

    def owned_by(self, owner: str) -> list[Grant]:
        """The keys of an organisation that are not revoked, by name."""
        return active_grants(self._rows.values(), owner)

    def revoke_owner(self, owner: str, sequence_number: int) -> AccessResult:
        """ACCESS-12: revoke all keys of an organisation. Doing it again changes nothing."""
        keys = {grant.public_key for grant in self.owned_by(owner)}
        if not keys:
            last = max((row.revoked_at for row in self._rows.values() if row.grant.owner == owner), default=0)
            return Accepted(last) if last else Refused("no key belongs to this organisation")
        if self.administrators() <= keys:
            return Refused("it has the last administrator: nobody could let a client in any more")
        self._rows |= {key: replace(self._rows[key], revoked_at=sequence_number) for key in keys}
        self._encoded = self._encode()
        return Accepted(sequence_number)

    def revoke_conflicts(self, keys: Container[bytes], name: str | None, sequence_number: int) -> None:
        """ACCESS-8: revoke the ordinary clients that have one of these keys, or this name."""
        for row in conflicts(self._rows.values(), keys, name):
            self._revoke(row.grant.public_key, sequence_number)

    def add_despite_conflicts(self, grant: Grant, sequence_number: int) -> AccessResult:
        """ACCESS-8: add a client, revoking any non-administrator that has the same key or name."""
        before, key = self._encoded, grant.public_key
        self.revoke_conflicts({key}, grant.name, sequence_number)
        if not self.knows_administrator(key):
            self._rows.pop(key, None)
        result = self._add(grant, sequence_number)
        if isinstance(result, Refused):
            self.restore(before)
        return result

    def encode(self) -> bytes:
        """The rows in the order of their keys, as a checkpoint holds them."""
        return self._encoded

    def restore(self, encoded: bytes) -> None:
        """Load the output of `encode`. Raises MalformedMessage."""
        self._rows = {row.grant.public_key: row for row in decode_rows(encoded)}
        self._encoded = encoded

    def _add(self, grant: Grant, sequence_number: int) -> AccessResult:
        present = self._rows.get(grant.public_key)
        if present is not None and present.revoked_at:
            return Refused("this key was revoked, for good: make another")
        if present is not None:
            same = present.grant == grant
            return Accepted(sequence_number) if same else Refused("this key is a client's already: make another")
        if grant.public_key in self._members:
            return Refused("this key is a replica's: make another")
        if any(row.grant.name == grant.name and not row.revoked_at for row in self._rows.values()):
            return Refused(f"there is a client {grant.name} already: choose another name, or revoke it first")
        if len(self._rows) >= CLIENTS_MAX:
            return Refused(f"the table is full: it has {CLIENTS_MAX} rows, those of revoked clients counted")
        row = AccessRow(grant)
        if len(self._encoded) + len(encode_access((row,))) > ACCESS_BYTES_MAX:
            return Refused(f"the table is full: it has {ACCESS_BYTES_MAX} bytes, those of revoked clients counted")
        self._put(row)
        return Accepted(sequence_number)

    def _revoke(self, public_key: bytes, sequence_number: int) -> AccessResult:
        row = self._rows.get(public_key)
        if row is None:
            return Refused("there is no client with this key")
        if row.revoked_at:
            return Accepted(row.revoked_at)
        if self.administrators() == {public_key}:
            return Refused("it is the last administrator: nobody could let a client in any more")
        self._put(AccessRow(row.grant, sequence_number))
        return Accepted(sequence_number)

    def _put(self, row: AccessRow) -> None:
        self._rows[row.grant.public_key] = row
        self._encoded = self._encode()

    def _encode(self) -> bytes:
        return encode_access(tuple(self._rows[key] for key in sorted(self._rows)))


def access_digest(encoded: bytes) -> bytes:
    """The part of a checkpoint's digest that covers the access table."""
    return sha256(b"quorate access" + encoded).digest()
