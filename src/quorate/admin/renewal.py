"""Resets a cluster to a new, empty incarnation (`quorate up`, `quorate init --renew`), and renews certificates."""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from quorate.admin import added_clients
from quorate.admin.founding import certify_self
from quorate.admin.newcomers import retiring_former
from quorate.admin.ui import UI
from quorate.auth.certificates import (
    AUTHORITY_FILE,
    CERTIFICATE_FILE,
    MEMBER_DAYS,
    Authority,
    open_authority,
    renew_certificate,
)
from quorate.auth.files import new_folder, write_new
from quorate.auth.keyfile import is_encrypted, new_salt, read_seed, render_key
from quorate.auth.keys import SEED_BYTES
from quorate.backup.installation import write_clients
from quorate.backup.revocations import describe_admitted, note_revocations, revocations_known_to
from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError
from quorate.folders.folder import (
    CLIENT_FOLDER,
    CLUSTER_FILE,
    KEY_FILE,
    ClusterFolder,
    identify,
    load_client,
    load_cluster,
    load_configuration,
    load_key,
    renew_incarnation,
)
from quorate.host.manual import MANUAL
from quorate.host.writing import replace_file
from quorate.runtime.disk.durability import forget_storage
from quorate.runtime.lifetime import forget_start, hold_folder

_FOUND_ANEW: Final = f"found a new cluster with new keys ({MANUAL}/operations/founding.md)"


def remedy_for(configuration: ClusterConfiguration) -> str:
    """Return instructions for an operator whose cluster has stopped because too many replicas lost their votes."""
    if configuration.has_dealer:
        restore = (
            "copy the folders that they ran from into `rescued`, and run `quorate backup rescued/replica-* FILE` and "
            f"`quorate restore FILE DIR --replace` ({MANUAL}/operations/trouble.md)"
        )
        anew = (
            "start it anew, empty: run `quorate init DIR --renew` and copy the files as it says (for such a cluster "
            "`quorate up` does that)"
        )
    else:
        restore, anew = f"and follow disaster recovery ({MANUAL}/operations/founding.md)", _FOUND_ANEW
    return (
        f"keep every replica's folder as it is: the others may hold all data. Stop all replicas, {restore}. "
        f'Only if no folder holds anything, as with durability = "memory", {anew}'
    )


def start_new_history(cluster: ClusterFolder, ui: UI) -> ClusterFolder:
    """Reset *cluster* to a new, empty incarnation, discarding the replicas' storage. All replicas must be stopped."""
    with retiring_former(cluster.path):
        renewed = renew_incarnation(_without_revoked(cluster, ui))
    for folder in cluster.replicas():
        forget_start(folder)
        forget_storage(folder)
    return renewed


def _without_revoked(cluster: ClusterFolder, ui: UI) -> ClusterFolder:
    """Remove the revoked clients from the initial access table, in every member's file."""
    revoked, doubts = revocations_known_to(cluster.client())
    ui.accept(doubts)
    if load_client(cluster.client(), ui.passphrase)[0].public_key in revoked:
        raise ConfigurationError(f"{cluster.client()} was revoked, for good: make a new cluster in another folder")
    note_revocations(cluster.client(), revoked)
    clients = tuple(one for one in cluster.configuration.clients if bytes.fromhex(one.public_key) not in revoked)
    if clients != cluster.configuration.clients:
        cluster = cluster._replace(configuration=replace(cluster.configuration, clients=clients))
        try:
            write_clients(cluster)
        except OSError as error:
            raise ConfigurationError(f"{cluster.path} cannot be written: {error.strerror}") from error
    return cluster


def renew(directory: Path, ui: UI) -> None:
    """Reset the cluster in *directory* to an empty state, and list the files to distribute. Fails if it is running."""
    if (directory / CLUSTER_FILE).exists() and not load_configuration(directory).has_dealer:
        raise ConfigurationError(f"no single member can reset this cluster: to begin empty, {_FOUND_ANEW}")
    cluster = load_cluster(directory, ui.passphrase)
    with ExitStack() as stack:
        for folder in (directory, *cluster.replicas()):
            stack.enter_context(hold_folder(folder))
        cluster = start_new_history(cluster, ui)
    ui.tell(f"{directory} has a new incarnation, which starts empty; keys, addresses and settings are as they were")
    ui.tell(describe_admitted(cluster.configuration.grants()))
    _explain(cluster, ui)


def _explain(cluster: ClusterFolder, ui: UI) -> None:
    ui.tell(f"Stop every replica and client, then copy the new {CLUSTER_FILE} over the old one on each machine:")
    for replica_id, (folder, member) in enumerate(zip(cluster.replicas(), cluster.configuration.replicas, strict=True)):
        ui.tell(f"  {folder / CLUSTER_FILE}  to {member.host}, into the folder of replica {replica_id}")
    ui.tell(f"  {cluster.client() / CLUSTER_FILE}  to wherever a client or a gateway runs, into the client's folder")
    ui.tell("and start them. Members with the old file are refused.")


def renew_certificates(directory: Path, clients: Sequence[Path], ui: UI) -> None:
    """Issue new certificates for the cluster in *directory* and the folders *clients*, and say where to copy them.

    In a cluster without a dealer, *directory* is one member's folder, and its certificate is self-signed.
    """
    if (directory / CLUSTER_FILE).exists() and not (directory / CLIENT_FOLDER).is_dir():
        _renew_own_certificate(directory, load_configuration(directory), ui)
        return
    cluster = load_cluster(directory, ui.passphrase, needs_all=False)
    if cluster.configuration.settings.transport != "tls":
        raise ConfigurationError(f"{directory} holds a cluster without TLS, which needs no certificates")
    _create_first_authority(cluster, ui)
    authority = open_authority(cluster.authority(), read_seed(cluster.authority() / KEY_FILE, ui.passphrase))
    here = [member for member in cluster.members() if identify(member[0]).is_present]
    _install_authority(authority, cluster, [folder for folder, _, _ in here], clients, ui)
    for folder, _, _ in here:
        authority.refuse_unless_believed(folder / AUTHORITY_FILE)
    named = [added_clients.open_client(folder, authority, ui.passphrase) for folder in clients]
    try:
        _renew_authority(authority, cluster.authority(), ui)
        for folder, name, host in here:
            renew_certificate(folder, authority, name, host, load_key(folder / KEY_FILE, ui.passphrase))
        others = _issue_for_replicas_elsewhere(cluster, authority)
        others += [
            (path, f"client {name}") for path, name in added_clients.renew(cluster, authority, named, ui.passphrase)
        ]
    except OSError as error:
        raise ConfigurationError(
            f"{directory}: a certificate cannot be written: {error.strerror}; repeat the command to finish"
        ) from error
    ui.tell(f"{directory} has new certificates, signed by {cluster.authority()}")
    ui.tell(f"Copy {CERTIFICATE_FILE} of each folder over the old one, one member after the other:")
    for folder, name, host in here:
        ui.tell(f"  {folder}  {name}" + ("" if host is None else f" at {host}"))
    for path, name in others:
        ui.tell(f"  {path}  {name}" + ("" if path.name == CERTIFICATE_FILE else f"; name it {CERTIFICATE_FILE} there"))
    ui.tell(f"The authority ends on {authority.expires.date()}: copy {AUTHORITY_FILE} too, where it is older.")
    ui.tell(f"If `quorate member list {directory}` shows other replicas, give this command again after it.")
    ui.tell("If `quorate client list` shows other clients, give their folders with --client.")
    ui.tell("Running members use it for new connections, without a restart.")


def _renew_authority(authority: Authority, folder: Path, ui: UI) -> None:
    """Renew the certificate of an authority that would end before the certificates that it signs. Raises OSError."""
    if not authority.is_valid_for(MEMBER_DAYS):
        authority.renew()
        authority.update_in(folder / AUTHORITY_FILE)
        ui.tell(f"{folder} has a new certificate, with the same key: copy its {AUTHORITY_FILE} to every member too")


def _create_first_authority(cluster: ClusterFolder, ui: UI) -> None:
    """Create a certificate authority for a cluster that is enabling TLS, unless it has one here or elsewhere."""
    if cluster.authority().exists() or any(cluster.path.glob(f"*/{AUTHORITY_FILE}")):
        return
    seed, client_key = secrets.token_bytes(SEED_BYTES), cluster.client() / KEY_FILE
    passphrase = ui.passphrase(client_key) if is_encrypted(client_key) else None
    with new_folder(cluster.authority(), KEY_FILE) as folder:
        write_new(folder / AUTHORITY_FILE, Authority(seed).pem, 0o644)
        write_new(folder / KEY_FILE, render_key(seed, passphrase, new_salt()), 0o600)
    ui.tell(f"{cluster.authority()} is a new certificate authority: copy its {AUTHORITY_FILE} to every member too")


def _install_authority(
    authority: Authority, cluster: ClusterFolder, members: list[Path], clients: Sequence[Path], ui: UI
) -> None:
    """Write the certificate of *authority* to each of this cluster's folders that has no `authority.pem` yet."""
    own = [one for one in clients if load_client(one, ui.passphrase)[1].cluster_id == cluster.configuration.cluster_id]
    for folder in (*members, *own):
        if not (folder / AUTHORITY_FILE).exists():
            replace_file(folder / AUTHORITY_FILE, authority.pem, 0o644)


def _issue_for_replicas_elsewhere(cluster: ClusterFolder, authority: Authority) -> list[tuple[Path, str]]:
    """Make a certificate for each replica that has joined from another machine. Returns the files, with the names of
    their replicas. Raises OSError."""
    place, issued = cluster.authority() / "replicas", []
    for folder, name, host in cluster.members():
        if not identify(folder).is_present:
            place.mkdir(mode=0o700, exist_ok=True)
            replace_file(path := place / f"{folder.name}.pem", authority.issue(name, host, None), 0o600)
            issued.append((path, f"{name} at {host}"))
    return issued


def _renew_own_certificate(folder: Path, configuration: ClusterConfiguration, ui: UI) -> None:
    if configuration.settings.transport != "tls":
        raise ConfigurationError(f"{folder} belongs to a cluster without TLS, which needs no certificates")
    if configuration.has_dealer:
        raise ConfigurationError(f"an authority signs for {folder}: name the folder that `quorate init` made")
    try:
        certify_self(folder, load_key(folder / KEY_FILE, ui.passphrase), configuration, "member")
    except OSError as error:
        raise ConfigurationError(f"{folder}: a certificate cannot be written: {error.strerror}") from error
    ui.tell(f"{folder} has a new certificate. New connections use it, without a restart.")
