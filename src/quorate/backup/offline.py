"""Backing up from the folders of stopped replicas: the newest stable checkpoint among them, and the batches above it
that any of them has prepared (`tail`)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path as FilePath
from typing import BinaryIO, NamedTuple, TypeVar

from msgspec.structs import replace

from quorate.auth.certificates import AUTHORITY_FILE
from quorate.auth.keyfile import PassphraseSource
from quorate.backup import classes
from quorate.backup.certificate import Epochs, Voucher, public_part
from quorate.backup.copies import has_key, load_copy
from quorate.backup.differences import Checksum, Difference, calls_in, checksums_in, disputed_batches, is_settled
from quorate.backup.file import BackupWriter, describe
from quorate.backup.gathering import digest_of, nodes_of
from quorate.backup.latest_members import Absent, latest_members, read_log, whole_log
from quorate.backup.live import Progress, Result, Tell
from quorate.backup.replay import first_tables
from quorate.backup.supplement import Ordered, Supplement, Tail
from quorate.backup.tail import batches_above, highest_known, highest_signed, last_in_progress, of_kind
from quorate.backup.trust import authorities_in
from quorate.backup.witnesses import Log, witnesses_needed
from quorate.config import SETTING_CLASSES, ClusterConfiguration
from quorate.core.ports import Service
from quorate.core.quorum import quorums_of
from quorate.core.replay import Replay, decode_ring, ring_bytes
from quorate.core.tables import TablesSnapshot, decode_snapshot
from quorate.core.vouchers import Target
from quorate.errors import BackupRefused, ConfigurationError, StorageDamaged
from quorate.folders.folder import KEY_FILE, REPLICA_FILE, ReplicaFolder, identify, load_replica
from quorate.messages.digests import checkpoint_digest
from quorate.messages.records import CheckpointRecord, StableRecord
from quorate.messages.skips import Skip, merged
from quorate.objects.engine.service import ObjectsService
from quorate.persistence.conditions import read_conditions
from quorate.persistence.state import StateLog
from quorate.persistence.votes import VOTES_FILE
from quorate.runtime.disk.attempts import DEATHS_MAX, read_notes
from quorate.runtime.disk.durability import check_settings, owner_of, storage_of
from quorate.runtime.disk.environment import libraries_in
from quorate.runtime.disk.old_copy import read_old_copy
from quorate.runtime.disk.replay_conditions import first_version_of
from quorate.runtime.disk.results_file import RESULTS_FILE
from quorate.runtime.disk.skipped import Batch, read_skipped
from quorate.runtime.disk.stuck_file import read_stuck
from quorate.runtime.divergence.recorder import read_saved
from quorate.runtime.health.agreement import name_replicas
from quorate.runtime.lifetime import LOCK_FILE, has_started, hold_folder
from quorate.services.emptying import emptied, move_into
from quorate.services.loading import load_service
from quorate.services.store import tree_of
from quorate.store.lmdb_engine import LmdbEngine

_Value = TypeVar("_Value")


class _Kept(NamedTuple):
    """A stopped replica's folder, with its log and result checksums."""

    replica: ReplicaFolder
    log: Log
    notes: bytes
    """The replica's result checksums (DISK-7)."""
    executed: int
    """The highest executed batch, according to the files beside the log."""
    is_outdated: bool = False
    """Whether the folder is stale: peers hold, or have shown it, a signature of this replica that it lacked."""

    @property
    def has_run(self) -> bool:
        """Whether a replica has run from this folder. If a restored folder has not, a copy of it may have voted
        elsewhere."""
        has_more = any(not isinstance(record, CheckpointRecord | StableRecord) for record in self.log.records)
        return has_more or has_started(self.replica.path, self.replica.configuration.incarnation)

    @property
    def has_its_votes(self) -> bool:
        """Whether the log has all of the replica's votes. A recovering replica knows only what peers sent it."""
        return self.has_run and not self.log.is_recovering and not self.is_outdated

    def is_witness(self, checkpoint: int, last: int, in_progress: int) -> bool:
        """Whether a backup from *checkpoint* to *last* covers all of this replica's votes. A log whose end was zeroed
        looks whole, so what the replica executed is compared with `last_in_progress`."""
        return self.has_its_votes and self.log.is_covered_by(checkpoint, last) and self.executed <= in_progress


class _Base(NamedTuple):
    """The checkpoint of a backup, and a service that holds it."""

    service: Service
    target: Target
    service_digest: bytes
    tables: TablesSnapshot


def is_replicas_folder(folder: FilePath) -> bool:
    """Whether a folder is one replica's."""
    return (folder / REPLICA_FILE).exists()


def back_up_folders(
    folders: Sequence[FilePath],
    file: BinaryIO,
    tell: Tell,
    passphrase_of: PassphraseSource,
    chosen: int | None = None,
) -> Result:
    """Write a backup of stopped replicas' folders to *file*, without changing them. Empty or damaged folders are
    skipped with a remark. With *chosen*, the backup starts from that replica's newest state, even if the others
    disagree. If the replicas have diverged and none is chosen, one is picked automatically.

    Raises ConfigurationError when a replica runs, none has run or the folders do not belong together, and BackupRefused
    when none of them has a whole state."""
    remarks: list[str] = []
    replicas, absent = latest_members(_load_all(folders, passphrase_of, remarks), remarks)
    _refuse_duplicates(replicas)
    with ExitStack() as stack:
        for folder in folders:
            if (folder / LOCK_FILE).exists() or any(replica.path == folder for replica in replicas):
                stack.enter_context(hold_folder(folder))
        kept = _read_all(replicas, remarks)
        kept.sort(key=lambda one: -highest_known(one.log.records))  # in a tie the first decides
        kept = kept and _with_usual_settings(kept, remarks)
        diverged_at = _first_divergence(kept) if kept and chosen is None else None
        for one, number in _candidates(kept, absent, chosen, diverged_at is not None, remarks):
            try:
                with ExitStack() as store:
                    result = _write(one, _base_of(one, number, store), kept, absent, file, tell)
            except _UnusableState as error:
                remarks.append(f"{one.replica.path}: {error}")
            else:
                if diverged_at is not None and diverged_at <= number:
                    taken = f"the backup has the state of replica {one.replica.replica_id}; --from chooses another"
                    remarks.append(f"the replicas have diverged by batch {diverged_at}: {taken}")
                remarks += *result.remarks, *_poison_batches(kept)
                return result._replace(remarks=tuple(remarks), different=list(_outvoted(one, number, kept)))
    raise BackupRefused(f"{'; '.join(remarks)}; take another replica's folder")


def _candidates(
    kept: Sequence[_Kept], absent: Sequence[Absent], chosen: int | None, has_diverged: bool, remarks: list[str]
) -> Iterator[tuple[_Kept, int]]:
    """Yield the (replica, checkpoint number) pairs from which the backup may start, the best first."""
    if chosen is not None:
        if not (owners := [one for one in kept if one.replica.replica_id == chosen]):
            remarks.append(f"no folder of replica {chosen} could be read")
        yield from _own_states(owners, kept, absent, remarks)
        return
    if has_diverged:  # executing the batches again would give yet another state
        yield from _own_states(kept, kept, absent, [])
    for one in sorted(kept, key=lambda one: -one.log.stable):
        if one.has_its_votes or one.log.stable:
            yield one, one.log.stable


def _first_divergence(kept: Sequence[_Kept]) -> int | None:
    """Return the first sequence number above all stable checkpoints at which the replicas' results or states differ and
    none has enough support, or None."""
    checksums = list(checksums_in(one.notes for one in kept))
    for one in kept:
        # The batch checksums of a `TableService` cover only its results, not its writes.
        saved = read_saved(one.replica)
        checksums += (Checksum(int(at), "writes", value) for at, value in (saved.checksums if saved else {}).items())
        for number, record in _checkpoints_of(one).items():
            checksums.append(Checksum(number, ("state", decode_snapshot(record.tables).seed), record.service_digest))
    disputed = disputed_batches(checksums, quorums_of(kept[0].replica.configuration.replica_count).faults)
    return next((number for number in disputed if all(number > one.log.stable for one in kept)), None)


def _own_states(
    owners: Sequence[_Kept], kept: Sequence[_Kept], absent: Sequence[Absent], remarks: list[str]
) -> Iterator[tuple[_Kept, int]]:
    """Yield the (replica, checkpoint number) pairs of *owners* from which a backup loses no acknowledged write, newest
    first. The result is independent of the folders' order, so all members of a founded cluster choose the same."""
    states = [(one, number) for one in owners for number in {one.log.stable, *_checkpoints_of(one)}]
    for one, number in sorted(states, key=lambda state: (-state[1], state[0].replica.replica_id)):
        if len(_tail_of(number, kept, absent).witnesses) < witnesses_needed(one.replica.configuration.replica_count):
            remarks.append(f"{one.replica.path}: too few folders have all batches after its state at {number}")
            return
        if number == one.log.stable or not _is_overtaken(_checkpoints_of(one)[number], kept):
            yield one, number


def _outvoted(owner: _Kept, last: int, kept: Sequence[_Kept]) -> Iterator[Difference]:
    """Yield the batches up to *last* for which the other replicas agree on results that differ from *owner*'s."""
    configuration, own = owner.replica.configuration, decode_ring(owner.notes)
    rings, faults = [decode_ring(one.notes) for one in kept], quorums_of(configuration.replica_count).faults
    batches = batches_above(owner.log.stable, owner.log.records)
    for number, batch in zip(range(owner.log.stable + 1, last + 1), batches, strict=False):
        votes = Counter(ring[number] for ring in rings if number in ring)
        if any(note != own.get(number, note) and is_settled(votes[note], votes.total(), faults) for note in votes):
            yield Difference(number, False, calls_in(batch.requests, configuration.service))


def _is_overtaken(record: CheckpointRecord, kept: Sequence[_Kept]) -> bool:
    """Whether a checkpoint ends in a tentatively executed batch, and f + 1 replicas executed a different batch at that
    number."""
    configuration, seed = kept[0].replica.configuration, decode_snapshot(record.tables).seed
    notes = filter(None, (decode_ring(one.notes).get(record.sequence_number) for one in kept))
    return sum(not seed.startswith(noted) for noted, _ in notes) >= quorums_of(configuration.replica_count).weak


def _checkpoints_of(kept: _Kept) -> dict[int, CheckpointRecord]:
    """Return the replica's checkpoint records from the stable one on, including any saved at shutdown."""
    saved = read_saved(kept.replica)
    records = [saved and saved.checkpoint, *of_kind(CheckpointRecord, kept.log.records)]
    return {one.sequence_number: one for one in records if one and one.sequence_number >= kept.log.stable}


def last_batch_of(replica: ReplicaFolder) -> int | None:
    """Return the last batch that a stopped replica may have acknowledged, or None if it lost its votes."""
    log = whole_log(replica)
    if not log.records or not (kept := _kept_by(replica, log, [])).has_its_votes:
        return None
    checkpoint = max(replica.configuration.first_checkpoint[0], kept.log.stable)
    logged = checkpoint + sum(1 for _ in batches_above(checkpoint, log.records))
    return logged if kept.executed <= last_in_progress(logged, log.records) else kept.executed - 1


class _UnusableState(Exception):
    """The backup cannot start from this checkpoint of a replica."""


def _load_all(folders: Sequence[FilePath], passphrase_of: PassphraseSource, remarks: list[str]) -> list[ReplicaFolder]:
    replicas: list[ReplicaFolder] = []
    for folder in folders:
        try:
            found = identify(folder)
            is_copy = found.is_replica and not found.has_private_key
            replicas.append(load_copy(folder, found.public_key) if is_copy else load_replica(folder, passphrase_of))
            if is_copy and found.is_present:
                remarks.append(f"{folder} has no {KEY_FILE}: it is read, and does not sign")
        except ConfigurationError as error:
            remarks.append(f"{folder} cannot be used: {error}")
    if not any(has_key(replica) for replica in replicas):
        raise ConfigurationError("; ".join([*remarks, "one folder has to sign"] if replicas else remarks))
    return replicas


def _refuse_duplicates(replicas: Sequence[ReplicaFolder]) -> None:
    seen: dict[int, FilePath] = {}
    for replica in replicas:
        if replica.replica_id in seen:
            raise ConfigurationError(
                f"{replica.path} and {seen[replica.replica_id]} are both of replica {replica.replica_id}: "
                "name only the one that it ran from last"
            )
        seen[replica.replica_id] = replica.path


def _read_all(replicas: Sequence[ReplicaFolder], remarks: list[str]) -> list[_Kept]:
    kept: list[_Kept] = []
    is_damaged = False
    for replica in replicas:
        try:
            kept.append(_kept_by(replica, read_log(replica), remarks))
        except FileNotFoundError:
            remarks.append(f"{storage_of(replica) / VOTES_FILE} does not exist: this replica has kept nothing")
            continue
        except (StorageDamaged, ConfigurationError, OSError) as error:
            is_damaged = True
            remarks.append(f"{replica.path}: {error}")
            continue
        if not kept[-1].has_run:
            remarks.append(f"{replica.path}: no replica has run from it since it was restored")
        elif not kept[-1].has_its_votes:
            remarks.append(f"{replica.path}: this replica has lost its votes, and has not recovered yet")
    if (kept or not is_damaged) and not any(one.has_run for one in kept):
        raise ConfigurationError(f"{'; '.join(remarks)}; bring the folders that ran, from the replicas' machines")
    kept = [_compared(one, kept, remarks) for one in kept]
    if _may_have_forked(kept):
        remarks.append("more than f folders are old copies: they may have acknowledged writes of another history")
    return kept


def _may_have_forked(kept: Sequence[_Kept]) -> bool:
    """Whether so many replicas have forgotten their votes that two quorums may have decided differently."""
    outdated = sum(one.is_outdated for one in kept)
    return outdated > 0 and outdated > quorums_of(kept[0].replica.configuration.replica_count).faults


def _kept_by(replica: ReplicaFolder, log: Log, remarks: list[str]) -> _Kept:
    """Load a replica's result checksums and progress. Without checksums, batches run unchecked, as at a restart."""
    path, configuration, notes = storage_of(replica) / RESULTS_FILE, replica.configuration, b""
    read_skipped(replica.path, configuration.incarnation)  # raises if the skip list is unreadable
    with suppress(OSError):
        notes = path.read_bytes()
    if len(notes) not in (0, ring_bytes(configuration.settings.window)):
        remarks.append(f"{path} has a wrong size: the results that it has lost cannot be checked")
    executed = max(Replay(memoryview(notes)).until, read_notes(replica.path, configuration.incarnation).done)
    return _Kept(replica, log, notes, executed)


def _compared(own: _Kept, kept: Sequence[_Kept], remarks: list[str]) -> _Kept:
    """Mark *own* as outdated if other logs hold a later checkpoint that it signed, or if its replica once met one.

    This detects an old copy of a folder, or a start on a new disk without recovery. Both look intact.
    """
    signed = max(highest_signed(own.replica.replica_id, one.log.records) for one in kept)
    if signed <= highest_known(own.log.records):
        signed = read_old_copy(storage_of(own.replica))
    if not own.has_its_votes or not signed:
        return own
    remarks.append(f"{own.replica.path}: it is an old copy, or has lost its votes: it had signed checkpoint {signed}")
    return own._replace(is_outdated=True)


def _with_usual_settings(kept: Sequence[_Kept], remarks: list[str]) -> list[_Kept]:
    """Give all folders the most common configuration, so that the batches execute as they did originally.

    Files edited after their replica ran are ignored. So are the settings of a lagging replica: it may have been down at
    the checkpoint where they changed.
    """
    unchanged, refusals = [], []
    for one in kept:
        try:
            check_settings(one.replica)
            unchanged.append(one)
        except ConfigurationError as error:
            refusals.append(error)
    if not unchanged:
        raise refusals[0]
    checkpoint = max(one.log.stable for one in unchanged)
    beyond = [one for one in unchanged if highest_known(one.log.records) > checkpoint]
    current = beyond or [one for one in unchanged if one.log.stable == checkpoint]
    usual = replace(_usual_configuration(unchanged), settings=_usual_configuration(current).settings)
    for one in kept:
        if _what_results_depend_on(one.replica.configuration) != _what_results_depend_on(usual):
            remarks.append(f"{one.replica.path}: its cluster.toml has other settings or members than the backup")
    return [one._replace(replica=one.replica._replace(configuration=usual)) for one in kept]


def _usual_configuration(kept: Sequence[_Kept]) -> ClusterConfiguration:
    all_of_them = [one.replica.configuration for one in kept]
    counts = Counter(map(_what_results_depend_on, all_of_them))
    return max(all_of_them, key=lambda one: (counts[_what_results_depend_on(one)], all_of_them.count(one)))


def _what_results_depend_on(configuration: ClusterConfiguration) -> tuple[object, ...]:
    fixed = (getattr(configuration.settings, name) for name, kind in SETTING_CLASSES.items() if kind == "fixed")
    keys = (member.public_key for member in configuration.replicas)
    clients = () if configuration.chain else configuration.clients  # after a change a checkpoint has them
    beginning = configuration.state_format, configuration.restored, frozenset(clients)
    return configuration.service, *fixed, *keys, *beginning


def _usual(what: str, values: Mapping[FilePath, _Value], remarks: list[str]) -> _Value:
    """Return the most common value, and add a remark for each folder that differs. Any one replica may be faulty."""
    ((usual, _),) = Counter(values.values()).most_common(1)
    remarks += (f"{folder}: it has another {what} than the backup" for folder in values if values[folder] != usual)
    return usual


def _supplement(tail: Tail, owner: _Kept, kept: Sequence[_Kept], remarks: list[str]) -> Supplement:
    configuration = owner.replica.configuration
    voters = [one for one in kept if one.has_its_votes] or [owner]
    versions = {one.replica.path: _first_version(one) for one in voters}
    # A replica that began with a checkpoint may name any first version, and that checkpoint has the one in force.
    first_version = _usual("first version of the classes", versions, [] if owner.log.stable else remarks)
    authorities = {one.replica.path: authorities_in(one.replica.path, configuration) for one in voters}
    sources = classes.sources_of(configuration.service, (one.replica.path for one in kept))
    # Without a dealer each member signs its own copy of the authority.
    authority = _usual(AUTHORITY_FILE, authorities, remarks if configuration.has_dealer else [])
    conditions = read_conditions(storage_of(owner.replica), owner_of(owner.replica))
    # The last period may be that of a start with other libraries, which the replay check has stopped.
    periods = [one for one in conditions.periods if one.since <= max(owner.executed, 1)] if conditions else []
    return Supplement(tail, sources, first_version, authority, libraries_in(periods[-1]) if periods else {})


def _write(
    owner: _Kept, base: _Base, kept: Sequence[_Kept], absent: Sequence[Absent], file: BinaryIO, tell: Tell
) -> Result:
    """Write the backup that begins with a checkpoint of *owner*."""
    configuration = owner.replica.configuration
    certificate = _signatures_under(base, kept, Voucher(configuration))
    if not owner.has_its_votes and len(certificate) < Voucher(configuration).quorum:
        raise _UnusableState("no quorum vouches for its state")  # REC-2
    signers = sorted(certificate)
    frames = tuple(certificate[signer] for signer in signers)
    description = describe(public_part(configuration), base.target, base.service_digest, frames)
    tail = _tail_of(base.target.sequence_number, kept, absent)
    remarks = [*_lost_ends(base.target.sequence_number, tail, kept), *_disputed(base.target.sequence_number, kept)]
    supplement = _supplement(tail, owner, kept, remarks)
    file.seek(0)
    file.truncate()
    folders = [one.replica for one in kept] + [one.replica for one in absent]
    if not (makers := [folder.key_pair for folder in folders if has_key(folder)]):
        raise _UnusableState("no folder that could be read has its private key, and one has to sign")
    writer = BackupWriter(file, description, base.tables, supplement, makers)
    try:
        for count, node in enumerate(nodes_of(base.service, base.target.sequence_number, base.service_digest), 1):
            writer.add(node.kind, node.data)
            tell(Progress("reading", count, writer.written))
    except BackupRefused as error:
        raise _UnusableState(str(error)) from None
    writer.end()
    return Result(base.target, signers, [], writer.written, tuple(remarks), owner.replica.path, makers)


def _first_version(kept: _Kept) -> str | None:
    """The version of the classes that executed the first batches. The file may have been edited since."""
    service = kept.replica.configuration.service
    present = classes.present_version(service)
    return first_version_of(service, storage_of(kept.replica), owner_of(kept.replica), kept.log.records) or present


def _base_of(kept: _Kept, number: int, stack: ExitStack) -> _Base:
    """Load a replica's checkpoint *number* into a new service. Number 0 is the cluster's initial state. Raises
    _UnusableState."""
    replica = kept.replica
    name = replica.configuration.service  # a checkpoint of classes is read without their code
    service = ObjectsService({}) if classes.has_versions(name) else load_service(name, replica.configuration.settings)
    if not number:
        if replica.configuration.restored:
            raise _UnusableState("the state with which this incarnation began is not here")
        tables, service_digest = first_tables(replica.configuration), digest_of(service, 0)
        return _Base(service, Target(0, checkpoint_digest(service_digest, tables.digest())), service_digest, tables)
    record = _checkpoints_of(kept).get(number)
    if record is None:
        raise _UnusableState(f"its stable checkpoint {number} is not among its records")
    try:
        if (tree := tree_of(service)) is not None:
            engine = stack.enter_context(closing(LmdbEngine(storage_of(replica), is_read_only=True)))
            tree.open(engine, number, record.service_digest)
        else:
            move_into(emptied(service), number, StateLog(storage_of(replica), owner_of(replica)).load(number).leaves)
    except (StorageDamaged, OSError) as error:
        raise _UnusableState(str(error)) from None
    return _Base(service, Target(number, record.digest), record.service_digest, decode_snapshot(record.tables))


def _signatures_under(base: _Base, kept: Sequence[_Kept], voucher: Voucher) -> dict[int, bytes]:
    """Return the CHECKPOINT frames for *base*, by signer. A lagging replica's may be for later ones (CP-5)."""
    epochs = Epochs(base.tables)
    frames = [
        frame for one in kept for record in of_kind(StableRecord, one.log.records) for frame in record.certificate
    ]
    signers = ((voucher.signer(base.target, epochs, frame), frame) for frame in frames)
    return {signer: frame for signer, frame in signers if signer is not None}


def _tail_of(checkpoint: int, kept: Sequence[_Kept], absent: Sequence[Absent]) -> Tail:
    records = [record for one in kept for record in one.log.records]
    skipped: dict[Batch, Skip] = {}
    for skip in _skips(kept):
        skipped[skip.batch] = merged(skipped.get(skip.batch, False), skip.holds and skip.part)
    batches = tuple(
        Ordered(batch.data, skipped.get(Batch(number, batch.digest), False))
        for number, batch in enumerate(batches_above(checkpoint, records), checkpoint + 1)
    )
    last = checkpoint + len(batches)
    in_progress = last_in_progress(last, records)
    witnesses = [one.replica.replica_id for one in kept if one.is_witness(checkpoint, last, in_progress)]
    witnesses += (one.replica.replica_id for one in absent if one.is_witness(records))
    notes = tuple(one.notes for one in kept if one.notes)
    return Tail(batches, () if _may_have_forked(kept) else tuple(sorted(witnesses)), highest_known(records), notes)


def _lost_ends(checkpoint: int, tail: Tail, kept: Sequence[_Kept]) -> Iterator[str]:
    """Remarks on replicas that executed more than the backup and their own log hold."""
    last = checkpoint + len(tail.batches)
    in_progress = last_in_progress(last, [record for one in kept for record in one.log.records])
    for one in kept:
        if one.has_its_votes and one.executed > max(last, highest_known(one.log.records)):
            why = "that is usual after a crash" if one.executed <= in_progress else "the log has lost its end"
            yield f"{one.replica.path}: this replica executed batch {one.executed}, which is not in its log: {why}"


class _Skip(NamedTuple):
    """An entry of a skip list, and the replicas that skipped or executed it."""

    batch: Batch
    part: Skip
    skipped_by: list[int]
    executed_by: list[int]

    @property
    def holds(self) -> bool:
        """Whether the backup skips the batch: it does unless more replicas executed it than skipped it.

        Clients got the results of the majority. If this choice is wrong, the restore reports different checksums.
        """
        return len(self.skipped_by) >= len(self.executed_by)


def _skips(kept: Sequence[_Kept]) -> Iterator[_Skip]:
    places = {one.replica.replica_id: (one.replica.path, one.replica.configuration.incarnation) for one in kept}
    lists = {replica: read_skipped(*place) for replica, place in places.items()}
    done = {replica: read_notes(*place).done for replica, place in places.items()}
    entries = dict.fromkeys(entry for batches in lists.values() for entry in batches.items())
    for batch, part in sorted(entries, key=lambda entry: entry[0]):
        came = [replica for replica in sorted(places) if done[replica] >= batch.sequence_number]
        agree = [one for one in came if lists[one].get(batch) == part]
        yield _Skip(batch, part, agree, [one for one in came if one not in agree])


def _disputed(checkpoint: int, kept: Sequence[_Kept]) -> Iterator[str]:
    """Remarks on the batches of the backup that some replicas skipped and others executed."""
    for skip in _skips(kept):
        if skip.skipped_by and skip.executed_by and skip.batch.sequence_number > checkpoint:
            yield (
                f"batch {skip.batch.sequence_number} was skipped by {name_replicas(skip.skipped_by)} and executed by "
                f"{name_replicas(skip.executed_by)}: the backup {'skips' if skip.holds else 'executes'} it; to have "
                "the opposite, leave out the folders that did so"
            )


def _poison_batches(kept: Sequence[_Kept]) -> list[str]:
    """Return warnings about batches that a replica could not finish, and that may stop a restore too."""
    remarks: list[str] = []
    for replica in (one.replica for one in kept):
        done, suspect = read_notes(replica.path, replica.configuration.incarnation)
        with suppress(ConfigurationError):  # a backup needs no votes
            remarks += (
                f"{replica.path}: this replica was stuck in batch {one.sequence_number}; if `quorate restore` hangs "
                f"there too, give it --skip {one.sequence_number}"
                for one in read_stuck(replica.path, replica.configuration.incarnation)
                if one.sequence_number > done and not one.is_dropped
            )
        if suspect is not None and suspect.deaths >= DEATHS_MAX:
            number = suspect.batch.sequence_number
            remarks.append(
                f"{replica.path}: this replica died {suspect.deaths} times of batch {number}; if `quorate restore` "
                f"dies of it too, give it --skip {number}"
            )
    return remarks
