"""Creates the folders of a new cluster or client. `quorate.folders.folder` describes and loads them."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec

from quorate.auth.certificates import AUTHORITY_FILE, Authority, write_certificate
from quorate.auth.files import is_free, new_folder, write_new
from quorate.auth.keyfile import new_salt, render_key
from quorate.auth.keys import SEED_BYTES, KeyPair
from quorate.config import (
    FORMAT,
    ClientEntry,
    ClusterConfiguration,
    Member,
    Settings,
    new_settings,
)
from quorate.errors import ConfigurationError
from quorate.folders.cluster_file import render_configuration
from quorate.folders.folder import (
    APPLICATION_FOLDER,
    CLIENT_FOLDER,
    CLUSTER_FILE,
    KEY_FILE,
    REPLICA_FILE,
    ClusterFolder,
)
from quorate.messages.protocol import REPLICAS_MAX


def create_cluster(
    directory: Path,
    addresses: Sequence[tuple[str, int]],
    service: str,
    settings: Settings | None = None,
    passphrase: str | None = None,
    has_application: bool = False,
) -> ClusterFolder:
    """Create the folders of a new cluster, with one replica per address. A failure leaves nothing behind.

    *settings* default to `new_settings()`. With a *passphrase* all private keys are encrypted with it.
    """
    if not 1 <= len(addresses) <= REPLICAS_MAX:
        raise ConfigurationError(f"a cluster has 1 to {REPLICAS_MAX} replicas, not {len(addresses)}")
    if len(set(addresses)) != len(addresses):
        raise ConfigurationError("two replicas share an address; give each a port of its own")
    seeds = [secrets.token_bytes(SEED_BYTES) for _ in addresses]
    names = (CLIENT_FOLDER, APPLICATION_FOLDER) if has_application else (CLIENT_FOLDER,)
    clients = {name: secrets.token_bytes(SEED_BYTES) for name in names}
    configuration = ClusterConfiguration(
        cluster_id=secrets.token_hex(16),
        incarnation=secrets.token_hex(16),
        service=service,
        replicas=tuple(
            Member(host, port, KeyPair(seed).public_key.hex())
            for (host, port), seed in zip(addresses, seeds, strict=True)
        ),
        clients=tuple(ClientEntry(name, KeyPair(clients[name]).public_key.hex(), name == names[0]) for name in names),
        settings=settings or new_settings(),
    )
    cluster = ClusterFolder(directory, configuration)
    _refuse_existing(directory)
    _make_whole(cluster, [*seeds, *clients.values()], passphrase)
    return cluster


def create_client(
    folder: Path,
    configuration: ClusterConfiguration,
    entry: ClientEntry,
    passphrase: str | None = None,
    certify: Callable[[Path, KeyPair], None] | None = None,
) -> ClientEntry:
    """Create a client folder with a new key pair, and return *entry* with the public key filled in.

    Its `cluster.toml` lists only this client: the others are in the replicated access table. With TLS, *certify* writes
    the certificate.
    """
    key_pair = KeyPair(seed := secrets.token_bytes(SEED_BYTES))
    entry = msgspec.structs.replace(entry, public_key=key_pair.public_key.hex())
    text = render_configuration(msgspec.structs.replace(configuration, clients=(entry,)))

    _refuse_existing(folder)
    with new_folder(folder, last=CLUSTER_FILE) as temporary:
        write_new(temporary / KEY_FILE, render_key(seed, passphrase, new_salt()), 0o600)
        write_new(temporary / CLUSTER_FILE, text, 0o644)
        if certify is not None:
            certify(temporary, key_pair)
    return entry


def _refuse_existing(directory: Path) -> None:
    if not is_free(directory):
        raise ConfigurationError(
            f"{directory} exists and is not an empty folder; choose another, or remove it yourself"
        )


def _make_whole(cluster: ClusterFolder, seeds: Sequence[bytes], passphrase: str | None) -> None:
    text = render_configuration(cluster.configuration)

    with new_folder(cluster.path, last=CLIENT_FOLDER) as temporary:
        made = cluster._replace(path=temporary)
        salt = new_salt()
        for client in cluster.configuration.clients:
            (temporary / client.name).mkdir()
        for (folder, _, _), seed in zip(made.members(), seeds, strict=True):
            _make_folder(folder, render_key(seed, passphrase, salt))
            write_new(folder / CLUSTER_FILE, text, 0o644)
        for replica_id, folder in enumerate(made.replicas()):
            write_new(folder / REPLICA_FILE, _render_replica_settings(replica_id), 0o644)
        if cluster.configuration.settings.transport == "tls":
            seed = secrets.token_bytes(SEED_BYTES)
            authority = Authority(seed)
            _make_folder(made.authority(), render_key(seed, passphrase, salt))
            write_new(made.authority() / AUTHORITY_FILE, authority.pem, 0o644)
            for (folder, name, host), seed in zip(made.members(), seeds, strict=True):
                write_certificate(folder, authority, name, host, KeyPair(seed))


def _make_folder(folder: Path, key: str) -> None:
    folder.mkdir(exist_ok=True)
    folder.chmod(0o700)
    write_new(folder / KEY_FILE, key, 0o600)


def _render_replica_settings(replica_id: int) -> str:
    return (
        f"# What this replica alone has.\nformat = {FORMAT}\nreplica_id = {replica_id}\n"
        '# listen_host = "0.0.0.0"  # what to bind, where it is not the host that the others know this replica by\n'
    )
