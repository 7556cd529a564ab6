"""Folder updates for membership changes: create a newcomer's folder, save the new configuration, and destroy a removed
replica's key.

FOLDER/member.toml   the public part of a replica that was made by itself: its name, address and key
FOLDER/client.toml   that of a client: its name and key
FOLDER/left          it is no member any more; the file has its last address
"""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec
import tomli_w

from quorate.auth.chain import must_leave
from quorate.auth.files import is_free, new_folder, write_new
from quorate.auth.keyfile import new_salt, render_key
from quorate.auth.keys import SEED_BYTES, KeyPair
from quorate.config import NEWEST_FORMAT, ClientEntry, ClusterConfiguration, Member
from quorate.errors import ConfigurationError
from quorate.folders.folder import (
    CLIENT_FILE,
    CLUSTER_FILE,
    KEY_FILE,
    LEFT_FILE,
    MEMBER_FILE,
    REPLICA_FILE,
    ReplicaFolder,
    identify,
    is_behind,
    load_configuration,
    render_configuration,
)
from quorate.host import system
from quorate.host.folder_sync import sync_folder
from quorate.host.writing import replace_file

NO_KEY: Final = "0" * 64
"""Placeholder for a public key that is not generated yet."""
_REPLICA_SETTINGS = (
    f"# What this replica alone has. Its id is its key's place in {CLUSTER_FILE}.\nformat = {NEWEST_FORMAT}\n"
    '# listen_host = "0.0.0.0"  # what to bind, where it is not the host that the others know this replica by\n'
)


def create_member(
    folder: Path,
    wanted: Member,
    configuration: ClusterConfiguration | None,
    passphrase: str | None = None,
    certify: Callable[[Path, KeyPair], None] | None = None,
) -> Member:
    """Create a replica folder with a new key pair, and return *wanted* with the public key filled in. With TLS,
    *certify* writes the certificate."""
    with _with_new_key(folder, passphrase, REPLICA_FILE) as (temporary, key_pair):
        member = msgspec.structs.replace(wanted, public_key=key_pair.public_key.hex())
        write_new(temporary / MEMBER_FILE, _render_member(member), 0o644)
        write_new(temporary / REPLICA_FILE, _REPLICA_SETTINGS, 0o644)
        if configuration is not None:
            write_new(temporary / CLUSTER_FILE, render_configuration(configuration), 0o644)
        if certify is not None:
            certify(temporary, key_pair)
    return member


def prepare_client(folder: Path, name: str, passphrase: str | None = None, owner: str = "") -> ClientEntry:
    """Make the folder of a client that belongs to no cluster yet."""
    with _with_new_key(folder, passphrase, CLIENT_FILE) as (temporary, key_pair):
        public = {"name": name, "public_key": key_pair.public_key.hex()} | ({"owner": owner} if owner else {})
        text = "# A client of a Quorate cluster. This file is public.\n" + tomli_w.dumps(public)
        write_new(temporary / CLIENT_FILE, text, 0o644)
    return ClientEntry(name, public["public_key"], owner=owner)


@contextmanager
def _with_new_key(folder: Path, passphrase: str | None, last: str) -> Iterator[tuple[Path, KeyPair]]:
    if not is_free(folder):
        raise ConfigurationError(f"{folder} exists and is not an empty folder; choose another, or remove it yourself")
    seed = secrets.token_bytes(SEED_BYTES)
    with new_folder(folder, last) as temporary:
        write_new(temporary / KEY_FILE, render_key(seed, passphrase, new_salt()), 0o600)
        yield temporary, KeyPair(seed)
        sync_folder(temporary)


def _render_member(member: Member) -> str:
    return "# A replica of a Quorate cluster. This file is public.\n" + tomli_w.dumps(msgspec.to_builtins(member))


def save_configuration(folder: Path, configuration: ClusterConfiguration) -> None:
    """Replace `cluster.toml` if *configuration* is newer and of the same incarnation. A lock keeps concurrent processes
    from rolling it back. Raises OSError and ConfigurationError."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        system.lock_file(descriptor)
        present = load_configuration(folder)
        if is_behind(present, configuration):
            text = render_configuration(msgspec.structs.replace(configuration, clients=present.clients))
            replace_file(folder / CLUSTER_FILE, text, 0o644)
    finally:
        os.close(descriptor)


def enter(folder: ReplicaFolder, configuration: ClusterConfiguration) -> ReplicaFolder:
    """Persist a replica's move to a later configuration. It never runs an earlier one afterwards."""
    entered = folder._replace(configuration=configuration)
    try:
        if must_leave(folder.key_pair.public_key, folder.configuration, configuration):
            mark_left(folder.path, folder.member)
        _mend_configuration(folder)
        save_configuration(folder.path, configuration)
    except OSError as error:
        raise ConfigurationError(
            f"{folder.path / CLUSTER_FILE} cannot be replaced: {error.strerror}; the cluster has a new configuration, "
            "which the replica has to store: make the folder writable, or copy the file from another replica"
        ) from error
    if load_configuration(folder.path).voting_domain() != configuration.voting_domain():
        raise ConfigurationError(f"{folder.path / CLUSTER_FILE} was changed while the replica ran: start it again")
    if folder.is_member and entered.is_member and entered.member != folder.member:
        with suppress(OSError):  # a member does not need the address in it
            if (folder.path / MEMBER_FILE).exists():
                replace_file(folder.path / MEMBER_FILE, _render_member(entered.member), 0o644)
    return entered


def _mend_configuration(folder: ReplicaFolder) -> None:
    """Put back the `cluster.toml` that a replica runs with, if a bad edit has made it unreadable. Raises OSError."""
    try:
        load_configuration(folder.path)
    except ConfigurationError:
        replace_file(folder.path / CLUSTER_FILE, render_configuration(folder.configuration), 0o644)


def mark_left(folder: Path, member: Member) -> None:
    """Write the `left` marker of a removed replica. Raises OSError."""
    replace_file(folder / LEFT_FILE, _render_member(member), 0o644)


def forget_left(folder: ReplicaFolder) -> None:
    """Remove a stale `left` marker from a current member's folder, so that operators do not delete the folder.

    The marker comes from an earlier replica in that folder, or from an interrupted change. `enter` writes it again if
    that change completes.
    """
    if folder.is_member:
        with suppress(OSError):
            (folder.path / LEFT_FILE).unlink()


def destroy_key(folder: Path, member: Member) -> None:
    """Write a removed replica's `left` marker, then overwrite and delete its private key.

    Raises ConfigurationError if the key is not that of *member*. Copies may survive in old disk blocks and in backups.
    """
    path = folder / KEY_FILE
    if identify(folder, decrypt=True).public_key != member.public_key:
        raise ConfigurationError(f"this replica has left the cluster; {path} is another replica's key, and is kept")
    try:
        if not (folder / LEFT_FILE).exists():
            mark_left(folder, member)
        if not path.is_symlink():
            path.chmod(0o600)
            with path.open("r+b") as file:
                file.write(bytes(path.stat().st_size))
                file.flush()
                system.sync_file(file.fileno())
        path.unlink()
        sync_folder(folder)
    except OSError as error:
        raise ConfigurationError(
            f"this replica has left the cluster, but {path} cannot be destroyed: {error.strerror}; do that yourself"
        ) from error
