"""Repairs a diverged cluster: a backup of one replica's state, restored to all of them."""

from __future__ import annotations

import shlex
import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from msgspec.structs import replace

from quorate.auth.keyfile import PassphraseSource
from quorate.backup.file import BackupReader, BackupWriter, describe
from quorate.backup.gathering import nodes_of
from quorate.backup.installation import UNFINISHED_FILE, sync_all
from quorate.backup.latest_members import whole_log
from quorate.backup.live import Result
from quorate.backup.offline import back_up_folders
from quorate.backup.replay import load_state
from quorate.backup.restore import Choices, Restored, Restorer
from quorate.backup.tail import batches_above
from quorate.backup.verification import Anchor, anchor_of, open_backup
from quorate.backup.witnesses import Log
from quorate.core.quorum import quorums_of
from quorate.core.replay import Replay, ring_bytes
from quorate.core.vouchers import Target
from quorate.errors import ConfigurationError
from quorate.folders.folder import ClusterFolder, ReplicaFolder, load_configuration, load_replica
from quorate.host import system
from quorate.host.writing import put_in_place
from quorate.messages.digests import checkpoint_digest
from quorate.runtime.disk.attempts import read_notes
from quorate.runtime.disk.durability import storage_of
from quorate.runtime.disk.results_file import RESULTS_FILE
from quorate.runtime.disk.skipped import read_skipped
from quorate.runtime.divergence.recorder import Saved, read_saved
from quorate.runtime.divergence.reports import checksums_of, report_operations
from quorate.runtime.lifetime import has_started
from quorate.services.loading import load_service
from quorate.services.registry import has_classes

BACKUP_FILE: Final = "repair.backup"
_REPAIR: Final = Choices(adopts=True, checks_upgrade=True)


class Repaired(NamedTuple):
    """The outcome of a repair."""

    restored: Restored
    old_folders: Path
    remarks: tuple[str, ...]


def left_by_replicas(cluster: ClusterFolder, passphrase_of: PassphraseSource) -> Iterator[dict[int, Saved]]:
    """Yield two mappings of replica id to checksums and batch reports: first those saved at shutdown, then those
    rebuilt from the logs."""
    folders = {at: load_replica(path, passphrase_of) for at, path in cluster.replicas_here().items()}
    logs = {at: whole_log(folder) for at, folder in folders.items()}
    saved = {at: one for at, folder in folders.items() if (one := read_saved(folder)) is not None}
    yield {at: one for at, one in saved.items() if min(one.batches, default=0) > logs[at].stable}
    yield {at: _from_log(folders[at], log) for at, log in logs.items()}


def _from_log(folder: ReplicaFolder, log: Log) -> Saved:
    """Build a `Saved` from the checksums and operations on disk, for a replica that was killed before saving."""
    ring, classes = (
        bytearray(ring_bytes(folder.configuration.settings.window)),
        has_classes(folder.configuration.service),
    )
    with suppress(OSError), (storage_of(folder) / RESULTS_FILE).open("rb") as file:
        file.readinto(ring)
    numbered = enumerate(batches_above(log.stable, log.records), log.stable + 1)
    batches = {number: report_operations(batch.requests, classes) for number, batch in numbered}
    return Saved(checksums_of(Replay(memoryview(ring)), batches), batches, None)


def repair_cluster(cluster: ClusterFolder, replica_id: int, passphrase_of: PassphraseSource) -> Repaired:
    """Repair a stopped cluster: give all replicas the state of replica *replica_id*, and activate the service's current
    code."""
    if replica_id >= (replicas := cluster.configuration.replica_count):
        raise ConfigurationError(f"there is no replica {replica_id}: choose one from 0 to {replicas - 1}")
    if cluster.configuration.settings.durability == "memory":
        raise ConfigurationError('with durability = "memory" no state is left to repair: `quorate up` starts empty')
    _refuse_repetition(cluster)
    _refuse_endless_batch(cluster)
    with _keeping_folders(cluster) as old:
        with put_in_place(old / BACKUP_FILE, False) as file:
            made = back_up_folders(cluster.replicas(), file, lambda _: None, passphrase_of, replica_id)
        with open_backup(old / BACKUP_FILE) as reader:
            restorer = Restorer(reader, anchor_of(reader, cluster.path, None), lambda _: None, passphrase_of, _REPAIR)
            restored = restorer.into_cluster(cluster.path, may_replace=True)
        return Repaired(restored._replace(different=[*made.different, *restored.different]), old, made.remarks)


def execute_batches(made: Result, file: BinaryIO, path: Path) -> Result:
    """Execute the batches that follow the checkpoint of the backup in *file*, and rewrite it with the resulting state.

    Members who keep their own keys each compute the first state from the backup. If its batches are not deterministic,
    they agree only if those were executed once for all."""
    file.seek(0)
    reader = BackupReader(file, str(path))
    configuration, tail = reader.configuration, reader.supplement.tail
    if tail is None or not tail.batches:
        return made
    restorer = Restorer(reader, Anchor(configuration, "its own keys"), lambda _: None, str, _REPAIR)
    supplement = replace(reader.supplement, tail=replace(tail, batches=()))
    with restorer.filling(path.parent) as filling:
        _, state = restorer.state(filling)
        target = Target(state.sequence_number, checkpoint_digest(state.service_digest, state.tables.digest()))
        description = describe(configuration, target, state.service_digest, ())
        service = load_state(load_service(configuration.service, configuration.settings), state)
        file.seek(0)
        file.truncate()
        writer = BackupWriter(file, description, state.tables, supplement, made.makers)
        for node in nodes_of(service, state.sequence_number, state.service_digest):
            writer.add(node.kind, node.data)
        writer.end()
    return made._replace(target=target, different=[*made.different, *restorer.different])


def _refuse_repetition(cluster: ClusterFolder) -> None:
    configuration, path = cluster.configuration, shlex.quote(str(cluster.path))
    if configuration.restored and not any(has_started(one, configuration.incarnation) for one in cluster.replicas()):
        raise ConfigurationError(
            f"{path} has not run since it was repaired or restored. If its replicas ran elsewhere, bring their "
            f"folders. Otherwise start it; or, to choose another replica, undo the last repair with "
            f"`cp -a {path}/before-repair-N/* {path}`"
        )


def _refuse_endless_batch(cluster: ClusterFolder) -> None:
    """Raise ConfigurationError if the replicas are stuck in a batch, because the restore would execute it too."""
    incarnation, folders = cluster.configuration.incarnation, cluster.replicas()
    notes = [read_notes(folder, incarnation) for folder in folders]
    batches = Counter(one.suspect.batch for one in notes if one.suspect is not None)
    for batch, replicas in batches.items():
        is_skipped = any(batch in read_skipped(folder, incarnation) for folder in folders)
        number = batch.sequence_number
        if replicas > quorums_of(len(folders)).faults and not is_skipped and all(one.done < number for one in notes):
            skip = f"quorate skip {shlex.quote(str(cluster.path))} {number}"
            raise ConfigurationError(f"no replica has finished batch {number}: run `{skip}` first")


@contextmanager
def _keeping_folders(cluster: ClusterFolder) -> Iterator[Path]:
    """Copy the members' folders. The copy is removed if the repair fails before it has changed them."""
    old = next(path for number in count(1) if not (path := cluster.path / f"before-repair-{number}").exists())
    try:
        try:
            old.mkdir(mode=0o700)
            for folder in (*cluster.replicas(), cluster.client()):
                shutil.copytree(folder, old / folder.name, ignore=_sockets, copy_function=_copy_durably)
            sync_all(old)  # the restore deletes the originals
        except OSError as error:
            raise ConfigurationError(f"the folders cannot be copied to {old}: {error}; nothing was changed") from error
        yield old
    except BaseException:
        is_same = load_configuration(cluster.client()).incarnation == cluster.configuration.incarnation
        if is_same and not (cluster.path / UNFINISHED_FILE).exists():
            shutil.rmtree(old, ignore_errors=True)
        raise


def _sockets(folder: str, names: list[str]) -> list[str]:
    return [name for name in names if Path(folder, name).is_socket()]


def _copy_durably(source: str, target: str) -> None:
    with open(shutil.copy2(source, target), "rb") as file:
        system.sync_data(file.fileno())
