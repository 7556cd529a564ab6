"""A restore without a dealer (a party that holds all keys): each member restores its own replica
(docs/operations/founding.md).

No party has all keys, so nobody can sign a certificate for the first checkpoint. `cluster.toml` names its digest
instead. Each member computes that state from the backup by itself, and compares.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from quorate import features
from quorate.backup import classes
from quorate.backup.certificate import fingerprint
from quorate.backup.differences import Difference, other_results
from quorate.backup.file import BackupReader, canonical_tables
from quorate.backup.history.archive import Archive, Report
from quorate.backup.history.parts import open_part
from quorate.backup.history.playback import PastRestorer
from quorate.backup.history.positions import Position, files_between, spans_at
from quorate.backup.installation import read_back, write_storage
from quorate.backup.offline import last_batch_of
from quorate.backup.replay import State, discarded_output
from quorate.backup.restore import Choices, Restorer, restored_until
from quorate.backup.rotation import files_in
from quorate.backup.verification import Anchor, Summary, open_backup
from quorate.config import Beginning, ClusterConfiguration, check_approvals
from quorate.core import approvals, members
from quorate.core.tables import TablesSnapshot
from quorate.errors import BackupRefused, ConfigurationError
from quorate.folders.folder import ReplicaFolder
from quorate.messages.access import ACCESS_BYTES_MAX, CLIENTS_MAX, AccessRow, Grant, decode_rows, encode_access
from quorate.messages.digests import checkpoint_digest
from quorate.messages.records import CheckpointRecord, StableRecord
from quorate.runtime.disk.durability import storage_of


class First(NamedTuple):
    """The first checkpoint of a restored cluster."""

    summary: Summary
    state: State
    digest: bytes
    different: Sequence[Difference]
    sources: tuple[bytes, ...]
    last: int
    """The sequence number of the last batch that is restored."""
    lost_by_format: Sequence[str] = ()
    """The checks that classes lose, and the volumes that keys lose, as the new cluster has a newer state format."""


def read_header(backup: Path, cluster_id: str, source: str = "") -> BackupReader:
    """Return a backup's header, unverified. For a folder, that of the cluster's newest file, or of the newest that has
    the fingerprint *source*."""
    if not backup.is_dir():
        with open_backup(backup) as reader:
            return reader
    newest = None
    for path in reversed(files_in(backup, cluster_id)):
        with suppress(BackupRefused, ConfigurationError), open_part(path) as reader:
            if source in ("", fingerprint(reader.configuration)):
                return reader
            newest = newest or reader
    if newest is None:
        raise BackupRefused(f"{backup} has no backup of the cluster {cluster_id}")
    return newest


@contextmanager
def first_checkpoint(
    backup: Path, anchor: Anchor, new: ClusterConfiguration, near: Path, report: Report
) -> Iterator[First]:
    """Verify a backup or a folder of backups, and yield the initial checkpoint of configuration *new*. A disk-backed
    service uses a temporary store on the disk of *near*."""
    beginning = new.beginning
    assert beginning is not None
    if (anchor.configuration.cluster_id, anchor.configuration.service) != (new.cluster_id, new.service):
        raise BackupRefused(f"{backup} is of another cluster or service than the file that is to begin with it")
    with _restorer(backup, anchor, beginning, report) as restorer, restorer.filling(near) as filling:
        summary, state = restorer.state(filling)
        lost = restorer.lost_by_format(state, new)
        last, interval = state.sequence_number, new.settings.checkpoint_interval
        number = max(1, -(-last // interval)) * interval
        state = state._replace(sequence_number=number, tables=_tables_for(new, state, number, beginning.time))
        digest = checkpoint_digest(state.service_digest, state.tables.digest())
        yield First(summary, state, digest, restorer.different, restorer.sources, last, lost)


@contextmanager
def _restorer(backup: Path, anchor: Anchor, beginning: Beginning, report: Report) -> Iterator[Restorer]:
    choices = Choices(beginning.is_certified_only, beginning.skipped, beginning.adopts, beginning.time)
    if not backup.is_dir():
        with open_backup(backup) as reader:
            yield Restorer(reader, anchor, lambda at: report(at / reader.size, "reading"), lambda _: "", choices)
        return
    if choices != Choices(time=beginning.time):
        raise ConfigurationError(f"--certified, --skip and --adopt are for one backup: name a file in {backup}")
    archive = Archive(backup, anchor, report)
    with discarded_output():
        # A member's own folder may reach further than the assembler's.
        old = read_header(backup, anchor.configuration.cluster_id, beginning.source).configuration.incarnation
        timeline = next((span[0].timeline for span in reversed(archive.spans) if span[0].end.incarnation == old), old)
        spans = spans_at(archive, Position(beginning.sequence_number + 1, timeline))
        span = spans[-1] if spans else archive.latest()
        last = beginning.sequence_number if spans else span[-1].end.number
        yield PastRestorer(archive, files_between(span, last, last), last, lambda _: "", choices)


def _tables_for(new: ClusterConfiguration, state: State, number: int, time: int) -> TablesSnapshot:
    """Build the new incarnation's tables. Revoke administrators not in *new*, as their keys may be compromised."""
    tables = state.tables
    rows = {row.grant.public_key: row for row in decode_rows(tables.access)}
    wanted = {grant.public_key: _with_owner(grant, rows, new) for grant in new.grants()}
    check_approvals(wanted.values(), new.approvals)
    for key, row in rows.items():
        if key in wanted and (row.revoked_at or not row.grant.is_administrator):
            raise ConfigurationError(f"the key of {wanted[key].name} was revoked, or is a client's: make another")
        if row.grant.is_administrator and not row.revoked_at and key not in wanted:
            rows[key] = AccessRow(row.grant, number)
    taken = {row.grant.name for key, row in rows.items() if not row.revoked_at and key not in wanted}
    if clashes := sorted(taken & {grant.name for grant in wanted.values()}):
        raise ConfigurationError(f"there is a client {clashes[0]} already: give the administrator another name")
    rows |= {key: AccessRow(grant) for key, grant in wanted.items()}
    access = encode_access(tuple(rows[key] for key in sorted(rows)))
    if len(rows) > CLIENTS_MAX or len(access) > ACCESS_BYTES_MAX:
        raise ConfigurationError("the backup's access table is full: name only administrators that it has")
    names = f"administrators {', '.join(grant.name for grant in wanted.values())}"
    is_dated = new.state_format >= features.DATED_RESTORES
    time, subject = (time, f"{names}; {restored_until(state)}") if is_dated else (tables.time, names)
    table = approvals.for_new_incarnation(tables.approvals, new.approvals)
    return replace(
        tables,
        rows={key: row for key, row in tables.rows.items() if key not in rows or not rows[key].revoked_at},
        access=access,
        recoveries=b"",
        disks=b"",
        state_format=max(tables.state_format, new.state_format),
        members=members.for_new_incarnation(tables.members),
        approvals=approvals.with_restore(table, number, time, (), subject),
    )


def _with_owner(grant: Grant, rows: dict[bytes, AccessRow], new: ClusterConfiguration) -> Grant:
    """An administrator who stays keeps the organisation that the backup has, unless the file names one."""
    if grant.public_key in rows:
        return replace(grant, owner=grant.owner or rows[grant.public_key].grant.owner)
    if new.settings.multi_party and not grant.owner:
        raise ConfigurationError(
            f"{grant.name} needs an organisation: make its key with `quorate client prepare --owner`"
        )
    return grant


def refuse_other_state(first: First, beginning: Beginning, name: str) -> None:
    """Raise BackupRefused unless the checkpoint computed from the backup is the one that `cluster.toml` names."""
    if (first.state.sequence_number, first.digest.hex()) != (beginning.sequence_number, beginning.digest):
        why = (
            f"{other_results(first.different)}. Code that is not deterministic gives each member another state: begin "
            "again with `quorate backup --from`; if the replicas were killed, all use one backup made with --execute"
            if first.different
            else "were both made from the same folders, and is the service's code the same?"
        )
        raise BackupRefused(
            f"{name} gives another state than the one that the file names. It ends at sequence number "
            f"{first.last:,}: {why}"
        )


def refuse_loss(first: First, beginning: Beginning, replica: ReplicaFolder, name: str) -> None:
    """Raise ConfigurationError unless a stopped replica's log shows that the restore keeps all its batches and their
    results.

    Every quorum includes a replica that endorses the restore, so any lost acknowledged operation is noticed by one of
    them.
    """
    summary, anew = first.summary, "Begin again with a backup of the stopped replicas' folders"
    if beginning.skipped:
        why = "the file has --skip: results that clients were told would be lost. Ask its assembler why"
    elif first.different:
        why = f"the file has --adopt, and {other_results(first.different)}. Ask its assembler why"
    elif summary.configuration.domain() != replica.configuration.domain():
        why = f"{name} is from before a restore: what was written since would be lost. {anew}"
    elif (last := last_batch_of(replica)) is None:
        why = f"{replica.path} has no whole log, and cannot tell whether {name} lacks writes. Let another one endorse"
    elif last > first.last:
        why = (
            f"{name} is restored up to sequence number {first.last:,}, and {replica.path} has batches up to "
            f"{last:,}: what was written since would be lost. {anew}"
        )
    else:
        return
    raise ConfigurationError(f"{why}, or give --accept-loss")


def restore_own(replica: ReplicaFolder, first: First) -> None:
    """Write and verify a replica's initial storage. The storage of other incarnations is not touched."""
    state, digest, number = first.state, first.digest, first.state.sequence_number
    checkpoint = CheckpointRecord(number, digest, state.service_digest, canonical_tables(state.tables))
    shutil.rmtree(storage_of(replica), ignore_errors=True)  # left by an interrupted restore
    try:
        classes.keep_in(replica.path, first.sources)
        write_storage(replica, number, state, [checkpoint, StableRecord(number, digest, ())])
        state.leaves.clear()  # free the memory for the replica's core
        read_back(replica, number, digest)
    except BaseException:
        shutil.rmtree(storage_of(replica), ignore_errors=True)
        raise
