"""`quorate gateway`: lets programs that speak other protocols use a cluster. It runs beside the application, as a
client of the cluster."""

from __future__ import annotations

import asyncio
import os
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final, NamedTuple, cast

import click
import uvloop

from quorate.admin.connecting import NO_WAIT, connect
from quorate.admin.monitors import load_requester
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.gateway_tls import GatewayCertificate, certificate_of, tls_options
from quorate.cli.common.metrics import gateway_metrics, metrics_option
from quorate.cli.common.native_notice import log_if_native_is_missing
from quorate.cli.common.options import Seconds, log_level_option, plaintext_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.startup import Startup, transient_errors_as_failures, wait_option
from quorate.client.aio import AsyncClient
from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError
from quorate.gateways.background import in_background
from quorate.gateways.passwords import (
    PASSWORD_SECONDS,
    check_exposure,
    how_to_make,
    read_password,
)
from quorate.local.addresses import LOOPBACK
from quorate.monitor.service_manager import notify
from quorate.redis.gateway import User
from quorate.redis.gateway.serving import following_settings, serving
from quorate.redis.gateway.users import DEFAULT
from quorate.runtime.telemetry import configure_logging
from quorate.services.registry import (
    HTTP_GATEWAY,
    PASSWORD_FILE,
    Gateway,
    descriptions,
    gateway_name,
    need_service,
    resolve,
)
from quorate.text.address import Address

REDIS: Final = "redis"


class _Gateways(click.Group):
    """A command group with one command per gateway."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """The names of the gateways."""
        return list(_gateways())

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import the command."""
        found = _gateways().get(cmd_name)
        return None if found is None else cast(click.Command, resolve(found.command))


def _gateways() -> dict[str, Gateway]:
    own = {gateway_name(service): found.gateway for service, found in descriptions().items() if found.gateway}
    return own | {"http": HTTP_GATEWAY}


@click.group(cls=_Gateways)
def gateway() -> None:
    """Run a gateway: programs that speak another protocol use the cluster through it.

    \b
    Example:  quorate gateway redis quorate-data/client --listen 127.0.0.1:6380
    """


@click.command(cls=ClusterCommand)
@directory_argument
@click.option(
    "--client",
    "clients",
    multiple=True,
    metavar="NAME=FOLDER",
    help="Act as this cluster client after AUTH NAME. The password is in FOLDER/redis.password.",
)
@click.option("--listen", default=f"{LOOPBACK}:6379", show_default=True, help="Where Redis clients connect.")
@click.option(
    "--timeout",
    default=30.0,
    show_default=True,
    type=Seconds(),
    help="Seconds that a command may wait for the cluster before its client gets an error.",
)
@wait_option
@tls_options("rediss")
@plaintext_option
@click.option("--json", "as_json", is_flag=True, help="Print the listening address as JSON.")
@metrics_option
@log_level_option()
@passphrase_option
@transient_errors_as_failures()
def redis(
    directory: Path,
    clients: tuple[str, ...],
    listen: str,
    timeout: float,
    patience: float,
    tls_cert: Path | None,
    tls_key: Path | None,
    tls_ca: Path | None,
    allow_plaintext: bool,
    as_json: bool,
    metrics: Address | None,
    log_level: str,
) -> None:
    """Serve Redis clients (RESP2 and RESP3) until Ctrl-C or SIGTERM.

    DIRECTORY has the gateway's credentials: a client's folder, or the cluster's. Callers have that client's rights. If
    its folder has a file redis.password, they must send that with AUTH. Otherwise the gateway listens only on loopback,
    and serves only its own user. With --client, AUTH NAME PASSWORD chooses another client of the cluster (`quorate
    client add` makes their folders).

    \b
    Example:  quorate gateway redis quorate-data/client --listen 127.0.0.1:6380
              redis-cli -p 6380 set greeting hello

    \b
    With named users, and a password for the default user:
              (umask 077; openssl rand -hex 16 > quorate-data/client/redis.password)
              quorate gateway redis quorate-data/client --client shop=shop --client reports=reports

    \b
    For clients on other machines, with a password and TLS:
              quorate gateway redis shop --listen 0.0.0.0:6379 --tls-cert gateway.pem --tls-key gateway.key
              redis-cli --tls --cacert ca.pem -h gateway.example --askpass ping

    Exit codes: 0 stopped by a signal; 1 --wait has run out, or another temporary error; 2 an option or the folder is
    wrong, or the port is taken.
    """
    configure_logging("text", log_level)
    log_if_native_is_missing()
    address = Address.parse(listen, "--listen")
    certificate = certificate_of(tls_cert, tls_key, tls_ca)
    _, configuration = load_requester(directory, ask_passphrase)
    others = other_users(clients, configuration)
    need_service(directory, configuration.service, REDIS, "a Redis gateway")
    has_tls = certificate is not None
    check_exposure(address, directory, PASSWORD_FILE, has_tls=has_tls, allow_plaintext=allow_plaintext)
    listener = _Listener(address, timeout, patience, as_json, certificate)
    uvloop.run(_serve(listener, directory, others, metrics))


class _Listener(NamedTuple):
    """The Redis gateway's address and other options."""

    address: Address
    timeout: float
    patience: float
    as_json: bool
    certificate: GatewayCertificate | None


def other_users(clients: tuple[str, ...], configuration: ClusterConfiguration) -> dict[bytes, Path]:
    """Parse and check the --client NAME=FOLDER options. Return each client's folder by its Redis user name."""
    folders: dict[bytes, Path] = {}
    for client in clients:
        name, separator, folder = client.partition("=")
        if not separator or not name or not folder or name == DEFAULT.decode() or os.fsencode(name) in folders:
            raise ConfigurationError(
                f"--client {client}: write NAME=FOLDER, each name once, and none of them `default`"
            )
        _, theirs = load_requester(Path(folder), ask_passphrase)
        if theirs.domain() != configuration.domain():
            raise ConfigurationError(f"--client {client}: {folder} belongs to another cluster or incarnation")
        if read_password(Path(folder)) is None:
            raise ConfigurationError(
                f"{Path(folder) / PASSWORD_FILE} does not exist: write the password for AUTH {name} into it. "
                + how_to_make(Path(folder))
            )
        folders[os.fsencode(name)] = Path(folder)
    return folders


def _user(name: bytes, folder: Path, invoker: AsyncClient) -> User:
    """Build a Redis user with the password and permissions in a client's folder. Permissions never change."""
    key_pair, configuration = load_requester(folder, ask_passphrase)
    public_key = key_pair.public_key.hex()
    entries = [entry.grant() for entry in configuration.clients if entry.public_key == public_key]
    may_only_read, prefixes = (entries[0].is_read_only, entries[0].prefixes) if entries else (False, ())
    return User(name, read_password(folder), invoker, may_only_read, prefixes)


async def _serve(listener: _Listener, directory: Path, others: dict[bytes, Path], metrics: Address | None) -> None:
    """Serve until a signal arrives, then finish the commands in progress. Binds first, to fail early."""
    startup = Startup(listener.patience)
    if not await startup.wait_for_addresses(listener.address, metrics):
        return
    folders, certificate = {DEFAULT: directory, **others}, listener.certificate
    async with AsyncExitStack() as stack:
        clients = {name: await stack.enter_async_context(connect(folder, NO_WAIT)) for name, folder in folders.items()}
        users, client = [_user(name, folder, clients[name]) for name, folder in folders.items()], clients[DEFAULT]
        tls = None if certificate is None else certificate.context
        server = await stack.enter_async_context(
            serving(users, folders, client, listener.address, listener.timeout, tls)
        )
        if certificate is not None:
            stack.enter_context(in_background(follow_certificate(certificate)))
        stack.enter_context(gateway_metrics(metrics, client, REDIS, server.traffic, folders.values(), certificate))
        if await startup.wait_for_cluster(client):
            async with following_settings(client, server):
                announce(REDIS, Address(*server.address), "Redis protocol at ", listener.as_json)
                await startup.stopped.wait()


async def follow_certificate(certificate: GatewayCertificate) -> None:
    """Poll the certificate files, and reload them if they change."""
    while True:
        await asyncio.sleep(PASSWORD_SECONDS)
        certificate.look_again()


def announce(protocol: str, address: Address, label: str, as_json: bool) -> None:
    """Tell the service manager and the user that a gateway listens."""
    notify("READY=1")
    if as_json:
        print_json({"protocol": protocol, "host": address.host, "port": address.port, "pid": os.getpid()})
    else:
        say(f"{label}{address}")
