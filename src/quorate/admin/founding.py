"""Founds a cluster without a trusted dealer (docs/operations/founding.md). Each member generates its own private key,
and anyone can assemble `cluster.toml` from the members' public files.

The cluster id is derived from the file's contents, and the incarnation from the fingerprint. So whoever assembles the
file cannot alter it without changing the fingerprint.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path
from typing import Final

import tomli_w
from msgspec.structs import replace

from quorate import features
from quorate.auth.certificates import public_authority, write_certificate
from quorate.auth.chain import follow
from quorate.auth.keys import KeyPair, exchange_form
from quorate.backup.certificate import fingerprint, is_signed
from quorate.backup.witnesses import witnesses_needed
from quorate.config import NEWEST_FORMAT, ClientEntry, ClusterConfiguration, Member, Settings, check_approvals
from quorate.errors import AuthenticationFailed, ConfigurationError
from quorate.folders.folder import CLUSTER_FILE, ENDORSED_FILE, ReplicaFolder, render_configuration
from quorate.host.writing import replace_file
from quorate.net.framing import frame_bytes_max_of

_NO_ID: Final = "0" * 32


def assemble(
    replicas: Sequence[Member],
    administrators: Sequence[ClientEntry],
    service: str,
    settings: Settings,
    approvals: int,
    class_version: str = "",
) -> ClusterConfiguration:
    """The first configuration of a cluster. The order of the members does not matter."""
    if approvals > len(administrators):
        raise ConfigurationError(f"{approvals} approvals need as many administrators, not {len(administrators)}")
    for what, values in (
        ("replicas have the same name", [one.name for one in replicas]),
        ("replicas have the same address", [(one.host, one.port) for one in replicas]),
        ("administrators have the same name", [one.name for one in administrators]),
    ):
        if len(set(values)) < len(values):
            raise ConfigurationError(f"two {what}: name each file once, and create one of the two again")
    for name, key in (
        *((one.name, one.public_key) for one in replicas),
        *((one.name, one.public_key) for one in administrators),
    ):
        try:
            exchange_form(bytes.fromhex(key))
        except AuthenticationFailed:
            raise ConfigurationError(f"the key of {name} is not a valid public key: have its file sent again") from None
    configuration = ClusterConfiguration(
        cluster_id=_NO_ID,
        incarnation=_NO_ID,
        service=service,
        replicas=tuple(sorted(replicas, key=lambda one: one.name)),
        clients=tuple(replace(one, administrator=True) for one in sorted(administrators, key=lambda one: one.name)),
        settings=settings,
        format=NEWEST_FORMAT,
        approvals=approvals,
        has_dealer=False,
        class_version=class_version,
    )
    check_approvals(configuration.grants(), approvals)
    frame_bytes_max_of(configuration)
    return with_its_ids(configuration)


def with_its_ids(configuration: ClusterConfiguration) -> ClusterConfiguration:
    """Derive the cluster id and incarnation from the configuration's contents.

    A restored cluster keeps its id; the digest of its first checkpoint covers the administrators.
    """
    if configuration.beginning is None:
        blank = replace(configuration, cluster_id=_NO_ID, incarnation=_NO_ID)
        configuration = replace(blank, cluster_id=sha256(b"quorate founding" + blank.as_json()).hexdigest()[:32])
    incarnation = sha256(b"quorate incarnation" + fingerprint(configuration).encode()).hexdigest()[:32]
    return replace(configuration, incarnation=incarnation)


def as_founded(configuration: ClusterConfiguration) -> ClusterConfiguration | None:
    """Return the founding configuration, or None if the signed chain does not lead from it to *configuration*."""
    first = configuration.first()
    if first is None or fingerprint(follow(first, configuration.chain)) != fingerprint(configuration):
        return None
    return first


def first_of(configuration: ClusterConfiguration, path: Path) -> ClusterConfiguration:
    """Return the cluster's initial configuration. Raises ConfigurationError if the file at *path* does not prove it."""
    if (first := as_founded(configuration)) is None:
        raise ConfigurationError(
            f"{path} is from after a change, and does not show how the cluster began: use the file of a member who has "
            "not edited it, or begin with the file that `quorate found` wrote"
        )
    return first


def with_present_addresses(first: ClusterConfiguration, present: ClusterConfiguration) -> ClusterConfiguration:
    """Return the founding configuration with the current addresses, for a replica that starts late.

    Started in a later configuration, the replica would be treated as having lost its stored votes, and with old
    addresses it might not learn of the changes.
    """
    addresses = {one.public_key: {"host": one.host, "port": one.port} for one in present.replicas}
    replicas = tuple(replace(one, **addresses.get(one.public_key, {})) for one in first.replicas)
    return replace(first, replicas=replicas, founded_with=present.founded_with)


def refuse_unless_assembled(configuration: ClusterConfiguration, path: Path) -> None:
    """Raise ConfigurationError unless the file is as `quorate found` wrote it."""
    if _assembled_again(configuration) != configuration:
        raise ConfigurationError(
            f"{path} is not as `quorate found` wrote it: use a founder's copy, or assemble it again, and do not edit it"
        )


def _assembled_again(file: ClusterConfiguration) -> ClusterConfiguration | None:
    """Rebuild *file* from only the fields that `quorate join` displays. Return None if they are invalid."""
    administrators = [ClientEntry(one.name, one.public_key, owner=one.owner) for one in file.clients]
    try:
        again = assemble(file.replicas, administrators, file.service, file.settings, file.approvals, file.class_version)
    except ConfigurationError:
        return None
    if file.beginning is not None:
        again = replace(again, cluster_id=file.cluster_id, restored=True, beginning=file.beginning)
    # A later release opens the file too, and would itself write newer formats.
    formats = {"format": max(file.format, 3), "state_format": max(file.state_format, features.APPROVALS)}
    return with_its_ids(replace(again, endorsements=file.endorsements, **formats))


def _statement(old: ClusterConfiguration, new: ClusterConfiguration) -> bytes:
    return b"quorate endorsement" + old.domain() + new.domain() + bytes.fromhex(fingerprint(new))


def refuse_former_replicas(
    old: ClusterConfiguration, replicas: Sequence[Member], earlier: Sequence[Member] = ()
) -> None:
    """Raise ConfigurationError if *replicas* include the key of a removed replica, which may have been stolen.

    *earlier* lists the replicas from before a restore, which the configuration chain of *old* does not record.
    """
    former = {one.public_key for one in (*old.former_replicas(), *earlier)} - {one.public_key for one in old.replicas}
    if names := ", ".join(one.name for one in replicas if one.public_key in former):
        raise ConfigurationError(f"this key of {names} has left the cluster: `quorate member prepare` makes a new one")


def endorse(folder: ReplicaFolder, successor: ClusterConfiguration) -> ClusterConfiguration:
    """Return *successor*, a restored cluster's configuration, with this replica's signed endorsement added.

    The replica never runs the old cluster again, and endorses no other successor. Raises OSError and
    ConfigurationError.
    """
    path, old = folder.path / ENDORSED_FILE, folder.configuration
    text = tomli_w.dumps({"ended": old.incarnation, "successor": fingerprint(successor)})
    if folder.has_endorsed and path.read_text(encoding="utf-8", errors="replace") != text:
        raise ConfigurationError(
            f"{folder.path} has endorsed another file, and two clusters must not follow one. If nobody has restored "
            f"by that file, and nobody will, remove {path}"
        )
    replace_file(path, text, 0o644)
    signature = folder.key_pair.sign(_statement(old, successor))
    return replace(successor, endorsements=successor.endorsements | {folder.member.public_key: signature.hex()})


def endorsers(old: ClusterConfiguration, new: ClusterConfiguration) -> list[str]:
    """Return the names of the replicas of *old* that have validly endorsed *new* as its successor."""
    statement, signatures = _statement(old, new), new.endorsements
    return [
        old.name_of(at)
        for at, key in enumerate(one.public_key for one in old.replicas)
        if key in signatures and is_signed(bytes.fromhex(key), statement, bytes.fromhex(signatures[key]))
    ]


def endorsements_needed(old: ClusterConfiguration) -> int:
    """Return the number of old replicas that must endorse a successor.

    The number exceeds f, so at least one endorser is correct, and the other replicas are too few to revive the old
    cluster.
    """
    return witnesses_needed(old.replica_count)


def refuse_unless_successor(old: ClusterConfiguration, new: ClusterConfiguration, path: Path) -> None:
    """Raise ConfigurationError unless *new* follows from *old* by a signed chain, or has enough endorsements."""
    if old.domain() == new.domain():
        if follow(old, new.chain).identity() != new.identity():
            raise ConfigurationError(
                f"{path} does not follow from the configuration that this folder has. After hundreds of changes its "
                f"chain does not reach back so far: if you trust the file, move the folder's {CLUSTER_FILE} away first"
            )
    elif new.beginning is None or new.cluster_id != old.cluster_id:
        raise ConfigurationError(
            f"{path} belongs to another cluster or incarnation than this folder. If you mean that, move the folder's "
            f"{CLUSTER_FILE} away first"
        )
    elif len(signed := endorsers(old, first_of(new, path))) < endorsements_needed(old):
        raise ConfigurationError(
            f"{path} is endorsed by {len(signed)} of the old replicas, and needs {endorsements_needed(old)}: their "
            "owners run `quorate endorse`, and replicas that have left do not count. If the members have changed "
            f"since this folder was used or the backup was made, the folder first needs the old cluster's last "
            f"{CLUSTER_FILE}: copy it in if it has none, and otherwise join it"
        )


def certify_self(folder: Path, key_pair: KeyPair, configuration: ClusterConfiguration, name: str) -> None:
    """Give the owner of a folder a new TLS certificate, in a cluster without a dealer. Raises OSError."""
    if configuration.settings.transport == "tls":
        write_certificate(folder, public_authority(configuration.cluster_id), name, None, key_pair)


def install(folder: Path, configuration: ClusterConfiguration) -> None:
    """Write *configuration* to the folder's `cluster.toml`. Raises OSError."""
    replace_file(folder / CLUSTER_FILE, render_configuration(configuration), 0o644)
