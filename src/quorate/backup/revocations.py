"""The revocations that a cluster's folders know. A restore and an empty start keep them (ACCESS-2).

A replica's folder knows them from its log. An administrator's folder has a list, since logs may be elsewhere or gone.
A restore also keeps *denials*: rights that the service's own state takes away from a key.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from quorate.auth.authenticator import ReplicaAuthenticator
from quorate.auth.files import read_text
from quorate.auth.keys import SEED_BYTES, KeyPair
from quorate.backup.copies import load_copy
from quorate.backup.file import BackupReader
from quorate.backup.latest_members import read_log
from quorate.backup.replay import configuration_after
from quorate.backup.tail import batches_above, highest_known, of_kind
from quorate.backup.witnesses import Log, witnesses_needed
from quorate.core.context import Core
from quorate.core.execution import execute_request
from quorate.core.quorum import quorums_of
from quorate.core.tables import TablesSnapshot, decode_snapshot
from quorate.errors import BackupRefused, ConfigurationError, MalformedMessage, StorageDamaged
from quorate.folders.folder import CLIENT_FOLDER, ReplicaFolder, identify, replica_folders
from quorate.host.writing import replace_file
from quorate.messages.access import AccessRow, Grant, decode_rows
from quorate.messages.approvals import DIGITS
from quorate.messages.protocol import Request
from quorate.messages.records import CheckpointRecord
from quorate.persistence.state import StateLog
from quorate.runtime.disk.durability import owner_of, storage_of
from quorate.runtime.lifetime import MARKER_FILE, has_started
from quorate.services.counter import CounterService
from quorate.services.registry import describe
from quorate.text.wording import printable

REVOKED_FILE: Final = "revoked"
"""The file in an administrator's folder with one revoked public key in each line."""
_UNREADABLE: Final = (BackupRefused, ConfigurationError, MalformedMessage, StorageDamaged, OSError)


class Restrictions(NamedTuple):
    """The rights that were taken away from keys, which a restore must not give back."""

    revoked: set[bytes]
    denials: set[bytes]
    is_complete: bool
    """Whether enough of the replicas that were asked have run since the backup to know them all."""


def revocations_known_to(folder: Path) -> tuple[set[bytes], list[str]]:
    """Return the revoked keys that a member's folder knows. A cluster's `client` also asks the replicas beside it.

    Also return a warning if more than f of their logs cannot be read, as the others may lack a revocation.
    """
    identities = {path: identify(path) for path in _replicas_at(folder)}
    revoked, unreadable = _listed(folder), []
    for path, identity in identities.items():
        try:
            revoked.update(_known_to_replica(path, identity.public_key))
        except _UNREADABLE:
            if (path / MARKER_FILE).exists() and identity.is_present:  # it has run, and has not left
                unreadable.append(str(path))
    members = sum(identity.is_present for identity in identities.values())
    if unreadable and len(unreadable) > quorums_of(members).faults:
        return revoked, [f"revoked keys may be let in again, as no log can be read in {', '.join(unreadable)}"]
    return revoked, []


def restrictions_known_to(folders: Collection[Path], backup: BackupReader) -> Restrictions:
    """Return the restrictions that these members' *folders* know, and the replicas beside them."""
    revoked, denials, witnesses, needed = set[bytes]().union(*map(_listed, folders)), set[bytes](), set[str | None](), 1
    for path in dict.fromkeys(path for folder in folders for path in _replicas_at(folder)):
        with suppress(*_UNREADABLE):
            identity = identify(path)
            log = read_log(replica := load_copy(path, identity.public_key))
            revoked.update(_logged(log))
            if not identity.is_present or highest_known(log.records) < backup.description.sequence_number:
                continue
            denials |= _denials_of(replica, log)
            own = replica.configuration
            has_run = has_started(path, own.incarnation) and not log.is_recovering
            if has_run and own.cluster_id == backup.configuration.cluster_id:
                witnesses.add(identity.public_key)
                needed = max(needed, witnesses_needed(own.replica_count))
    return Restrictions(revoked, denials, len(witnesses) >= needed)


def _denials_of(replica: ReplicaFolder, log: Log) -> set[bytes]:
    """Return the denials in a replica's stable checkpoint and later batches. Raises StorageDamaged."""
    if (read_denials := describe(replica.configuration.service).read_denials) is None:
        return set()
    leaves, damage = StateLog(storage_of(replica), owner_of(replica)).load(log.stable)
    if damage is not None:
        raise StorageDamaged(damage)
    operations = (
        operation
        for request, core, _ in _requests_after_checkpoint(log)
        if request.session and (grant := core.tables.access.find(request.client)) and grant.is_administrator
        for operation in request.operations
    )
    # With `multi_party` a request needs a permit, and the log does not show whether it had one.
    return read_denials(leaves, operations, may_lift=not replica.configuration.settings.multi_party)


def narrowed_keys(service: str, rows: Iterable[AccessRow]) -> list[str]:
    """Name the keys whose prefixes may open less in state format 7 than before."""
    is_whole_name = describe(service).is_whole_name
    return [
        f"the prefix {printable(prefix.decode(errors='backslashreplace'))} of the key {row.grant.name} will open only "
        "the volume of that name: if it needs others, add a key with a --prefix for each"
        for row in rows
        for prefix in row.grant.prefixes
        if is_whole_name is not None and not row.revoked_at and is_whole_name(prefix)
    ]


def revoked_in(tables: TablesSnapshot) -> Iterator[bytes]:
    """Yield the keys that a checkpoint has as revoked."""
    return (row.grant.public_key for row in decode_rows(tables.access) if row.revoked_at)


def note_revocations(folder: Path, keys: Collection[bytes]) -> None:
    """Add *keys* to the list in an administrator's folder. Raises ConfigurationError."""
    path, listed = folder / REVOKED_FILE, _listed(folder)
    try:
        if not listed.issuperset(keys):
            replace_file(path, "".join(f"{key.hex()}\n" for key in sorted(listed.union(keys))), 0o644)
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be written: {error.strerror}") from error


def describe_admitted(grants: Iterable[Grant]) -> str:
    """List the keys that may use a cluster, by name."""
    lines = sorted(f"{one.name} ({one.public_key.hex()[:DIGITS]}…)" for one in grants)
    return f"These keys may use it: {', '.join(lines)}. `quorate client revoke` shuts one out."


def _replicas_at(folder: Path) -> list[Path]:
    return replica_folders(folder.parent) if folder.name == CLIENT_FOLDER else [folder]


def _listed(folder: Path) -> set[bytes]:
    path = folder / REVOKED_FILE
    try:
        return set(map(bytes.fromhex, read_text(path, "restore its copy").split()))
    except FileNotFoundError:
        return set()
    except (OSError, ValueError) as error:
        raise ConfigurationError(f"{path} cannot be read as a list of public keys: {error}; correct it") from None


def _known_to_replica(path: Path, public_key: str | None) -> Iterable[bytes]:
    replica = load_copy(path, public_key)
    try:
        return _logged(read_log(replica))
    except FileNotFoundError:
        configuration = replica.configuration
        if configuration.settings.durability != "memory" and has_started(path, configuration.incarnation):
            raise
        return ()


def _logged(log: Log) -> Iterator[bytes]:
    """Yield the keys that a replica's checkpoints have as revoked, and those that its later batches revoke."""
    for record in of_kind(CheckpointRecord, log.records):
        yield from revoked_in(decode_snapshot(record.tables))
    for _, _, revoked in _requests_after_checkpoint(log):
        yield from revoked


def _requests_after_checkpoint(log: Log) -> Iterator[tuple[Request, Core, Iterable[bytes]]]:
    """Yield each request after the stable checkpoint, a core with the access table of then, and the keys it revokes."""
    tables = {one.sequence_number: one.tables for one in of_kind(CheckpointRecord, log.records)}
    # Only session 0 changes the access table, and it never reaches the service. So any service will do.
    configuration = configuration_after(log.stable, log.configuration)
    silent = ReplicaAuthenticator(0, KeyPair(bytes(SEED_BYTES)), configuration)
    core = Core(0, configuration, CounterService(), silent, tracing=False)
    if log.stable in tables:
        core.tables.restore(decode_snapshot(tables[log.stable]))
    for number, batch in enumerate(batches_above(log.stable, log.records), log.stable + 1):
        core.tables.advance(batch.time, number, batch.digest)
        for index, request in enumerate(batch.requests):
            if request.session == 0:
                yield request, core, execute_request(core, request, number, index, batch.digests[index]).revoked
            else:
                yield request, core, ()
