"""`quorate found` and `quorate join`: cluster setup without a trusted dealer (docs/operations/founding.md)."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import click
from msgspec.structs import asdict, replace

from quorate.admin import founding, refounding
from quorate.admin.certificates import certifier
from quorate.admin.standing import describe_group
from quorate.admin.versions import path_of, refuse_mistakes, staged_version
from quorate.auth.chain import follow
from quorate.auth.files import write_new
from quorate.auth.keys import KeyPair
from quorate.backup.certificate import fingerprint
from quorate.backup.classes import module_of
from quorate.backup.refounding import read_header
from quorate.backup.verification import configuration_at
from quorate.cli.client import KEY_DIGITS
from quorate.cli.common.directory import FolderCommand
from quorate.cli.common.options import json_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.signals import signals_as_ctrl_c
from quorate.cli.common.terminal import Terminal
from quorate.cli.settings import parse_setting
from quorate.client.changes import named_replicas, refuse_extremes
from quorate.config import Beginning, ClientEntry, ClusterConfiguration, Member, Settings, new_settings
from quorate.errors import ConfigurationError
from quorate.folders.folder import (
    CLIENT_FILE,
    CLIENT_FOLDER,
    CLUSTER_FILE,
    KEY_FILE,
    MEMBER_FILE,
    REPLICA_FILE,
    load_client,
    load_client_file,
    load_configuration,
    load_key,
    load_member,
    load_replica,
    render_configuration,
)
from quorate.folders.member_folders import enter
from quorate.host.own_command import own_name
from quorate.host.service_import import search_current_folder
from quorate.host.writing import is_stream
from quorate.messages.approvals import APPROVALS_MAX, majority_of
from quorate.net.handshake import Identity
from quorate.net.probe import probe
from quorate.net.tls import credentials_of
from quorate.runtime.disk.replay_conditions import refuse_other_classes
from quorate.runtime.lifetime import has_started, hold_folder
from quorate.services.loading import refuse_unenforceable, service_named, try_version
from quorate.services.registry import DEFAULT_SERVICE, has_versions

_path = click.Path(path_type=Path)


@click.command()
@click.argument("replicas", nargs=-1, required=True)
@click.option("--admin", "admins", multiple=True, required=True, type=_path, help="An administrator's client.toml.")
@click.option(
    "--approvals",
    type=click.IntRange(1, APPROVALS_MAX),
    help="Number of organisations that must approve a change.  [default: a majority]",
)
@click.option("--out", default=CLUSTER_FILE, show_default=True, type=_path, help="The output file.")
@click.option(
    "--service", type=service_named, metavar="TEXT", help="The service; see `quorate init`.  [default: redis]"
)
@click.option("--tls", is_flag=True, help="Encrypt links with TLS 1.3 instead. Each member signs its certificate.")
@click.option("--set", "changes", multiple=True, metavar="NAME=VALUE", help="A setting; the option may be repeated.")
@click.option("--backup", type=_path, help="Disaster recovery: begin with this backup, or this folder of increments.")
@click.option("--keys", type=_path, help="With --backup: a member's folder or cluster.toml to verify the backup with.")
@click.option("--certified", is_flag=True, help="With --backup: use only the quorum-signed checkpoint.")
@click.option("--skip", multiple=True, type=int, metavar="NUMBER", help="With --backup: do not execute this batch.")
@click.option("--adopt", is_flag=True, help="With --backup: use the current code, even if results differ.")
@json_option
def found(
    replicas: tuple[str, ...],
    admins: tuple[Path, ...],
    approvals: int | None,
    out: Path,
    service: str | None,
    tls: bool,
    changes: tuple[str, ...],
    as_json: bool,
    **source: Any,
) -> None:
    """Assemble a cluster.toml from public files. No private key is needed.

    REPLICAS are the member.toml files that `quorate member prepare` has made, and `quorate client prepare` makes the
    administrators' client.toml files. The same files and options give the same fingerprint. All members compare the
    fingerprint, and run `quorate join`.

    Each administrator is an organisation, unless several have one --owner. With several organisations, a majority must
    approve each change, and multi_party is on. --approvals and --set multi_party=false choose other rules.

    With --backup it starts disaster recovery for a cluster that has lost its quorum or its administrators. A replica
    that stays can be given by its name. Service and settings are the old ones, and administrators that are not named
    are revoked.

    \b
    Example:  quorate found oslo.toml riga.toml bern.toml lima.toml --admin a.toml --admin b.toml

    Exit codes: 0 written; 1 the backup is damaged or not vouched for; 2 a file or an option is wrong, or --out exists.
    """
    if out.exists() or is_stream(out):
        raise ConfigurationError(f"{out} exists, or is not a regular file: name another file with --out")
    origin = refounding.Origin(**source)
    old = _old_cluster(origin, service)
    members, clients = [_member(one, old) for one in replicas], list(map(load_client_file, admins))
    organisations = len({one.owner or one.name for one in clients})
    approvals = approvals or majority_of(organisations)
    settings = new_settings(multi_party=organisations > 1) if old is None else old.settings
    refuse_extremes(settings, wanted := dict(map(parse_setting, changes)), len(replicas))
    settings = replace(settings, **wanted | ({"transport": "tls"} if tls else {}))
    service = service or (DEFAULT_SERVICE if old is None else old.service)
    if old is None:
        clients = [replace(one, owner=one.owner or one.name) for one in clients]
        configuration = founding.assemble(
            members, clients, service, settings, approvals, _version_of(service, settings)
        )
    else:
        configuration = founding.assemble(members, clients, service, settings, approvals)
        with signals_as_ctrl_c():
            configuration = refounding.begin_with_backup(configuration, origin, out, Terminal(as_json))
    with writing(out):
        write_new(out, render_configuration(configuration), 0o644)
    show(configuration, as_json)
    if not as_json:
        step = f"join FOLDER {out}" if old is None else f"endorse FOLDER {out} --backup FILE"
        say(f"Compare the fingerprint with all others. Then each runs: {own_name()} {step} --fingerprint HEX")


def _version_of(service: str, settings: Settings) -> str:
    """Return the class version for a new cluster's fingerprint, or an empty string if there is none."""
    if not has_versions(service):
        return ""
    if module_of(service) is not None:
        refuse_unenforceable(service)
    if module_of(service) is None and not settings.multi_party:
        Terminal().warn(f"the module {service} is not in this folder, so the fingerprint does not cover its code")
        return ""
    try_version(service, path_of(service))
    refuse_mistakes(service)
    return staged_version(service)


def _old_cluster(origin: refounding.Origin, service: str | None) -> ClusterConfiguration | None:
    if origin.backup is None:
        if any(origin):
            raise ConfigurationError("--keys, --certified, --skip and --adopt are for --backup")
        return None
    if origin.keys is None or service is not None:
        raise ConfigurationError("--backup needs --keys, a folder of the old cluster, and has its own --service")
    known = configuration_at(origin.keys)  # it may have missed the last changes
    return follow(known, read_header(origin.backup, known.cluster_id).configuration.chain)


def _member(named: str, old: ClusterConfiguration | None) -> Member:
    """Resolve an argument as the name of an old replica, or else as the path of a `member.toml`."""
    path, replicas = Path(named), [] if old is None else named_replicas(old)
    former = set() if old is None else {one.public_key for one in old.former_replicas()}
    if (staying := next((one for one in replicas if one.name == named), None)) is not None:
        if (path / MEMBER_FILE).exists() and load_member(path).public_key not in (staying.public_key, *former):
            raise ConfigurationError(
                f"{named} is an old replica, and a folder here with another key: write ./{named} for the folder, "
                "or run this elsewhere for the old replica"
            )
        return staying
    member = load_member(path)
    if not member.name:
        raise ConfigurationError(f"{named}: a replica needs a name; `quorate member prepare` makes such a file")
    if old is not None:
        founding.refuse_former_replicas(old, [member])
        refounding.warn_of_other_address(old, member, named, Terminal())
    return member


def show(configuration: ClusterConfiguration, as_json: bool) -> None:
    """Print a configuration for review: members, non-default settings and fingerprint."""
    replicas, beginning = named_replicas(configuration), configuration.beginning
    admins = [one for one in configuration.clients if one.administrator and not configuration.chain]
    settings, options = configuration.settings, _restore_options(beginning)
    usual = asdict(new_settings(durability=settings.durability, transport=settings.transport))
    chosen = {name: value for name, value in asdict(settings).items() if value != usual[name]}
    if as_json:
        print_json(
            {
                "fingerprint": fingerprint(configuration),
                "replicas": [one.name for one in replicas],
                "administrators": [one.name for one in admins],
                "owners": {one.name: one.owner for one in admins if one.owner},
                "class_version": configuration.class_version or None,
                "approvals": configuration.approvals,
                "endorsements": len(configuration.endorsements),
                "settings": chosen,
                "restored_with": options,
            }
        )
        return
    say(f"{describe_group(len(replicas))}; {configuration.service}, {settings.durability}, {settings.transport}")
    for one in replicas:
        say(f"  replica        {one.name} at {one.address}, key {one.public_key[:KEY_DIGITS]}…")
    for admin in admins:
        owner = admin.owner and f", owned by {admin.owner}"
        say(f"  administrator  {admin.name}, key {admin.public_key[:KEY_DIGITS]}…{owner}")
    if configuration.class_version:
        say(f"  classes        version {configuration.class_version} at the beginning")
    if admins:
        say(f"  approvals      {configuration.approvals} of {len(admins)} at the beginning")
    for name, value in chosen.items():
        say(f"  setting        {name}={value}")
    if beginning is not None:
        say(f"  begins with    a backup, at sequence number {beginning.sequence_number:,}")
    for option in options:
        say(f"  restored with  {option}")
    say(f"  fingerprint    {fingerprint(configuration)}")


def _restore_options(beginning: Beginning | None) -> list[str]:
    if beginning is None:
        return []
    flags = {"--certified": beginning.is_certified_only, "--adopt": beginning.adopts}
    return [flag for flag, is_set in flags.items() if is_set] + [f"--skip {number}" for number in beginning.skipped]


@contextmanager
def writing(path: Path) -> Iterator[None]:
    """Convert an OSError into a ConfigurationError that names *path*."""
    try:
        yield
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be written: {error.strerror or error}") from error


@click.command(cls=FolderCommand)
@click.argument("folder", type=_path)
@click.argument("file", type=_path)
@click.option("--fingerprint", "wanted", metavar="HEX", help="Refuse the file unless it has this fingerprint.")
@click.option("--authority", type=_path, help="With TLS from `quorate init`: the certificate authority's folder.")
@json_option
@passphrase_option
def join(folder: Path, file: Path, wanted: str | None, authority: Path | None, as_json: bool) -> None:
    """Install FILE as the cluster.toml of a replica or client folder. With TLS, also create its certificate.

    FOLDER was made by `quorate member prepare` or `quorate client prepare`, and needs --fingerprint the first time.
    A client that already has a cluster.toml accepts FILE only if signed reconfigurations lead to it, or enough replicas
    have endorsed it. A stopped replica accepts FILE if signed reconfigurations, such as a move, lead to it.

    \b
    Example:  quorate join oslo cluster.toml --fingerprint 3f9c…

    Exit codes: 0 done; 2 FILE has another fingerprint, or does not fit the folder.
    """
    configuration = refounding.read_cluster_file(file, wanted, folder)
    key_pair = load_key(folder / KEY_FILE, ask_passphrase)
    with writing(folder):
        if (folder / REPLICA_FILE).exists():
            _join_replica(folder, key_pair, configuration, file)
        else:
            _join_client(folder, key_pair, configuration, file, authority)
    show(configuration, as_json)


def _join_replica(folder: Path, key_pair: KeyPair, configuration: ClusterConfiguration, file: Path) -> None:
    known = load_configuration(folder) if (folder / CLUSTER_FILE).exists() else None
    if key_pair.public_key not in configuration.member_keys():
        raise ConfigurationError(
            f"{file} does not name the key of {folder}. For a cluster that runs already, make the folder with "
            "`quorate member prepare --cluster`"
        )
    if known is not None and known.domain() == configuration.domain():
        if configuration.chain:
            _follow_changes(folder, configuration, file)
    elif configuration.beginning is not None:
        raise ConfigurationError(f"{file} begins with a backup: run `quorate restore BACKUP {folder} --cluster {file}`")
    elif known is not None:
        raise ConfigurationError(f"{folder} is a replica of another cluster: `quorate member prepare` makes a new one")
    else:
        _join_as_founder(folder, key_pair, configuration, file)


def _join_as_founder(folder: Path, key_pair: KeyPair, present: ClusterConfiguration, file: Path) -> None:
    """Write the initial configuration for a founding member, which learns later ones from its peers."""
    first = founding.first_of(present, file)
    founding.refuse_unless_assembled(first, file)
    if key_pair.public_key not in first.member_keys():
        raise ConfigurationError(f"{folder} has joined later, and has lost its {CLUSTER_FILE}: copy a member's into it")
    search_current_folder()
    refuse_other_classes(first, folder)
    founding.certify_self(folder, key_pair, first, first.name_of(first.id_of(key_pair.public_key)))
    _install_for_first_start(folder, first, present)


def _install_for_first_start(folder: Path, first: ClusterConfiguration, present: ClusterConfiguration) -> None:
    founding.install(folder, founding.with_present_addresses(first, present))
    if present.chain:
        click.echo(f"If this key has run in the cluster before, first: {own_name()} recover {folder} --clean", err=True)


def _follow_changes(folder: Path, configuration: ClusterConfiguration, file: Path) -> None:
    """Write a later configuration into a stopped member's folder. A replica that cannot listen at its old address does
    not start, and so never hears of its new one."""
    if not (replica := load_replica(folder, ask_passphrase)).is_member:
        raise ConfigurationError(f"{file} is from after a change. Start the replica: it learns that from the others")
    latest = follow(replica.configuration, configuration.chain)
    if latest.voting_domain() != configuration.voting_domain():
        raise ConfigurationError(f"{file} does not follow from {folder / CLUSTER_FILE}: use a current member's file")
    with hold_folder(folder):
        if has_started(folder, latest.incarnation) or replica.configuration.chain:
            enter(replica, latest)
        else:
            _install_for_first_start(folder, replica.configuration, latest)


def _join_client(
    folder: Path, key_pair: KeyPair, configuration: ClusterConfiguration, file: Path, authority: Path | None
) -> None:
    if (folder / CLUSTER_FILE).exists():
        _, old = load_client(folder, ask_passphrase)
        if old.domain() != configuration.domain() and configuration.beginning is not None:
            old = asyncio.run(_as_its_replicas_say(folder, key_pair, old))
        founding.refuse_unless_successor(old, configuration, file)
        known: tuple[ClientEntry, ...] = (*configuration.clients, *old.clients)
    elif (folder / CLIENT_FILE).exists():
        known = (*configuration.clients, load_client_file(folder))
    else:  # `client add --out` has made it. Only the name in the access table counts
        known = (*configuration.clients, ClientEntry(CLIENT_FOLDER, key_pair.public_key.hex()))
    own = next((one for one in known if one.public_key == key_pair.public_key.hex()), None)
    if own is None:
        raise ConfigurationError(f"{folder / KEY_FILE} is not the key that {folder / CLIENT_FILE} names: restore both")
    if not configuration.has_dealer or not (folder / CLUSTER_FILE).exists():
        beside = file if file.is_dir() else file.parent
        certifier(configuration, beside, authority, ask_passphrase, f"client {own.name}")(folder, key_pair)
    founding.install(folder, configuration if own in configuration.clients else replace(configuration, clients=(own,)))


async def _as_its_replicas_say(folder: Path, key_pair: KeyPair, old: ClusterConfiguration) -> ClusterConfiguration:
    """Ask the old cluster's running replicas for the latest configuration that they can prove. The replicas that
    endorsed the new cluster may have left since this folder was used, and their keys may be stolen.
    """
    known = [old]
    identity = Identity(key_pair, old, on_chain=lambda chain: known.append(follow(old, chain)))
    with suppress(ConfigurationError):  # `join` also mends a certificate that cannot be used
        credentials = credentials_of(folder, key_pair, old)
        await asyncio.gather(*(probe(identity, one.host, one.port, credentials) for one in old.replicas))
    return max(known, key=lambda one: one.number)


@click.command(cls=FolderCommand)
@click.argument("folder", type=_path)
@click.argument("file", type=_path)
@click.option(
    "--backup", required=True, type=_path, help="Your own backup of the old cluster, or folder of increments."
)
@click.option("--keys", type=_path, help="For a backup from before an earlier restore: a cluster.toml of that time.")
@click.option("--accept-loss", is_flag=True, help="Sign even if acknowledged writes may be lost.")
@click.option("--fingerprint", "wanted", metavar="HEX", help="Refuse the file unless it has this fingerprint.")
@json_option
@passphrase_option
def endorse(folder: Path, file: Path, wanted: str | None, as_json: bool, **own: Any) -> None:
    """Sign that the cluster in FILE replaces the cluster whose stopped replica is in FOLDER.

    FILE is what `quorate found --backup` wrote. It is signed only if your own backup gives the state that it names. The
    signature is added to FILE: pass FILE on to the next member. FILE needs f + 1 signatures, or f + 2 if 3 divides the
    number of replicas. FOLDER never runs the old cluster again.

    \b
    Example:  quorate endorse oslo next.toml --backup oslo.backup

    Exit codes: 0 signed; 1 the backup gives another state; 2 a file or the folder is wrong, writes may be lost,
    or the replica runs.
    """
    successor = refounding.read_cluster_file(file, wanted, folder)
    with writing(file), signals_as_ctrl_c():
        successor, signers, needed = refounding.endorse(
            folder, successor, file, refounding.OwnBackup(**own), Terminal(as_json)
        )
    show(successor, as_json)
    if not as_json:
        say(f"{file} is endorsed by {', '.join(signers)}; it needs {needed}")
