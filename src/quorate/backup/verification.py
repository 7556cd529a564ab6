"""Verifies all signatures and digests of a backup, against keys that the operator supplies."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path as FilePath
from typing import NamedTuple, TypeVar

from msgspec.structs import replace

from quorate.auth.chain import follow
from quorate.backup import classes
from quorate.backup.certificate import Epochs, Voucher, fingerprint, is_signed
from quorate.backup.file import BackupReader
from quorate.backup.supplement import Supplement
from quorate.backup.witnesses import may_have_gone_on, successors_at, witnesses_needed
from quorate.config import ClusterConfiguration
from quorate.core.access import AccessTable
from quorate.core.log import open_batch
from quorate.core.quorum import quorums_of
from quorate.core.tables import ReplicatedTables, TablesSnapshot
from quorate.errors import BackupRefused, ConfigurationError, MalformedMessage
from quorate.folders.folder import CLUSTER_FILE, client_folder_of, load_configuration, load_configuration_file
from quorate.messages.access import AccessRow, decode_rows
from quorate.messages.members import Member
from quorate.messages.tree import Path
from quorate.services.registry import describe

_Reader = TypeVar("_Reader", bound=BackupReader)
_Take = Callable[[Path, bytes], None]
_Leaves = Iterable[tuple[Path, bytes]]


class OtherCluster(BackupRefused):
    """The backup is not of the cluster whose keys were given."""


class Anchor(NamedTuple):
    """A trust anchor: the trusted cluster configuration and its origin."""

    configuration: ClusterConfiguration
    source: str
    """A description of the keys' origin."""
    folder: FilePath | None = None
    """The member folder that supplied the keys."""


class Uncertified(NamedTuple):
    """The batches after the checkpoint, in a backup that was made from folders."""

    batches: int
    operations: int
    read_from: list[int]
    """The replicas whose folders were read. Each has signed the backup."""
    witnesses: list[int]
    """The replicas in `read_from` whose vote logs were complete."""
    highest: int
    """The highest sequence number found in any folder."""
    versions: list[str]
    """The versions of the replicated classes that the batches put into force."""
    copies: list[int]
    """Replicas whose complete folders were read, according to the signers, but were copies without a private key and so
    could not sign."""


class Summary(NamedTuple):
    """A backup's contents and signers."""

    configuration: ClusterConfiguration
    """The configuration stored in the backup."""
    source: str
    sequence_number: int
    digest: bytes
    signers: list[int]
    time: int
    """The agreed time of the checkpoint, in microseconds since 1970."""
    clients: list[AccessRow]
    sessions: int
    leaves: int
    state_bytes: int
    keys: int | None
    """Number of keys in the state, or None if they cannot be counted without the service."""
    file_bytes: int
    tail: Uncertified | None
    """The batches after the checkpoint, or None in a backup of a running cluster."""
    version: str | None
    """The version of the replicated classes that is in force at the checkpoint."""
    versions: list[str]
    """The class versions whose source is in the backup."""
    needed_versions: list[str]
    """The class versions that the state or the batches need."""
    successors: tuple[Member, ...] = ()
    """If the checkpoint is the last of its configuration: the replicas of the next one."""

    @property
    def is_certified(self) -> bool:
        """Whether a quorum signed the checkpoint."""
        return len(self.signers) >= quorums_of(self.configuration.replica_count).quorum

    @property
    def last(self) -> int:
        """The sequence number of the last batch."""
        return self.sequence_number + (0 if self.tail is None else self.tail.batches)

    @property
    def lacking_versions(self) -> list[str]:
        """The versions of the replicated classes that a restore needs, and whose source is not in the backup."""
        return [version for version in self.needed_versions if version not in self.versions]

    @property
    def may_be_missing(self) -> str | None:
        """Describe what a backup made from too few folders may lack."""
        needed = witnesses_needed(self.configuration.replica_count)
        if self.loss is None and self.tail is not None and len(self.tail.witnesses) < needed:
            return "it is complete if its maker is to be believed, who read copies of folders that could not sign"
        return self.loss

    @property
    def loss(self) -> str | None:
        """Say why acknowledged operations may be missing, even if the backup's makers are honest."""
        return _loss(self.configuration, self.sequence_number, self.tail, self.successors)


def loss_in(reader: BackupReader, anchor: Anchor) -> str | None:
    """Return `Summary.loss`, for which the header is enough. Raises BackupRefused."""
    _, tail = check_signatures(reader, anchor)
    return _loss(reader.configuration, reader.description.sequence_number, tail, _successors_of(reader))


def _loss(
    configuration: ClusterConfiguration, checkpoint: int, tail: Uncertified | None, successors: tuple[Member, ...]
) -> str | None:
    if tail is None:
        return None
    if may_have_gone_on(configuration, {*tail.witnesses, *tail.copies}, successors):
        return (
            "acknowledged operations may be missing: it ends with a change, and the cluster may have gone on. To "
            f"be sure takes the whole folders of {witnesses_needed(len(successors))} of "
            + ", ".join(member.name for member in successors)
        )
    needed, last = witnesses_needed(configuration.replica_count), checkpoint + tail.batches
    if len(tail.witnesses) + len(tail.copies) >= needed:
        return None
    known = f", and the cluster had come to {tail.highest:,}" if tail.highest > last else ""
    return (
        f"acknowledged operations may be missing: completeness needs the intact folders of {needed} replicas, "
        f"and this backup has {len(tail.witnesses)}. It ends at sequence number {last:,}{known}"
    )


def configuration_at(path: FilePath) -> ClusterConfiguration:
    """The public configuration at *path*: a `cluster.toml`, also a renamed one, or a folder that has one."""
    folder = member_folder_of(path)
    return load_configuration(folder) if path.is_dir() else load_configuration_file(path)


def member_folder_of(path: FilePath) -> FilePath:
    """Return the folder that contains the `cluster.toml` designated by *path*."""
    if not path.is_dir() and path.suffix != ".toml":
        raise ConfigurationError(
            f"{path} is no folder and no {CLUSTER_FILE}: name one of these, of the backup's cluster"
        )
    return client_folder_of(path) if path.is_dir() else path.parent


def anchor_at(keys: FilePath) -> Anchor:
    """Build the trust anchor from a folder or a `cluster.toml`. Raises ConfigurationError."""
    return Anchor(configuration_at(keys), f"the public keys in {keys}", member_folder_of(keys))


def anchor_of(reader: BackupReader, keys: FilePath | None, wanted_fingerprint: str | None) -> Anchor:
    """Build the trust anchor from the operator's keys or fingerprint. Raises ConfigurationError and BackupRefused."""
    own = fingerprint(reader.configuration)
    if keys is not None:
        anchor = anchor_at(keys)
        compare(reader, anchor.configuration, keys)
        return anchor
    if wanted_fingerprint is None:
        raise ConfigurationError(
            f"{reader.name}: nothing proves whose backup it is: give the cluster's own --keys DIR, or, where they are "
            f"lost, the --fingerprint that `quorate backup` printed; the file says {own}"
        )
    if wanted_fingerprint.lower() != own:
        raise reader.refused(f"the fingerprint of its cluster is {own}, not {wanted_fingerprint}")
    return Anchor(reader.configuration, "the public keys in the file, whose fingerprint was given")


def compare(reader: BackupReader, configuration: ClusterConfiguration, keys: FilePath | str) -> None:
    """Raise BackupRefused if the backup's cluster, replicas or service do not match *configuration*."""
    theirs = reader.configuration
    if theirs.cluster_id != configuration.cluster_id:
        raise OtherCluster(
            f"{reader.name}: it is of the cluster {theirs.cluster_id}; {keys} is of {configuration.cluster_id}"
        )
    if not vouches_for(configuration, theirs):
        raise OtherCluster(
            f"{reader.name}: its replicas have other public keys than those in {keys}. If members were replaced and "
            f"the cluster was restored since, give as --keys a folder or a {CLUSTER_FILE} from before that restore. "
            "`quorate verify` and `quorate restore` also take the backup's --fingerprint"
        )
    if theirs.service != configuration.service:
        raise reader.refused(f"it is of the service {theirs.service}; {keys} says {configuration.service}")


def vouches_for(known: ClusterConfiguration, other: ClusterConfiguration) -> bool:
    """Whether two configurations have the same replicas, or are linked by the configuration chain."""
    if [one.public_key for one in other.replicas] == [one.public_key for one in known.replicas]:
        return True
    earlier = {membership.previous for membership in known.memberships()}
    return other.identity() in {*earlier, follow(known, other.chain).identity()}


@contextmanager
def open_as(kind: type[_Reader], path: FilePath) -> Iterator[_Reader]:
    """Open a backup and read its header. Raises ConfigurationError if it is unreadable or not a backup."""
    try:
        file = path.open("rb")
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}; name a backup's file") from error
    with file:
        yield kind(file, str(path))


def open_backup(path: FilePath) -> AbstractContextManager[BackupReader]:
    """Open a full backup, as `open_as` does."""
    return open_as(BackupReader, path)


def check_signatures(reader: BackupReader, anchor: Anchor) -> tuple[list[int], Uncertified | None]:
    """Verify a file's certificate and supplement. Returns the checkpoint's signers, and the batches after it."""
    theirs = reader.configuration
    believed = theirs if vouches_for(anchor.configuration, theirs) else anchor.configuration
    believed = replace(believed, cluster_id=anchor.configuration.cluster_id, incarnation=theirs.incarnation)
    _, _, epochs = _tables_of(reader)
    voucher, description = Voucher(believed), reader.description
    try:
        tail = _check_supplement(reader, believed)
        check = voucher.require_quorum if tail is None else voucher.signers
        signers = check(description.target, epochs, description.certificate)
    except BackupRefused as error:
        raise reader.refused(f"{error}, by {anchor.source}") from None
    return signers, tail


def verify(
    reader: BackupReader, anchor: Anchor, take: _Take, tell: Callable[[int], None], merged: _Leaves | None = None
) -> Summary:
    """Verify a backup's signatures and contents, and return its summary. *take* is called with each leaf, which must
    not be used until this returns. *tell* is called with the number of bytes read. For an increment, *merged* has
    the verified leaves of the state at its end.

    Raises BackupRefused."""
    theirs = reader.configuration
    signers, tail = check_signatures(reader, anchor)
    clients, sessions, _ = _tables_of(reader)
    leaves = size = keys = 0
    count_keys = describe(theirs.service).count_keys
    version, has_versions = reader.supplement.first_version, classes.has_versions(theirs.service)
    needed = set([] if tail is None else tail.versions)
    for path, data in reader.leaves() if merged is None else merged:
        take(path, data)
        leaves, size, keys = leaves + 1, size + len(data), keys + (count_keys(path, data) if count_keys else 0)
        if has_versions:
            in_force, named = classes.versions_in(path, data)
            version, needed = in_force or version, needed | named
        tell(reader.position)
    # A module without Python source has no versions, so only an empty state shows that the first one is not named.
    needed.update([version] if version else [classes.UNKNOWN_VERSION] if has_versions and not leaves else [])
    return Summary(
        configuration=theirs,
        source=anchor.source,
        sequence_number=reader.description.sequence_number,
        digest=reader.description.digest,
        signers=signers,
        time=reader.tables.time,
        clients=clients,
        sessions=sessions,
        leaves=leaves,
        state_bytes=size,
        keys=keys if count_keys else None,
        file_bytes=reader.size,
        tail=tail,
        version=version,
        versions=classes.versions_among(reader.supplement.sources),
        needed_versions=sorted(needed),
        successors=_successors_of(reader),
    )


def _successors_of(reader: BackupReader) -> tuple[Member, ...]:
    try:
        return successors_at(reader.description.sequence_number, reader.configuration, reader.tables.members)
    except (MalformedMessage, ConfigurationError) as error:
        raise reader.refused(f"its table of members cannot be read: {error}") from None


def may_sign(key: bytes, supplement: Supplement, tables: TablesSnapshot) -> bool:
    """Whether a client may add *supplement* to the checkpoint with these *tables*. An auditor may add only what needs
    no trust, or it could choose the code and the certificate authorities of a restore."""
    grants = (row.grant for row in decode_rows(tables.access) if row.grant.public_key == key and not row.revoked_at)
    return any(one.is_administrator or (one.is_auditor and supplement == without_trust(supplement)) for one in grants)


def without_trust(supplement: Supplement) -> Supplement:
    """Return the part of a supplement that the certified state vouches for, or that decides nothing."""
    return Supplement(sources=classes.covered_by_digests(supplement.sources), libraries=supplement.libraries)


def _check_supplement(reader: BackupReader, believed: ClusterConfiguration) -> Uncertified | None:
    """Verify the supplement's signatures, and return a summary of its batches, or None if it has none.

    A supplement with batches must be signed by the replicas whose folders were read, and any other by a client of the
    certified checkpoint (`may_sign`). Raises BackupRefused.
    """
    if reader.statement is None:
        return None
    tail = reader.supplement.tail
    replicas = {bytes.fromhex(member.public_key): number for number, member in enumerate(believed.replicas)}
    signatures = dict(reader.signatures)
    if not signatures or not all(
        (may_sign(key, reader.supplement, reader.tables) if tail is None else key in replicas)
        and is_signed(key, reader.statement, signature)
        for key, signature in signatures.items()
    ):
        raise BackupRefused("what it holds besides the checkpoint is not what its makers signed")
    if tail is None:
        return None
    read_from = {replicas[key] for key in signatures}
    try:
        operations = sum(len(request.operations) for one in tail.batches for request in open_batch(one.batch).requests)
    except MalformedMessage as error:
        raise BackupRefused(f"one of its batches is none: {error}") from None
    witnesses = sorted(read_from.intersection(tail.witnesses))
    executed = (open_batch(one.batch) for one in tail.batches if one.is_skipped is not True)
    versions = classes.versions_named(executed, believed, reader.tables)
    copies = sorted(set(tail.witnesses).intersection(replicas.values()) - read_from)
    return Uncertified(len(tail.batches), operations, sorted(read_from), witnesses, tail.highest, versions, copies)


def _tables_of(reader: BackupReader) -> tuple[list[AccessRow], int, Epochs]:
    """The rows of the access table, how many sessions are open, and the replicas' recovery epochs."""
    tables = ReplicatedTables(AccessTable(()), 1)
    try:
        tables.restore(reader.tables)
        return list(decode_rows(reader.tables.access)), tables.session_count(), Epochs(reader.tables)
    except MalformedMessage as error:
        raise reader.refused(f"its tables are those of another version of Quorate: {error}") from None
