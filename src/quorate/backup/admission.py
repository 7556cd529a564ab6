"""Decides which clients a restored cluster admits."""

from __future__ import annotations

from msgspec.structs import replace

from quorate.config import KEY_PREFIX_MAX, ClientEntry
from quorate.core import approvals, members
from quorate.core.access import AccessTable
from quorate.core.tables import TablesSnapshot
from quorate.errors import ConfigurationError
from quorate.folders.folder import (
    CLIENT_FOLDER,
)
from quorate.messages.access import ACCESS_BYTES_MAX, CLIENTS_MAX, AccessRow, Grant, decode_rows, encode_access


def shut_out(tables: TablesSnapshot, revoked: set[bytes], number: int) -> TablesSnapshot:
    """Revoke those of the clients that were revoked after the backup."""
    rows = (
        AccessRow(row.grant, row.revoked_at or number) if row.grant.public_key in revoked else row
        for row in decode_rows(tables.access)
    )
    sessions = {key: row for key, row in tables.rows.items() if key not in revoked}
    return replace(tables, access=encode_access(tuple(rows)), rows=sessions)


def approvals_left(tables: TablesSnapshot) -> int:
    """Return the approvals that a change needs, or as many as the remaining administrators can give."""
    access, table = AccessTable(()), approvals.Approvals()
    access.restore(tables.access)
    table.restore(tables.approvals)
    return min(table.policy.needed, access.count_parties(access.administrators()))


def let_in(tables: TablesSnapshot, client: bytes) -> tuple[TablesSnapshot, str | None]:
    """Reset the tables for a new incarnation, and add *client* as an administrator if it is unknown.

    Returns the tables and the client's new name, or None for the name if it was already known.
    """
    tables = replace(tables, recoveries=b"", disks=b"", members=members.for_new_incarnation(tables.members))
    rows = {row.grant.public_key: row for row in decode_rows(tables.access)}
    present = rows.get(client)
    if present is not None and present.revoked_at:
        raise ConfigurationError("the folder's client was revoked, for good: restore into a new folder")
    if present is not None:
        return tables, None
    taken = {row.grant.name for row in rows.values() if not row.revoked_at}
    names = (CLIENT_FOLDER, *(f"{CLIENT_FOLDER}-{number}" for number in range(2, len(taken) + 3)))
    name = next(name for name in names if name not in taken)
    rows[client] = AccessRow(Grant(client, name, is_administrator=True))
    encoded = encode_access(tuple(rows[key] for key in sorted(rows)))
    if len(rows) > CLIENTS_MAX or len(encoded) > ACCESS_BYTES_MAX:
        raise ConfigurationError(
            "the backup's access table is full, so the folder's client cannot be let in: restore into the folder "
            "of the cluster itself, whose client is in it"
        )
    return replace(tables, access=encoded), name


def list_clients(tables: TablesSnapshot) -> tuple[tuple[ClientEntry, ...], list[str]]:
    """Return the authorised clients to list in `cluster.toml`, so that an old client needs only that file, and the
    names of those that cannot be listed."""
    entries: list[ClientEntry] = []
    left_out: list[str] = []
    for row in decode_rows(tables.access):
        grant = row.grant
        if row.revoked_at:
            continue
        try:
            prefixes = tuple(prefix.decode() for prefix in grant.prefixes)
        except UnicodeDecodeError:
            left_out.append(grant.name)
            continue
        if any(len(prefix) > KEY_PREFIX_MAX for prefix in prefixes):
            left_out.append(grant.name)
            continue
        rights = grant.is_administrator, grant.is_read_only, prefixes, grant.owner, grant.is_auditor
        entries.append(ClientEntry(grant.name, grant.public_key.hex(), *rights))
    return tuple(entries), left_out
