"""Restores a backup as a new incarnation of the cluster, whose replicas all start from one checkpoint.

New files are written next to the old ones and verified before they replace them. Sequence numbers continue from the
backup's, and the client table is kept, so no request is executed twice and no session id is reused. Signatures and MACs
are bound to the incarnation, so old messages are invalid. The old recovery table, which says from when a replica's
signatures and keys are valid, is dropped.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path as FilePath
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorate import features
from quorate.auth.chain import follow
from quorate.auth.files import is_free, new_folder
from quorate.auth.keyfile import PassphraseSource
from quorate.backup import classes, stored, trust
from quorate.backup.admission import approvals_left, let_in, list_clients, shut_out
from quorate.backup.differences import Difference, checksums_in, disputed_batches, other_results
from quorate.backup.file import BackupReader, canonical_tables
from quorate.backup.installation import (
    authenticator_of,
    change_over,
    delete_storage,
    mend_unfinished,
    read_back,
    sync_all,
    write_configuration,
    write_storage,
)
from quorate.backup.replay import Executor, State, configuration_after
from quorate.backup.revocations import narrowed_keys, note_revocations, restrictions_known_to
from quorate.backup.verification import Anchor, Summary, verify
from quorate.config import ClusterConfiguration, Settings
from quorate.contract.hooks import hooks_of
from quorate.core import approvals
from quorate.core.quorum import quorums_of
from quorate.core.tables import TablesSnapshot
from quorate.errors import BackupRefused, ConfigurationError
from quorate.folders.creation import create_cluster
from quorate.folders.folder import (
    CLIENT_FOLDER,
    CLUSTER_FILE,
    KEY_FILE,
    REPLICA_FILE,
    ClusterFolder,
    ReplicaFolder,
    load_client,
    load_cluster,
    load_key,
    load_replica,
)
from quorate.host.writing import replace_file
from quorate.messages.access import Grant, decode_rows
from quorate.messages.digests import checkpoint_digest
from quorate.messages.protocol import Checkpoint
from quorate.messages.records import CheckpointRecord, Record, StableRecord
from quorate.messages.tree import Path
from quorate.objects.engine.service import ObjectsService
from quorate.runtime.disk.durability import STORAGE_FOLDER
from quorate.runtime.lifetime import MARKER_FILE, hold_folder
from quorate.services.loading import load_service

_FROZEN: Final = "\n# A private copy. Without this line its clock runs: keys expire, and timers fire.\nfrozen_at = {}\n"
_UNKNOWN_RESTRICTIONS: Final = (
    "revoked keys may be let in again, and denied rights come back: too few of the replicas' logs are here to tell "
    "what was taken away after the backup. Afterwards check the keys that this command lists"
)


class Wanted(NamedTuple):
    """The addresses and settings of a new cluster."""

    addresses: Sequence[tuple[str, int]]
    settings: Settings
    passphrase: str | None
    """Encrypts all private keys, if given."""
    authority: FilePath | None = None
    """The folder of the old cluster's TLS certificate authority, for reuse. If None, a new one is created."""
    is_frozen: bool = False
    """Whether the replicas' clocks stand still at the time of the restored state."""


class Choices(NamedTuple):
    """Restore options that depart from the history in the backup."""

    is_certified_only: bool = False
    """Whether to omit the batches after the checkpoint."""
    skipped: tuple[int, ...] = ()
    """The numbers of batches that are not executed, as after `quorate skip`."""
    adopts: bool = False
    """Whether to activate the service's current code even if replay then gives different results."""
    time: int = 0
    """The restore time in microseconds since 1970, fixed so that members get the same state. 0: use the local clock."""
    checks_upgrade: bool = False
    """Whether adopted classes must match the stored objects, as in `quorate upgrade`."""


class Restored(NamedTuple):
    """The outcome of a restore."""

    cluster: ClusterFolder
    summary: Summary
    digest: bytes
    """The digest of every replica's first checkpoint."""
    administrator: str | None
    """The name under which the folder's client was added, or None if it was already known."""
    left_out: list[str]
    """Clients that may use the cluster, but cannot be written into `cluster.toml`."""
    has_new_authority: bool
    """Whether old clients need the new `authority.pem`."""
    module: FilePath | None
    """The file of the replicated classes, if it was made from the backup."""
    admitted: Sequence[Grant]
    """The clients that may use the cluster."""
    skipped: tuple[int, ...] = ()
    """The batches skipped at the operator's request."""
    different: Sequence[Difference] = ()
    """Batches whose replayed results differ from the replicas'."""


def load_backup(
    reader: BackupReader,
    anchor: Anchor,
    tell: Callable[[int], None],
    filling: stored.Filling | None,
    merged: Iterable[tuple[Path, bytes]] | None = None,
) -> tuple[Summary, State]:
    """Verify a backup, and load its checkpoint into *filling*, or into memory."""
    leaves: dict[Path, bytes] = {}
    summary = verify(reader, anchor, leaves.__setitem__ if filling is None else filling.take, tell, merged)
    state = State(summary.sequence_number, reader.tables, reader.description.service_digest, leaves)
    if filling is not None:
        filling.end(state.service_digest)
        state = state._replace(tree=filling.tree)
    return summary, state


class Restorer:
    """Verifies a backup and makes a cluster of it."""

    def __init__(
        self,
        reader: BackupReader,
        anchor: Anchor,
        tell: Callable[[int], None],
        passphrase_of: PassphraseSource,
        choices: Choices | None = None,
    ) -> None:
        self._reader = reader
        self.origin, self.sources, self._chain = reader.name, reader.supplement.sources, reader.configuration.chain
        self._anchor = anchor
        self._tell = tell
        self._passphrase_of = passphrase_of
        self._choices = choices or Choices()
        self._module: FilePath | None = None
        self._is_private = False
        self._time = self._choices.time or time.time_ns() // 1000
        self._configuration = configuration_after(reader.description.sequence_number, reader.configuration)
        self.different: Sequence[Difference] = ()
        """The batches whose results, when `state` executed them, differed from the replicas'."""
        self.on_batch: Callable[[int], None] = lambda number: None
        """Called with each batch's sequence number before it is executed."""
        self._lost_checks: list[str] = []
        self.accept: Callable[[Sequence[str]], None] = lambda harms: None
        """Called with all that may be lost or wrong, before anything is written. It raises unless that is accepted."""
        self._doubts: list[str] = []
        self._revoked_later: set[bytes] = set()
        self._denials: set[bytes] = set()

    def lost_by_format(self, state: State, new: ClusterConfiguration) -> list[str]:
        """Name the classes that lose a check, and the keys that lose volumes, if *state* gets the format of *new*."""
        lost = self._lost_checks if new.state_format >= features.PLAIN_RECORDS else []
        if state.tables.state_format < features.WHOLE_VOLUME_NAMES <= new.state_format:
            return lost + narrowed_keys(new.service, decode_rows(state.tables.access))
        return lost

    def into_new_folder(self, directory: FilePath, wanted: Wanted) -> Restored:
        """Make the folder of a new cluster, with new keys. Nothing is left behind when that fails."""
        if not is_free(directory):
            raise ConfigurationError(f"{directory} exists and is not an empty folder; choose another")
        _refuse_memory(wanted.settings, directory)
        old = None if wanted.authority is None else trust.open_old_authority(wanted.authority, self._passphrase_of)
        near = directory.absolute().parent  # the folder itself has to stay empty
        self._is_private = wanted.is_frozen
        self._learn_restrictions()
        with self.filling(near) as filling:
            return self._fill_new_folder(directory, wanted, old, *self.state(filling))

    def _fill_new_folder(
        self, directory: FilePath, wanted: Wanted, old: trust.OldAuthority | None, summary: Summary, state: State
    ) -> Restored:
        if wanted.passphrase is not None:
            self._passphrase_of = lambda _: wanted.passphrase or ""
        with new_folder(directory, last=CLIENT_FOLDER) as temporary:
            service = self._anchor.configuration.service
            made = create_cluster(temporary, wanted.addresses, service, wanted.settings, wanted.passphrase)
            restored = self._begin(made, replace(made.configuration, restored=True), summary, state)
            write_configuration(restored.cluster)
            for path in (folder / REPLICA_FILE for folder in made.replicas() if wanted.is_frozen):
                replace_file(path, path.read_text() + _FROZEN.format(state.tables.time), 0o644)
            if old is not None:
                trust.hand_over(made, old, wanted.passphrase)
            has_new_authority = trust.believe_too(made, self._authorities())
            sync_all(made.path)
        return restored._replace(cluster=restored.cluster._replace(path=directory), has_new_authority=has_new_authority)

    def into_cluster(self, directory: FilePath, may_replace: bool) -> Restored:
        """Restore into a stopped cluster whose members are all in *directory*, as a new incarnation.

        The current incarnation is not touched until the new one is written and verified.
        """
        mend_unfinished(directory)
        cluster = load_cluster(directory, self._passphrase_of)
        with ExitStack() as stack:
            for folder in (directory, *cluster.replicas()):
                stack.enter_context(hold_folder(folder))
            _refuse_unfit(cluster, self._reader.configuration.service, may_replace)
            _refuse_former_members(cluster, self._chain)
            self._learn_restrictions(cluster.client())
            summary, state = self.state(stack.enter_context(self.filling(directory)))
            configuration = cluster.configuration.anew(secrets.token_hex(16), restored=True)
            try:
                restored = self._begin(cluster, configuration, summary, state)
                has_new_authority = trust.believe_too(cluster, self._authorities())
            except BaseException as error:
                delete_storage(cluster, configuration.incarnation)
                if isinstance(error, OSError):
                    raise ConfigurationError(f"{directory} is as it was: {error.strerror or error}") from error
                raise
            command = ["quorate", "restore", self.origin, str(directory), "--replace"]
            change_over(cluster, restored.cluster.configuration, command + ["--adopt"] * self._choices.adopts)
        return restored._replace(has_new_authority=has_new_authority)

    def _learn_restrictions(self, *clients: FilePath) -> None:
        """Find the rights that were taken away after the backup, in these folders and in that of the trusted keys."""
        folders = dict.fromkeys(filter(None, (*clients, self._anchor.folder)))
        revoked, self._denials, is_complete = restrictions_known_to(folders, self._reader)
        self._revoked_later |= revoked
        # Even a complete backup of stopped replicas does not show whether they ran again afterwards.
        if not is_complete and not self._is_private:
            self._doubts.append(_UNKNOWN_RESTRICTIONS)

    def _authorities(self) -> str:
        """Return the CA certificates that the old cluster trusted, from the backup and the operator's folder."""
        folder = self._anchor.folder
        own = "" if folder is None else trust.authorities_in(folder, self._anchor.configuration)
        return self._reader.supplement.authorities + own

    def filling(self, near: FilePath) -> AbstractContextManager[stored.Filling | None]:
        """The temporary store for `state`, on the disk of *near*; None if the service has its state in memory."""
        return stored.filling(self._configuration, near)

    def state(self, filling: stored.Filling | None = None) -> tuple[Summary, State]:
        """Verify the backup, and make the state that the cluster is to begin with: in *filling*, or in memory."""
        summary, state = load_backup(self._reader, self._anchor, self._tell, filling)
        summary = _chosen_part(summary, self._choices, self._reader.name)
        configuration, supplement = self._configuration, self._reader.supplement
        if not summary.is_certified and supplement.tail is not None and not self._choices.adopts:
            _refuse_disputed_state(summary, supplement.tail.notes)
        self._module = classes.unpack(configuration.service, supplement.sources, summary.version)
        service = load_service(configuration.service, configuration.settings) if filling is None else filling.service
        needs_final_changes = isinstance(service, ObjectsService) or self._is_private or self._denials
        if summary.last == summary.sequence_number and not needs_final_changes:
            return summary, state
        executor = Executor(configuration, service, state)
        if isinstance(service, ObjectsService):
            classes.begin_with(service, supplement.sources, summary.version, self._choices.adopts)
        if summary.tail is not None and supplement.tail is not None:
            self.different = executor.execute(supplement.tail, self._choices.skipped, self.on_batch)
            _refuse_other_results(self.different, self._choices)
        return summary, self._final_state(executor)

    def _final_state(self, executor: Executor) -> State:
        configuration = self._configuration
        if isinstance(service := executor.service, ObjectsService):
            if self._choices.checks_upgrade and self._module is None:
                classes.upgrade(service, configuration.service, executor.administrator)
            classes.end_with(service, configuration.service, self._choices.adopts, self._module)
            if not self._choices.adopts:
                self.sources = tuple({*self.sources, *classes.needed_sources(service)})
            if executor.administrator.state_format == features.DECLARED_CHECKS:
                self._lost_checks = classes.lost_checks(service, configuration.service)
            # Tokens grow by one, and no cluster gives out one in each microsecond: the time is above all of them.
            service.raise_token_floor(max(self._time, executor.agreed_time.now))
        if self._is_private and (forget_clients := hooks_of(service).forget_clients) is not None:
            forget_clients()
        if (add_denials := hooks_of(service).add_denials) is not None:
            add_denials(sorted(self._denials))
        return executor.state()

    def _first_tables(
        self, state: State, configuration: ClusterConfiguration, folder: FilePath, number: int
    ) -> tuple[TablesSnapshot, str | None]:
        """The tables of the first checkpoint, and the name under which the client in *folder* was added, if it was."""
        client = load_client(folder, self._passphrase_of)[0].public_key
        # Clients take the features of the file's format for granted, so the state must not be older.
        tables = replace(state.tables, state_format=max(state.tables.state_format, configuration.state_format))
        tables, administrator = let_in(shut_out(tables, self._revoked_later, number), client)
        note_revocations(folder, self._revoked_later)
        if tables.state_format >= features.APPROVALS:
            # A new administrator needs no approval: it has the keys of all replicas.
            table = approvals.for_new_incarnation(tables.approvals, 1 if administrator else approvals_left(tables))
            subject = f"administrator {administrator}; " * bool(administrator) + restored_until(state)
            log = approvals.with_restore(table, number, self._time, (client,), subject)
            tables = replace(tables, approvals=log)
        return tables, administrator

    def _begin(
        self, cluster: ClusterFolder, configuration: ClusterConfiguration, summary: Summary, state: State
    ) -> Restored:
        """Write each replica's initial storage, and verify it by loading it."""
        self.accept([*self.lost_by_format(state, configuration), *self._doubts])
        interval = configuration.settings.checkpoint_interval
        number = max(1, -(-state.sequence_number // interval)) * interval
        tables, administrator = self._first_tables(state, configuration, cluster.client(), number)
        clients, left_out = list_clients(tables)
        if set(clients) != set(configuration.clients):
            configuration = replace(configuration, clients=clients)
        digest = checkpoint_digest(state.service_digest, tables.digest())
        replicas = [
            ReplicaFolder(folder, settings, load_key(folder / KEY_FILE, self._passphrase_of), configuration)
            for folder, settings in (
                (folder, load_replica(folder, self._passphrase_of).settings) for folder in cluster.replicas()
            )
        ]
        message = Checkpoint(number, digest, 0, 0)
        certificate = tuple(
            authenticator_of(replica).seal(replace(message, replica=replica.replica_id)) for replica in replicas
        )
        records: list[Record] = [
            CheckpointRecord(number, digest, state.service_digest, canonical_tables(tables)),
            StableRecord(number, digest, certificate),
        ]
        for replica in replicas:
            classes.keep_in(replica.path, self.sources)
            write_storage(replica, number, state, records)
        state.leaves.clear()  # free the memory: `read_back` loads the same state from disk
        for replica in replicas:
            read_back(replica, number, digest)
        begun = cluster._replace(configuration=configuration)
        skipped = tuple(sorted(set(self._choices.skipped)))
        admitted = [row.grant for row in decode_rows(tables.access) if not row.revoked_at]
        outcome = left_out, False, self._module, admitted, skipped, self.different
        return Restored(begun, summary, digest, administrator, *outcome)


def restored_until(state: State) -> str:
    """Return the audit log text that says at which sequence number the restored history ends."""
    return f"anything after sequence number {state.sequence_number} was dropped"


def _refuse_disputed_state(summary: Summary, notes: Sequence[bytes]) -> None:
    disputed = disputed_batches(checksums_in(notes), quorums_of(summary.configuration.replica_count).faults)
    if disputed and disputed[0] <= summary.sequence_number:
        raise ConfigurationError(
            f"the folders disagree on the results of batch {disputed[0]}, and the backup has the state of one of them: "
            "if a replica was faulty, make the backup from more folders; if the code was, correct it and give --adopt"
        )


def _refuse_other_results(differences: Sequence[Difference], choices: Choices) -> None:
    if not differences or choices.adopts:
        return
    first = differences[0]
    if first.is_disputed:
        raise ConfigurationError(
            f"the folders disagree on the results of batch {first.sequence_number}, so a replica was faulty: make the "
            "backup from more folders, or give --adopt to accept the results that it has here"
        )
    follows_a_skip = any(number <= first.sequence_number for number in choices.skipped)
    how = "without --skip" if follows_a_skip else "with the code of the service that the replicas ran"
    raise ConfigurationError(
        f"{other_results(differences)}: restore it {how}, or give --adopt to accept the new results. If the code is "
        "not deterministic, make the backup with --from, which takes the state that a replica has saved"
    )


def _chosen_part(summary: Summary, choices: Choices, name: str) -> Summary:
    """Return *summary* reduced to the part that *choices* restore. Raises an error if the choices do not fit the
    backup."""
    if choices.is_certified_only:
        if not summary.is_certified:
            raise BackupRefused(f"{name}: no quorum has signed its checkpoint, so nothing of it is certified")
        summary = summary._replace(tail=None)
    for number in choices.skipped:
        if not summary.sequence_number < number <= summary.last:
            raise ConfigurationError(f"--skip {number}: {name} has no batch of that number after its checkpoint")
    return summary


def _refuse_former_members(cluster: ClusterFolder, chain: tuple[bytes, ...]) -> None:
    """Raise ConfigurationError if the folder has a replica that has left: its key may have been stolen."""
    latest = {member.public_key for member in follow(cluster.configuration, chain).replicas}
    for folder, member in zip(cluster.replicas(), cluster.configuration.replicas, strict=True):
        if member.public_key not in latest:
            raise ConfigurationError(
                f"{folder.name} has left the cluster before this backup was made, and its key would count again: "
                f"restore into a new folder, with --keys {cluster.path}"
            )


def _refuse_unfit(cluster: ClusterFolder, service: str, may_replace: bool) -> None:
    if not may_replace and any(map(_has_run, cluster.replicas())):
        raise ConfigurationError(
            f"{cluster.path} holds a cluster that has run: its data would be lost. Back it up first; if its "
            "replicas ran on other machines, back up the copies that ran there. Then --replace it, or choose another "
            "folder"
        )
    if service != cluster.configuration.service:
        raise ConfigurationError(
            f"{cluster.path} replicates {cluster.configuration.service}; the backup is of the service {service}"
        )
    _refuse_memory(cluster.configuration.settings, cluster.client() / CLUSTER_FILE)


def _refuse_memory(settings: Settings, where: FilePath) -> None:
    if settings.durability == "memory":
        raise ConfigurationError(
            f'{where}: durability = "memory" keeps nothing that it could begin with: choose "sync" or "async"'
        )


def _has_run(folder: FilePath) -> bool:
    return (folder / STORAGE_FOLDER).exists() or (folder / MARKER_FILE).exists()
