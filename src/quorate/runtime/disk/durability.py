"""A replica's storage folders for votes and state, and their loading at startup."""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from quorate import native
from quorate.core.effects import Trace
from quorate.core.ports import Service
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, InvariantViolation, StorageDamaged
from quorate.folders.folder import ReplicaFolder
from quorate.host.folder_sync import make_folder, sync_folder
from quorate.messages.records import KeyRecord, Record, RecoveryRecord, StableRecord
from quorate.net.framing import frame_bytes_max_of
from quorate.objects.engine.service import ObjectsService
from quorate.persistence.compiled_votes import CompiledJournal
from quorate.persistence.conditions import Conditions, read_conditions
from quorate.persistence.log_file import Owner
from quorate.persistence.memory import MemoryJournal
from quorate.persistence.state import Loaded, StateLog
from quorate.persistence.votes import VOTES_FILE, FileJournal
from quorate.runtime.disk.changed_leaves import LeafSizes
from quorate.runtime.disk.changed_settings import refuse_unsafe_changes, stored_in
from quorate.runtime.disk.compiled_writer import CompiledDiskWriter
from quorate.runtime.disk.disk_writer import DiskWriter, PythonDiskWriter, States
from quorate.runtime.disk.durable_service import DurableService
from quorate.runtime.disk.old_copy import OLD_COPY_FILE
from quorate.runtime.disk.replay_conditions import (
    founding_version,
    keep_classes,
    record_conditions,
    record_configuration,
    refuse_other_classes,
)
from quorate.runtime.disk.results_file import RESULTS_FILE
from quorate.runtime.disk.stored_state import StoredStates
from quorate.runtime.driver import AsyncDriver, Driver, SyncDriver
from quorate.runtime.exec_state import take_over
from quorate.runtime.lifetime import has_started, mark_started
from quorate.runtime.open_links import Roster
from quorate.services.loading import load_service, resume_service
from quorate.services.store import tree_of
from quorate.store import lmdb_engine
from quorate.store.engine import MemoryEngine

STORAGE_FOLDER: Final = "storage"
DAMAGED_FILE: Final = "votes.damaged"
"""File name under which a corrupt vote log is set aside."""
_HISTORY: Final = re.compile("[0-9a-f]{32}")
"""Pattern of the per-incarnation folder names in `storage`."""
_NOT_THIS_NEWCOMER: Final = "it became a member, but not from this folder"
NOT_RESTORED: Final = "what this incarnation began with is not here: copy the folder that `quorate restore` made"


class Found(NamedTuple):
    """The service, records and storage loaded at startup."""

    service: Service
    records: list[Record]
    votes_lost: str | None
    """Why the replica's votes are lost, so that it must recover. None if it has them."""
    damage: str | None
    """Description of a damaged state file, if any."""
    keeper: DiskWriter | None
    """The disk writer, or None without persistence."""
    conditions: Conditions | None = None
    """The settings and code recorded with the storage, or None without storage."""
    live_bytes: Callable[[], int] | None = None
    """Returns the stored size of the state. None if the state is not held in memory."""

    def driver(self, roster: Roster, trace: Callable[[Trace], None]) -> Driver:
        """Create the driver that performs the core's effects."""
        if self.keeper is not None:
            return AsyncDriver(self.keeper, roster, trace)
        return SyncDriver(MemoryJournal(), roster, trace)  # see `runtime.exec_state`


def storage_of(folder: ReplicaFolder) -> Path:
    """Return the replica's storage folder for the current incarnation. Each incarnation has its own, so histories are
    never mixed."""
    return folder.path / STORAGE_FOLDER / folder.configuration.incarnation


def owner_of(folder: ReplicaFolder) -> Owner:
    """Return the identity stamped on the replica's files: cluster, incarnation and public key."""
    configuration = folder.configuration
    return Owner(
        bytes.fromhex(configuration.cluster_id), bytes.fromhex(configuration.incarnation), folder.key_pair.public_key
    )


def find(folder: ReplicaFolder) -> Found:
    """Load a replica's service and storage at startup. Raises ConfigurationError."""
    configuration = folder.configuration
    frame_bytes_max_of(configuration)  # validate the settings first: once recorded, some cannot be changed
    was_started = has_started(folder.path, configuration.incarnation)
    is_founder = folder.is_member and not configuration.chain
    was_there = was_started or (folder.is_member and (configuration.restored or not is_founder))
    name, settings = configuration.service, configuration.settings
    service = resume_service(name, settings, folder.path) if was_there else load_service(name, settings)
    if is_founder and not was_there:
        refuse_other_classes(configuration, folder.path)
    if configuration.settings.durability == "memory":
        return _in_memory(folder, service, was_there)
    place = storage_of(folder)
    owner = owner_of(folder)
    is_synced = configuration.settings.durability == "sync"
    journal = FileJournal(place, owner, is_synced)
    lost = _load(journal, was_there) or _why_not_this_newcomer(folder, journal.records())
    if lost is None:
        _check_settings(folder, journal.records())
        _sync_found(folder, journal)
    elif quorums_of(configuration.replica_count).faults == 0 and folder.is_member:
        return Found(service, [], lost, None, None)
    else:
        journal = FileJournal(place, owner, is_synced)
        _begin_recovery(place, journal)
    conditions = record_conditions(folder, place, owner, service, journal.records())
    if lost is None and RecoveryRecord(False) in journal.records():
        lost = "a recovery that was asked for, or begun before, has not ended"
    return _with_state(Found(service, journal.records(), lost, None, None, conditions), folder, journal)


def _sync_found(folder: ReplicaFolder, journal: FileJournal) -> None:
    """DISK-1: fsync the loaded files, as the last process may have died before its sync. This process must not repeat
    votes, or vote under a `cluster.toml`, that a power cut could still undo."""
    try:
        journal.sync_loaded()
        sync_folder(folder.path)
    except OSError as error:
        raise ConfigurationError(f"{journal.path} cannot be synced: {error.strerror}; check the disk") from error


def _in_memory(folder: ReplicaFolder, service: Service, was_there: bool) -> Found:
    check_settings(folder)
    keep_classes(service, folder.path)
    if isinstance(service, ObjectsService):
        service.first_version = founding_version(folder.configuration) or service.first_version
    _put_aside(storage_of(folder))
    lost = "it was started before in this incarnation and its votes were in memory" if was_there else None
    lost = NOT_RESTORED if folder.configuration.restored else lost
    engine = None if (tree := tree_of(service)) is None else tree.nodes.engine
    live_bytes = (lambda: engine.stored_bytes) if isinstance(engine, MemoryEngine) else LeafSizes(service).live_bytes
    handed = take_over(service)
    return Found(service, handed or [], lost if handed is None else None, None, None, None, live_bytes)


def _why_not_this_newcomer(folder: ReplicaFolder, records: Sequence[Record]) -> str | None:
    """MEMBER-11: return a "votes lost" reason if a member that was added by reconfiguration has only key records, as it
    must then have joined from another folder. Otherwise return None."""
    first = folder.configuration.first()
    is_founder = folder.settings.replica_id is not None or (first and folder.key_pair.public_key in first.member_keys())
    was_newcomer = folder.is_member and not is_founder
    has_records = any(not isinstance(record, KeyRecord) for record in records)
    return _NOT_THIS_NEWCOMER if was_newcomer and not has_records else None


def go_on_with(found: Found, folder: ReplicaFolder, has_lost_votes: bool) -> Found:
    """Carry the service and open storage over to the next configuration, in time independent of the state's size."""
    lost = (found.votes_lost or _NOT_THIS_NEWCOMER) if has_lost_votes else None
    conditions = None if found.keeper is None else record_configuration(folder, storage_of(folder), owner_of(folder))
    return Found(found.service, [], lost, None, found.keeper, conditions, found.live_bytes)


def _with_state(found: Found, folder: ReplicaFolder, journal: FileJournal) -> Found:
    """Load the stable checkpoint into the service, and attach a writer for later ones."""
    service, records, lost = found.service, found.records, found.votes_lost
    place, owner, is_synced = storage_of(folder), owner_of(folder), folder.configuration.settings.durability == "sync"
    if (tree := tree_of(service)) is not None:
        stored = StoredStates(tree, place, records, is_synced)
        keeper = _keeper_of(journal, stored, place, owner, is_synced)
        stored.write_with(keeper)
        return found._replace(damage=tree.damage, keeper=keeper)
    states = StateLog(place, owner)
    keeper = _keeper_of(journal, states, place, owner, is_synced)
    kept = DurableService(service, keeper.keep_state)
    stable = next((record.sequence_number for record in records if isinstance(record, StableRecord)), 0)
    loaded = states.load(stable)
    damage = loaded.damage if lost is None else None
    if stable:
        damage = _begin_with(kept, stable, loaded, keeper)
    return Found(kept, records, lost, damage, keeper, found.conditions, states.live_bytes)


def _begin_with(kept: DurableService, stable: int, loaded: Loaded, keeper: DiskWriter) -> str | None:
    """Load the stored state into the service, and return its damage, if any. Raises ConfigurationError if the service
    cannot read an intact state, which `changed_settings` cannot predict for a user's class."""
    paths = list(loaded.leaves)
    try:
        kept.begin(stable, loaded.leaves)
    except Exception as error:
        if loaded.damage is not None:  # what is left may refer to what is lost, and the peers have all of it
            kept.begin_empty(stable, paths)
            return f"{loaded.damage}; the rest cannot be loaded either ({error!r})"
        if not isinstance(error, InvariantViolation):
            raise
        keeper.close()
        raise ConfigurationError(
            f"the service cannot read the stored state ({error}): if `service` in cluster.toml was changed, set it back"
        ) from error
    return loaded.damage


def check_settings(folder: ReplicaFolder) -> None:
    """Raise ConfigurationError if the replica's storage depends on a setting that was changed (DISK-6). Nothing is
    written. A missing or damaged vote log passes the check."""
    journal = FileJournal(storage_of(folder), owner_of(folder))
    if _load(journal, was_there=True) is None:
        _check_settings(folder, journal.records())


def _check_settings(folder: ReplicaFolder, records: Sequence[Record]) -> None:
    recorded = read_conditions(storage_of(folder), owner_of(folder))
    refuse_unsafe_changes(folder, {} if recorded is None else recorded.settings, stored_in(records))


def _keeper_of(journal: FileJournal, states: States, place: Path, owner: Owner, is_synced: bool) -> DiskWriter:
    """Create the disk writer: the native one if the extension is in use, or else the Python one."""
    if not native.is_used:
        return PythonDiskWriter(journal, states, is_synced)
    journal.close()
    return CompiledDiskWriter(CompiledJournal(place, owner, journal.records(), is_synced), states)


def _load(journal: FileJournal, was_there: bool) -> str | None:
    """Load the journal, or create it on a first start. Returns why the votes are lost, or None if they are not."""
    try:
        journal.load()
    except FileNotFoundError:
        if was_there:
            return f"{journal.path}: is missing"
        _make(journal.path.parent, journal)
    except StorageDamaged as error:
        return str(error)
    return None


def let_recover(folder: ReplicaFolder, is_clean: bool) -> None:
    """Mark a stopped replica to recover at its next start. Its stable checkpoint is kept and verified then, unless
    *is_clean* is set. Raises ConfigurationError."""
    configuration = folder.configuration
    if quorums_of(configuration.replica_count).faults == 0:
        raise ConfigurationError(f"{folder.path}: with fewer than four replicas none can be spared while it recovers")
    mark_started(folder.path, configuration.incarnation)
    place, owner = storage_of(folder), owner_of(folder)
    if configuration.settings.durability == "memory":
        _put_aside(place)
        return
    before = FileJournal(place, owner)
    whole = _load(before, was_there=True) is None and not is_clean
    records: list[Record] = [record for record in before.records() if isinstance(record, KeyRecord)]
    stable = next((record for record in before.records() if isinstance(record, StableRecord)), None)
    if whole and stable is not None:
        key = ("checkpoint", stable.sequence_number)
        records += [record for record in before.records() if record.key() == key or record is stable]
    journal = FileJournal(place, owner)
    _begin_recovery(place, journal, records if whole else [])
    journal.close()
    if is_clean:
        _put_store_aside(place)


def _put_store_aside(place: Path) -> None:
    """Set the store's file aside. A normal recovery reuses its valid nodes, but the file itself may be corrupt."""
    try:
        lmdb_engine.put_aside(place)
    except OSError as error:
        raise ConfigurationError(f"{error.filename} cannot be put aside: {error.strerror}; mend its folder") from error


def _begin_recovery(place: Path, journal: FileJournal, records: Sequence[Record] = ()) -> None:
    """Set the old votes aside, and start a journal with a recovery marker and *records*.

    A crash in between leaves no journal, which also triggers recovery.
    """
    _put_aside(place)
    _make(place, journal, (RecoveryRecord(False), *records))


def _put_aside(place: Path) -> None:
    """Rename the vote log and delete the result checksums, so that no later start uses them.

    An in-memory replica does this too, because they would be stale if its durability were changed back.
    """
    path = place / VOTES_FILE
    try:
        if path.exists():
            path.replace(place / DAMAGED_FILE)
            sync_folder(place)
        for name in (RESULTS_FILE, OLD_COPY_FILE):
            (place / name).unlink(missing_ok=True)
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be put aside: {error.strerror}; mend its folder") from error


def forget_storage(folder: Path) -> None:
    """Remove everything that a replica kept, of all incarnations: the cluster starts again, empty.

    `storage` may be a link to a folder on a quicker disk, or a disk that is mounted there. It stays, and only the
    folders in it are removed."""
    storage = folder / STORAGE_FOLDER
    try:
        if storage.is_symlink() or storage.is_mount():
            for history in storage.iterdir():
                if _HISTORY.fullmatch(history.name):
                    shutil.rmtree(history)
        else:
            shutil.rmtree(storage)
    except FileNotFoundError:
        return
    except OSError as error:
        raise ConfigurationError(
            f"{storage} cannot be removed: {error.strerror or error}; remove it yourself"
        ) from error


def make_place(place: Path) -> None:
    """Make the folder of one incarnation in `storage`. Only the owner may enter the two folders, whatever the umask
    is."""
    make_folder(place.parent, 0o700)
    make_folder(place, 0o700)


def _make(place: Path, journal: FileJournal, records: Sequence[Record] = ()) -> None:
    """Make a journal without votes. It is on disk before the first vote."""
    try:
        make_place(place)
        for parent in (place.parent, place.parent.parent):
            sync_folder(parent)
        journal.append(records)
    except OSError as error:
        raise ConfigurationError(
            f"{journal.path} cannot be written: {error.strerror}; a replica writes to its folder"
        ) from error
