"""Describes and loads the self-contained replica and client folders of `quorate init`.

DIR/replica-0/cluster.toml   who the members are and how the cluster behaves; equal at every member
DIR/replica-0/replica.toml   which of them this is
DIR/replica-0/private.key    what proves it; readable by its owner alone
DIR/client/cluster.toml, private.key        an administrator
DIR/application/cluster.toml, private.key   a client that is none
With TLS also, in each:  tls.pem, authority.pem; and in DIR/authority the key that signs certificates
"""

from __future__ import annotations

import os
import re
import secrets
import stat
import tomllib
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any, Final, Literal, NamedTuple, TypeVar

import msgspec
from msgspec import Meta, Struct

from quorate.auth.files import is_empty, read_text
from quorate.auth.keyfile import PassphraseSource, is_encrypted, read_seed
from quorate.auth.keys import KeyPair
from quorate.config import (
    DEFAULT_DURABILITY,
    FORMAT,
    NEWEST_FORMAT,
    ClientEntry,
    ClusterConfiguration,
    Member,
)
from quorate.errors import ConfigurationError
from quorate.folders.cluster_file import render_configuration as render_configuration
from quorate.folders.hosts import is_host
from quorate.host.manual import MANUAL
from quorate.host.writing import replace_file
from quorate.messages.access import CLIENT_NAME, NAME_RULE
from quorate.messages.members import MEMBER_NAME
from quorate.messages.protocol import ReplicaId

CLUSTER_FILE: Final = "cluster.toml"
LOCK_FILE: Final = "lock"
REPLICA_FILE: Final = "replica.toml"
KEY_FILE: Final = "private.key"
MEMBER_FILE: Final = "member.toml"
CLIENT_FILE: Final = "client.toml"
LEFT_FILE: Final = "left"
ENDORSED_FILE: Final = "endorsed"
CLIENT_FOLDER: Final = "client"
APPLICATION_FOLDER: Final = "application"
AUTHORITY_FOLDER: Final = "authority"


class HasLeft(ConfigurationError):
    """The replica has been removed from the cluster."""


class ReplicaSettings(Struct, frozen=True, forbid_unknown_fields=True):
    """Per-replica settings, from `replica.toml`."""

    replica_id: ReplicaId | None = None
    """The replica's id until the first membership change. None if a `member.toml` identifies the replica instead."""
    listen_host: str | None = None
    """The address to bind, if it differs from the advertised host."""
    format: int = FORMAT
    frozen_at: Annotated[int, Meta(ge=0, lt=2**62)] | None = None
    """In a private copy of a past state: the time at which the clock stands, in microseconds since 1970."""


class FolderIdentity(NamedTuple):
    """The result of `identify` for a folder, which may be missing or damaged."""

    state: Literal["absent", "present", "left"]
    is_replica: bool = False
    public_key: str | None = None
    """The owner's public key, or None if no readable file has it."""
    has_private_key: bool = False

    @property
    def is_present(self) -> bool:
        """Whether the folder exists, and its owner has not left the cluster."""
        return self.state == "present"

    def can_run(self, member: Member) -> bool:
        """Whether the replica *member* can be started from this folder."""
        return self.is_present and self.is_replica and self.has_private_key and self.public_key == member.public_key


class ReplicaFolder(NamedTuple):
    """A replica's folder, read and checked."""

    path: Path
    settings: ReplicaSettings
    key_pair: KeyPair
    configuration: ClusterConfiguration

    @property
    def replica_id(self) -> int:
        """The replica's current id, or n if it is not a member."""
        if self.settings.replica_id is None or self.configuration.format >= NEWEST_FORMAT:
            return self.configuration.id_of(self.key_pair.public_key)
        return self.settings.replica_id

    @property
    def is_member(self) -> bool:
        """Whether the replica is in the current configuration."""
        return self.replica_id < self.configuration.replica_count

    @property
    def has_left(self) -> bool:
        """Whether the replica has been removed from the cluster."""
        return not self.is_member and (self.path / LEFT_FILE).exists()

    @property
    def has_endorsed(self) -> bool:
        """Whether the replica has signed an endorsement of a cluster that replaces this incarnation."""
        path = self.path / ENDORSED_FILE
        return path.exists() and self.configuration.incarnation.encode() in path.read_bytes()

    @property
    def member(self) -> Member:
        """The replica's address, key and name. Raises ConfigurationError."""
        if self.is_member:
            return self.configuration.replicas[self.replica_id]
        return _load(self.path / (LEFT_FILE if self.has_left else MEMBER_FILE), Member, "restore its copy")

    @property
    def listens_at(self) -> tuple[str, int]:
        """The address to bind."""
        return self.settings.listen_host or self.member.host, self.member.port


class ClusterFolder(NamedTuple):
    """A folder that holds all members of a cluster, as `quorate init` leaves it."""

    path: Path
    configuration: ClusterConfiguration

    def replica(self, replica_id: int) -> Path:
        """The folder of one replica."""
        return self.path / self.configuration.name_of(replica_id)

    def replicas(self) -> list[Path]:
        """The folders of all replicas, in the order of their ids."""
        return [self.replica(replica_id) for replica_id in range(self.configuration.replica_count)]

    def replicas_here(self) -> dict[int, Path]:
        """The replicas' folders that are present, by id. A former replica's folder does not count, even if a member
        has taken over its name."""
        former = {member.public_key for member in self.configuration.former_replicas()}
        return {
            replica_id: folder
            for replica_id, folder in enumerate(self.replicas())
            if (found := identify(folder)).is_present and found.public_key not in former
        }

    def client(self) -> Path:
        """The client's folder."""
        return self.path / CLIENT_FOLDER

    def clients(self) -> list[Path]:
        """The administrator's folder, and the application's if present."""
        application = self.path / APPLICATION_FOLDER
        is_listed = any(client.name == APPLICATION_FOLDER for client in self.configuration.clients)
        return [self.client(), application] if is_listed and application.is_dir() else [self.client()]

    def authority(self) -> Path:
        """The TLS certificate authority's folder. It may be absent, or kept elsewhere."""
        return self.path / AUTHORITY_FOLDER

    def members(self) -> list[tuple[Path, str, str | None]]:
        """Return (folder, name, host or None) for each replica and client."""
        hosts = [member.host for member in self.configuration.replicas]
        replicas = [
            (folder, f"replica {number}", host)
            for number, (folder, host) in enumerate(zip(self.replicas(), hosts, strict=True))
        ]
        return [*replicas, *((folder, f"client {folder.name}", None) for folder in self.clients())]


# ------------------------------------------------------------------------------------------------ making


def renew_incarnation(cluster: ClusterFolder, restored: str | None = None) -> ClusterFolder:
    """Start a new history by rewriting the incarnation in every member's `cluster.toml`. It keeps the current members
    and drops the configuration chain. The state is empty, unless *restored* names an incarnation whose backup is in the
    replicas' storage.

    All replicas must be stopped. If a failure leaves the files inconsistent, call it again.
    """
    incarnation = restored or secrets.token_hex(16)
    lines = rf'\g<1>"{incarnation}"' + f"\nrestored = {'true' if restored else 'false'}"
    begun = cluster.configuration.anew(incarnation, restored is not None)
    for folder in [*cluster.replicas(), *cluster.clients()]:
        path = folder / CLUSTER_FILE
        before = render_configuration(begun) if begun.format >= NEWEST_FORMAT else _read_text(path)
        text, replaced = re.subn(
            r'^(\s*incarnation\s*=\s*)(["\'])[0-9a-f]{32}\2',
            lines,
            re.sub(r"^\s*restored\s*=.*\n", "", before, flags=re.MULTILINE),
            flags=re.MULTILINE,
        )
        if replaced != 1:
            raise ConfigurationError(f'{path}: one line has to say `incarnation = "…"`; {_COPY_REMEDY}')
        try:
            replace_file(path, text, stat.S_IMODE(path.stat().st_mode))
        except OSError as error:
            raise ConfigurationError(
                f"{path} cannot be written: {error.strerror}; a new start of the cluster rewrites it in every folder"
            ) from error
    return cluster._replace(configuration=begun)


# ----------------------------------------------------------------------------------------------- reading

_COPY_REMEDY: Final = "correct it, or copy the file from another member: all have the same"
_Loaded = TypeVar("_Loaded", ClusterConfiguration, ReplicaSettings, Member, ClientEntry)


def client_folder_of(path: str | os.PathLike[str]) -> Path:
    """Return *path*, or its `client` subfolder if *path* is a cluster folder."""
    folder = Path(path)
    inside = not (folder / CLUSTER_FILE).exists() and (folder / CLIENT_FOLDER).is_dir()
    return folder / CLIENT_FOLDER if inside else folder


def load_client(
    path: str | os.PathLike[str], passphrase_of: PassphraseSource | None = None
) -> tuple[KeyPair, ClusterConfiguration]:
    """The key and the configuration of a client: *path* is its folder, or the cluster's folder with `client` in it."""
    folder = client_folder_of(path)
    configuration = load_configuration(folder)
    key_pair = load_key(folder / KEY_FILE, passphrase_of)
    public_key = key_pair.public_key.hex()
    if all(client.public_key != public_key for client in configuration.clients):
        raise ConfigurationError(
            f"{folder / KEY_FILE} is not the key of a client of this cluster ({folder / CLUSTER_FILE} lists them); "
            "use the folder `client` that `quorate init` made"
        )
    return key_pair, configuration


def load_replica(path: str | os.PathLike[str], passphrase_of: PassphraseSource | None = None) -> ReplicaFolder:
    """Load a replica's folder, and check its key against the configuration."""
    folder = Path(path)
    if not (folder / CLUSTER_FILE).exists() and (folder / "replica-0").is_dir():
        raise ConfigurationError(
            f"{folder} holds a whole cluster; name one replica's folder, such as {folder}/replica-0"
        )
    configuration = load_configuration(folder)
    settings = load_replica_settings(folder)
    if (folder / LEFT_FILE).exists() and not (folder / KEY_FILE).exists():
        raise HasLeft(f"{folder} has left the cluster, and has destroyed its key: the folder can be removed")
    if settings.replica_id is None or configuration.format >= NEWEST_FORMAT:
        return _with_its_key(ReplicaFolder(folder, settings, load_key(folder / KEY_FILE, passphrase_of), configuration))
    if settings.replica_id >= configuration.replica_count:
        raise ConfigurationError(
            f"{folder / REPLICA_FILE}: replica_id is {settings.replica_id}, but the cluster has the replicas "
            f"0 to {configuration.replica_count - 1}; correct it"
        )
    key_pair = load_key(folder / KEY_FILE, passphrase_of)
    if key_pair.public_key.hex() != configuration.replicas[settings.replica_id].public_key:
        raise ConfigurationError(
            f"{folder / KEY_FILE} is not the key of replica {settings.replica_id} in {folder / CLUSTER_FILE}; "
            "restore the folder that `quorate init` made for it"
        )
    return ReplicaFolder(folder, settings, key_pair, configuration)


def load_replica_settings(folder: Path) -> ReplicaSettings:
    """Load `replica.toml`."""
    return _load(folder / REPLICA_FILE, ReplicaSettings, "correct it")


def _with_its_key(replica: ReplicaFolder) -> ReplicaFolder:
    """Return *replica* if its private key matches its entry in `cluster.toml`, `member.toml` or `left`; else raise."""
    has_own_file = any((replica.path / name).exists() for name in (MEMBER_FILE, LEFT_FILE))
    if not (replica.is_member or has_own_file) or replica.member.public_key != replica.key_pair.public_key.hex():
        raise ConfigurationError(
            f"{replica.path / KEY_FILE} is not the key of a replica in {replica.path / CLUSTER_FILE}: restore its own "
            "files; `quorate member prepare` makes the folder of a new replica"
        )
    return replica


def load_member(path: Path) -> Member:
    """Load `member.toml`. *path* is the file or its folder."""
    path = path / MEMBER_FILE if path.is_dir() else path
    if not path.exists():
        raise ConfigurationError(f"{path} does not exist; `quorate member prepare` makes such a file")
    member = _load(path, Member, "have it sent again")
    if not is_host(member.host):
        raise ConfigurationError(f"{path}: the host {member.host!r} is no machine's name or address; have it corrected")
    return member


def load_client_file(path: Path) -> ClientEntry:
    """The name, key and organisation in a client's public file. *path* may be its folder."""
    path = path / CLIENT_FILE if path.is_dir() else path
    if not path.exists():
        raise ConfigurationError(f"{path} does not exist; `quorate client prepare` makes such a file")
    entry = _load(path, ClientEntry, "it has to be the file that `quorate client prepare` made")
    return ClientEntry(entry.name, entry.public_key, owner=entry.owner)  # its owner does not choose its rights


def load_cluster(
    path: str | os.PathLike[str], passphrase_of: PassphraseSource | None = None, *, needs_all: bool = True
) -> ClusterFolder:
    """Load a cluster folder, and check that its members' configurations match. They may differ in incarnation, or lag
    behind the latest change. Without *needs_all*, some replica folders may be missing."""
    directory = Path(path)
    _, configuration = load_client(directory / CLIENT_FOLDER, passphrase_of)
    source, latest = _latest_copy(directory, configuration)
    cluster = ClusterFolder(directory, latest)
    here = cluster.replicas_here()
    for replica_id, folder in enumerate(cluster.replicas()) if needs_all else here.items():
        if replica_id not in here:
            raise ConfigurationError(
                f"{folder.name} is not in {directory}, and this needs the folders of all replicas: copy its folder "
                f"to {folder}; or restore into a new folder ({MANUAL}/operations/backup.md); or see disaster "
                f"recovery in {MANUAL}/operations/founding.md"
            )
        try:
            replica = load_replica(folder, passphrase_of)
        except ConfigurationError as error:
            if needs_all:
                raise
            raise ConfigurationError(f"{error}; or move {folder} away, to continue without this replica") from error
        if is_behind(replica.configuration, cluster.configuration):
            replica = replica._replace(configuration=cluster.configuration)
        if replica.replica_id != replica_id:
            raise ConfigurationError(f"{folder / REPLICA_FILE} is that of replica {replica.replica_id}; restore it")
        if _without_history(replica.configuration) != _without_history(cluster.configuration):
            raise ConfigurationError(f"{folder / CLUSTER_FILE} and {source / CLUSTER_FILE} differ; {_COPY_REMEDY}")
    return cluster


def is_behind(own: ClusterConfiguration, other: ClusterConfiguration) -> bool:
    """Whether *other* is a later configuration than *own*, in the same incarnation."""
    return own.domain() == other.domain() and own.number < other.number


def replica_folders(directory: Path) -> list[Path]:
    """The folders of replicas in a directory. Those that joined later may have any name."""
    return sorted(path.parent for path in directory.glob(f"*/{REPLICA_FILE}"))


def latest_configuration(directory: Path, known: ClusterConfiguration) -> ClusterConfiguration:
    """Return the newest configuration saved by any replica in *directory*, or *known* if none is newer."""
    return _latest_copy(directory, known)[1]


def _latest_copy(directory: Path, known: ClusterConfiguration) -> tuple[Path, ClusterConfiguration]:
    """The folder with the latest configuration, and that configuration. *known* is the one in the client's folder."""
    source = directory / CLIENT_FOLDER
    for folder in replica_folders(directory):
        with suppress(ConfigurationError):  # reported when that folder is loaded
            if is_behind(known, found := load_configuration(folder)):
                source, known = folder, msgspec.structs.replace(found, clients=known.clients)
    return source, known


def _without_history(configuration: ClusterConfiguration) -> ClusterConfiguration:
    """Return *configuration* without the fields that may differ between members' copies, for comparing the copies."""
    clients = () if configuration.format >= NEWEST_FORMAT else configuration.clients
    return msgspec.structs.replace(configuration.anew("0" * 32, restored=False), clients=clients)


def load_configuration(folder: Path) -> ClusterConfiguration:
    """Load a folder's `cluster.toml`. No private key is needed."""
    return load_configuration_file(folder / CLUSTER_FILE)


def load_configuration_file(path: Path) -> ClusterConfiguration:
    """Load a cluster configuration from a file of any name."""
    return _load(path, ClusterConfiguration, _COPY_REMEDY)


def _load(path: Path, kind: type[_Loaded], remedy: str) -> _Loaded:
    try:
        content: dict[str, Any] = tomllib.loads(_read_text(path))
    except tomllib.TOMLDecodeError as error:
        raise ConfigurationError(f"{path} is not TOML: {error}; {remedy}") from None
    except (RecursionError, ValueError) as error:  # too deeply nested, or a number with thousands of digits
        raise ConfigurationError(f"{path} cannot be read: {error}; {remedy}") from None
    written = content.get("format")
    if isinstance(written, int) and written > NEWEST_FORMAT:
        raise ConfigurationError(
            f"{path} has format {written}; this version of Quorate reads formats 1 to {NEWEST_FORMAT}: "
            "use a newer version"
        )
    if kind is ClusterConfiguration and written == 1:
        content.setdefault("state_format", 1)
    if kind is ClusterConfiguration and isinstance(settings := content.setdefault("settings", {}), dict):
        settings.setdefault("durability", DEFAULT_DURABILITY)
    try:
        return msgspec.convert(content, kind)
    except msgspec.ValidationError as error:
        raise ConfigurationError(f"{path}: {_describe(error)}; {remedy}") from None
    except ConfigurationError as error:
        raise ConfigurationError(f"{path}: {error}") from None


def _describe(error: msgspec.ValidationError) -> str:
    """Reword a msgspec error: put the field first, and explain name patterns in words."""
    what, separator, where = str(error).partition(" - at `$.")
    for pattern in (CLIENT_NAME, MEMBER_NAME):
        what = what.replace(f"Expected `str` matching regex {pattern!r}", NAME_RULE)
    return f"{where.rstrip('`')}: {what}" if separator else what


def load_key(path: Path, passphrase_of: PassphraseSource | None = None) -> KeyPair:
    """Load a private key. By default its passphrase comes from the environment."""
    return KeyPair(read_seed(path, passphrase_of))


def identify(folder: Path, *, decrypt: bool = False) -> FolderIdentity:
    """Identify a folder's owner by its private key, or by the public files if the key is unreadable.

    Decrypting is slow, so an encrypted key is read only with *decrypt*, with the passphrase of the environment.
    """
    with suppress(OSError):  # reported when the folder is loaded
        if not folder.exists() or is_empty(folder):
            return FolderIdentity("absent")
    public_key, has_private_key = _public_key(folder, decrypt), (folder / KEY_FILE).exists()
    has_left = (folder / LEFT_FILE).exists()
    if has_left and has_private_key:
        # After a crash between writing `left` and replacing `cluster.toml`, a quorum may still need this replica.
        with suppress(ConfigurationError):
            has_left = all(one.public_key != public_key for one in load_configuration(folder).replicas)
    is_replica = (folder / REPLICA_FILE).exists()
    return FolderIdentity("left" if has_left else "present", is_replica, public_key, has_private_key)


def _public_key(folder: Path, decrypt: bool) -> str | None:
    with suppress(ConfigurationError):
        if decrypt or not is_encrypted(folder / KEY_FILE):
            return load_key(folder / KEY_FILE).public_key.hex()
    with suppress(ConfigurationError):
        for path in (folder / MEMBER_FILE, folder / LEFT_FILE):  # `left` may be a predecessor's
            if path.exists():
                return _load(path, Member, "restore its copy").public_key
        # A replica that `quorate init` made is named after its first id.
        own, name = load_configuration(folder), f"replica-{load_replica_settings(folder).replica_id}"
        return next((one.public_key for at, one in enumerate(own.replicas) if own.name_of(at) == name), None)
    return None


def _remedy_for_missing(path: Path) -> str:
    """Suggest a remedy for a missing file, depending on whether its folder looks like a member's."""
    if path.name == REPLICA_FILE and not path.parent.absolute().name.startswith("replica"):
        return "this is no replica's folder: name one, such as replica-0; or the file is lost: restore it"
    if path.name == REPLICA_FILE:
        return "restore it: it says which replica this is"
    if any((path.parent / name).exists() for name in (MEMBER_FILE, CLIENT_FILE)):
        return "`quorate join` gives a new folder this file; if it was lost, copy it from another member"
    if any((path.parent / name).exists() for name in (KEY_FILE, REPLICA_FILE)):
        return "copy the file from another member: all have the same"
    return "`quorate init` makes the folders of a cluster, `quorate up` makes them and starts it; then name that folder"


def _read_text(path: Path) -> str:
    try:
        return read_text(path, "restore its copy")
    except FileNotFoundError:
        shown = path if len(path.parts) > 1 else path.absolute()  # for `.`, a bare file name would not help
        raise ConfigurationError(f"{shown} does not exist; {_remedy_for_missing(path)}") from None
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}") from error
