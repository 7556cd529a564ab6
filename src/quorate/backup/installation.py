"""Writes a restored state into a cluster's folders, reads it back, and switches the members over to it."""

from __future__ import annotations

import gc
import shlex
import shutil
from contextlib import suppress
from pathlib import Path as FilePath
from typing import Final

from msgspec.structs import replace

from quorate.auth.authenticator import ReplicaAuthenticator
from quorate.backup import stored
from quorate.backup.replay import State
from quorate.config import ClusterConfiguration
from quorate.core.replica import Replica
from quorate.errors import BackupRefused, ConfigurationError
from quorate.folders.folder import (
    CLIENT_FOLDER,
    CLUSTER_FILE,
    ClusterFolder,
    ReplicaFolder,
    load_configuration,
    render_configuration,
    renew_incarnation,
)
from quorate.host.folder_sync import sync_folder
from quorate.host.writing import replace_file
from quorate.messages.records import Record
from quorate.persistence.state import StateLog
from quorate.persistence.votes import FileJournal
from quorate.runtime.disk.durability import STORAGE_FOLDER, find, make_place, owner_of, storage_of
from quorate.runtime.lifetime import forget_start
from quorate.runtime.memory import drop_state

UNFINISHED_FILE: Final = "restore.unfinished"
"""Marker file that exists in a cluster's folder while its members switch to a restored state."""


def authenticator_of(replica: ReplicaFolder) -> ReplicaAuthenticator:
    return ReplicaAuthenticator(replica.replica_id, replica.key_pair, replica.configuration)


def write_storage(replica: ReplicaFolder, number: int, state: State, records: list[Record]) -> None:
    """Write and fsync a replica's initial state and journal."""
    place = storage_of(replica)
    make_place(place)
    owner = owner_of(replica)
    if state.tree is not None:
        stored.copy_tree(state.tree, state.service_digest, place)
    else:
        states = StateLog(place, owner)
        states.write(number, state.leaves)
        states.close()
    journal = FileJournal(place, owner)
    journal.append(records)
    journal.close()
    for folder in (place, place.parent, replica.path):
        sync_folder(folder)


def read_back(replica: ReplicaFolder, number: int, digest: bytes) -> None:
    """Load a replica from its storage. Raises BackupRefused unless it holds exactly this checkpoint."""
    gc.collect()  # the previously loaded state may be in a reference cycle, and two need not fit in memory
    found = find(replica)
    try:
        rules = Replica(
            replica.replica_id, replica.configuration, found.service, authenticator_of(replica), found.records
        )
        report = rules.report()
        is_right = (report.stable_checkpoint, report.state_digest) == (number, digest.hex()) and not report.needs_state
        if found.damage is not None or found.votes_lost is not None or not is_right:
            raise BackupRefused(
                f"replica {replica.replica_id} would not begin with the backup's state: "
                f"{found.damage or found.votes_lost or 'its service makes another state of it; is it of that version?'}"
            )
    finally:
        if found.keeper is not None:
            found.keeper.close()
        drop_state(found.service)


def write_configuration(cluster: ClusterFolder) -> None:
    text = render_configuration(cluster.configuration)
    for folder, _, _ in cluster.members():
        replace_file(folder / CLUSTER_FILE, text, 0o644)


def write_clients(cluster: ClusterFolder) -> None:
    """Let every member's `cluster.toml` list the clients of *cluster*. A file that does so already stays as it is."""
    for folder, _, _ in cluster.members():
        own = load_configuration(folder)
        if own.clients != cluster.configuration.clients:
            listed = replace(own, clients=cluster.configuration.clients)
            replace_file(folder / CLUSTER_FILE, render_configuration(listed), 0o644)


def refuse_unfinished(directory: FilePath) -> None:
    """Raise ConfigurationError if a restore into this cluster was interrupted."""
    if (marker := directory / UNFINISHED_FILE).exists():
        raise ConfigurationError(f"{directory}: {marker.read_text('utf-8', 'replace').strip()}")


def mend_unfinished(directory: FilePath) -> None:
    """Make the members' client lists consistent again after an interrupted restore."""
    if (directory / UNFINISHED_FILE).exists():
        try:
            write_clients(ClusterFolder(directory, load_configuration(directory / CLIENT_FOLDER)))
        except OSError as error:
            raise ConfigurationError(f"{directory} cannot be written: {error.strerror or error}") from error


def change_over(cluster: ClusterFolder, configuration: ClusterConfiguration, command: list[str]) -> None:
    """Switch the cluster to the restored incarnation. Meanwhile a marker file names the *command* that resumes it."""
    incarnation = configuration.incarnation
    marker = cluster.path / UNFINISHED_FILE
    try:
        remedy = f"Run `{shlex.join(command)}`, with any other options that you gave to `restore`"
        replace_file(marker, f"A restore or repair was interrupted. {remedy}\n", 0o644)
        sync_folder(cluster.path)
        write_clients(begun := cluster._replace(configuration=configuration))
        renew_incarnation(begun, incarnation)
        for folder in cluster.replicas():
            forget_start(folder)
            sync_folder(folder)
        sync_folder(cluster.client())
        marker.unlink()
    except (OSError, ConfigurationError) as error:
        cause = error.__cause__ or error
        why = cause.strerror if isinstance(cause, OSError) and cause.strerror else cause
        raise ConfigurationError(f"{cluster.path}: {why}; the restore is not ended: do it again") from error
    for folder in cluster.replicas():
        for place in (folder / STORAGE_FOLDER).iterdir():
            if place.name != incarnation:
                shutil.rmtree(place, ignore_errors=True)


def delete_storage(cluster: ClusterFolder, incarnation: str) -> None:
    """Delete the storage written by a failed restore."""
    for folder in cluster.replicas():
        storage = folder / STORAGE_FOLDER
        shutil.rmtree(storage / incarnation, ignore_errors=True)
        with suppress(OSError):  # it holds another history, or is a link or a disk of its own
            storage.rmdir()


def sync_all(folder: FilePath) -> None:
    """fsync a directory and its subdirectories. Their files must already be synced."""
    for path in folder.rglob("*"):
        if path.is_dir():
            sync_folder(path)
    sync_folder(folder)
