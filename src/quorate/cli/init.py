"""`quorate init`: create the folders of a new cluster."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Literal

import click
from click.core import ParameterSource

from quorate.admin.renewal import renew as renew_cluster
from quorate.admin.renewal import renew_certificates as renew_cluster_certificates
from quorate.admin.standing import describe_group
from quorate.admin.versions import refuse_mistakes
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.output import say
from quorate.cli.common.passphrase import choose_passphrase, passphrase_option
from quorate.cli.common.terminal import Terminal
from quorate.config import new_settings
from quorate.errors import ConfigurationError
from quorate.folders.creation import create_cluster
from quorate.folders.folder import ClusterFolder
from quorate.folders.hosts import is_host
from quorate.messages.protocol import REPLICAS_MAX
from quorate.services.loading import load_service, refuse_unenforceable, service_named
from quorate.services.registry import DEFAULT_SERVICE, SHORT_NAMES
from quorate.text.address import PORT_MAX, Address


@click.command(cls=ClusterCommand)
@directory_argument
@click.option(
    "--replicas",
    type=click.IntRange(1, REPLICAS_MAX),
    default=4,
    show_default=True,
    help="Number of replicas: 3f+1 tolerate f faults.",
)
@click.option(
    "--host",
    "hosts",
    multiple=True,
    default=["127.0.0.1"],
    show_default=True,
    help="Where the replicas listen: one host for all, or repeat it for each replica.",
)
@click.option("--port-base", default=7100, show_default=True, help="Replica i listens on this port plus i.")
@click.option(
    "--service",
    type=service_named,
    metavar="TEXT",
    default=DEFAULT_SERVICE,
    show_default=True,
    help=f"{', '.join(SHORT_NAMES)}, or your own: bank for the replicated classes of bank.py, or module:Class.",
)
@click.option(
    "--request-authentication",
    type=click.Choice(["signature", "mac"]),
    default="signature",
    show_default=True,
    help="How clients authenticate their requests.",
)
@click.option(
    "--replica-authentication",
    type=click.Choice(["mac", "signature"]),
    default="mac",
    show_default=True,
    help="How replicas authenticate messages in the normal case.",
)
@click.option(
    "--durability",
    type=click.Choice(["sync", "async", "memory"]),
    default="sync",
    show_default=True,
    help="Write to disk before each reply (sync), soon after it (async), or never (memory).",
)
@click.option("--tls", is_flag=True, help="Encrypt links with TLS 1.3 instead, and create certificates.")
@click.option("--encrypt-keys", is_flag=True, help="Encrypt all private keys. Prompts for a passphrase.")
@passphrase_option
@click.option("--renew", is_flag=True, help="Erase all data of the stopped cluster in DIRECTORY.")
@click.option("--yes", is_flag=True, help="With --renew: go on even if revocations are unreadable.")
@click.option("--renew-certificates", is_flag=True, help="Renew the TLS certificates of the cluster in DIRECTORY.")
@click.option(
    "--client",
    "clients",
    multiple=True,
    type=click.Path(path_type=Path),
    help="With --renew-certificates: the folder of a client that the authority does not remember.",
)
@click.pass_context
def init(
    context: click.Context,
    directory: Path,
    replicas: int,
    hosts: tuple[str, ...],
    port_base: int,
    service: str,
    request_authentication: Literal["signature", "mac"],
    replica_authentication: Literal["mac", "signature"],
    durability: Literal["sync", "async", "memory"],
    tls: bool,
    encrypt_keys: bool,
    renew: bool,
    yes: bool,
    renew_certificates: bool,
    clients: tuple[Path, ...],
) -> None:
    """Make DIRECTORY with a folder for each replica, one for an administrator, and one for applications.

    Copy replica-0 to the machine of replica 0, and so on, and `application` to where the clients run. Each holds its
    owner's private key, everyone's public keys and addresses, and the settings. All keys are made on this machine:
    `quorate found` is for parties that must not see each other's keys.

    --renew erases the data of a stopped cluster, keeps its keys and settings, and prints which files to copy. A cluster
    with --durability memory needs --renew after all its replicas have stopped.

    --tls makes a certificate authority in DIRECTORY/authority, and a certificate for each member. Keep that folder
    safe. --renew-certificates issues new certificates, also for added clients; the cluster may keep running. In a
    cluster of `quorate found`, each member runs --renew-certificates on its own folder.

    \b
    Example:  quorate init shop --replicas 4 --host 10.0.0.1 --host 10.0.0.2 --host 10.0.0.3 --host 10.0.0.4
              quorate init shop --renew

    Exit codes: 0 done; 1 it was not confirmed; 2 the options are wrong, DIRECTORY exists, or the folder to renew is in
    use or holds no cluster.
    """
    if renew:
        _refuse_options(context, "--renew", "the incarnation", "yes")
        renew_cluster(directory, Terminal(is_confirmed=yes))
        return
    if renew_certificates:
        _refuse_options(context, "--renew-certificates", "the certificates", "clients")
        renew_cluster_certificates(directory, clients, Terminal())
        return
    _refuse_options_without_effect(context)
    _check_service(service)
    settings = new_settings(
        request_authentication=request_authentication,
        replica_authentication=replica_authentication,
        durability=durability,
        transport="tls" if tls else "tcp",
    )
    addresses = addresses_of(replicas, hosts, port_base)
    passphrase = choose_passphrase() if encrypt_keys else None
    cluster = create_cluster(directory, addresses, service, settings, passphrase, has_application=True)
    say(f"{directory}: {describe_group(replicas)}")
    _explain(cluster)


def _refuse_options_without_effect(context: click.Context) -> None:
    if context.params["clients"]:
        raise ConfigurationError("--client is for --renew-certificates; `quorate client add` adds a client")
    if context.params["yes"]:
        raise ConfigurationError("--yes is for --renew: leave it out")
    has_passphrase = context.get_parameter_source("passphrase_file") is ParameterSource.COMMANDLINE
    if has_passphrase and not context.params["encrypt_keys"]:
        raise ConfigurationError("--passphrase-file encrypts nothing by itself: add --encrypt-keys, or leave it out")


def _check_service(service: str) -> None:
    refuse_unenforceable(service)
    load_service(service)
    refuse_mistakes(service)


def _refuse_options(context: click.Context, flag: str, renewed: str, *own: str) -> None:
    """Reject options that *flag* would silently ignore."""
    allowed = ("directory", "dir", "passphrase_file", flag.removeprefix("--").replace("-", "_"), *own)
    for option in context.command.params:
        is_given = context.get_parameter_source(option.name or "") is not ParameterSource.DEFAULT
        if is_given and option.name not in allowed:
            raise ConfigurationError(f"{flag} keeps everything but {renewed}: leave out {option.opts[0]}")


def addresses_of(replicas: int, hosts: tuple[str, ...], port_base: int) -> list[tuple[str, int]]:
    """Return each replica's (host, port), given the values of --host and --port-base."""
    if len(hosts) not in (1, replicas):
        raise ConfigurationError(
            f"--host was given {len(hosts)} times: give it once, or once for each of {replicas} replicas"
        )
    if not 1 <= port_base <= PORT_MAX - replicas + 1:
        raise ConfigurationError(
            f"--port-base {port_base} leaves no {replicas} ports: choose 1 to {PORT_MAX - replicas + 1}"
        )
    for host in hosts:
        if not is_host(host):
            raise ConfigurationError(f"--host {host!r}: expected a machine's name or address, {_advice_on(host)}")
    each = hosts * replicas if len(hosts) == 1 else hosts
    return [(host, port_base + replica_id) for replica_id, host in enumerate(each)]


def address_of(text: str, option: str) -> tuple[str, int]:
    """The address of one replica, from HOST:PORT."""
    host, port = Address.parse(text, option)
    if not is_host(host):
        raise ConfigurationError(f"{option} {text}: expected a machine's name or address, {_advice_on(host)}")
    return host, port


def _advice_on(host: str) -> str:
    if "," in host:
        return "not a list: give --host once for each replica"
    if re.fullmatch(r"([^:/]+|\[.*\]):\d+", host):
        return "without a port: --port-base chooses the ports"
    return "without brackets" if host.startswith("[") else "for example 10.0.0.1"


def _explain(cluster: ClusterFolder) -> None:
    for replica_id, (folder, member) in enumerate(zip(cluster.replicas(), cluster.configuration.replicas, strict=True)):
        say(f"  {folder}  replica {replica_id} at {member.address}; start it: quorate replica {folder}")
    say(f"  {cluster.client()}  a client that is an administrator; for example: quorate status {cluster.client()}")
    say(f"  {cluster.clients()[-1]}  a client without admin rights: give it to applications and gateways")
    if cluster.configuration.settings.transport == "tls":
        say(f"  {cluster.authority()}  signs certificates: no member needs it; keep it where no replica runs")
    say("Every private.key is a secret of its folder's owner: copy the folders over a safe channel.")
    say(f"Whoever steals {cluster.path} has all keys, and can read, change and forge everything: lock it away.")
