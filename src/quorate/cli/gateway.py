"""`quorate gateway`: lets programs that speak other protocols use a cluster. It runs beside the application, as a
client of the cluster."""

from __future__ import annotations

import asyncio
import logging
import os
import re
import shlex
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, cast

import click
import uvloop

from quorate.admin.connecting import NO_WAIT, connect
from quorate.admin.monitors import load_requester
from quorate.auth.files import read_text
from quorate.auth.keyfile import refuse_open_file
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
from quorate.client.request_sizes import largest_operation
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, RequestFailed
from quorate.folders.folder import CLIENT_FOLDER, CLUSTER_FILE
from quorate.local.addresses import LOOPBACK
from quorate.monitor.service_manager import notify
from quorate.redis.engine.limits import LONGEST_STRING_BY_DEFAULT, limits_for
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation
from quorate.redis.engine.settings import LONGEST
from quorate.redis.gateway import ClusterFacts, GatewayLimits, RespServer, ScanLimits, User, serve_redis
from quorate.redis.gateway.limits import SHORT_COMMAND_BYTES
from quorate.redis.gateway.scanner import split_arguments
from quorate.redis.gateway.users import DEFAULT, Users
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
from quorate.text.address import Address, is_loopback

REDIS: Final = "redis"
_SETTING_SECONDS: Final = 5.0
"""Maximum wait at startup to read the cluster's proto-max-bulk-len. The default applies until it is read."""
PASSWORD_SECONDS: Final = 2.0
"""Polling interval for password and certificate files."""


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
    host, port = Address.parse(listen, "--listen")
    certificate = certificate_of(tls_cert, tls_key, tls_ca)
    _, configuration = load_requester(directory, ask_passphrase)
    others = other_users(clients, configuration)
    need_service(directory, configuration.service, REDIS, "a Redis gateway")
    has_tls = certificate is not None
    check_exposure(Address(host, port), directory, PASSWORD_FILE, has_tls=has_tls, allow_plaintext=allow_plaintext)
    listener = _Listener(
        host, port, _limits(configuration, timeout), patience, as_json, _facts(configuration), certificate
    )
    uvloop.run(_serve(listener, directory, others, metrics))


class _Listener(NamedTuple):
    """The Redis gateway's address, limits and other options."""

    host: str
    port: int
    limits: GatewayLimits
    patience: float
    as_json: bool
    cluster: ClusterFacts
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


def password_path(folder: Path, name: str = PASSWORD_FILE) -> Path:
    """The file with the password of a client. *folder* is that of the client or of the whole cluster."""
    inside = folder if (folder / CLUSTER_FILE).exists() else folder / CLIENT_FOLDER
    return inside / name


def how_to_make(folder: Path, name: str = PASSWORD_FILE) -> str:
    """The instruction for making the file with a password or token."""
    path = shlex.quote(str(password_path(folder, name).absolute()))
    return f"As the gateway's user, run: (umask 077; openssl rand -hex 16 > {path})"


def check_exposure(address: Address, folder: Path, name: str, *, has_tls: bool, allow_plaintext: bool) -> None:
    """Refuse an address beyond loopback, unless the gateway has the secret *name*, and TLS or leave to do without."""
    if is_loopback(address.host):
        return
    if read_password(folder, name) is None:
        raise ConfigurationError(
            f"other machines may reach {address}, so the gateway needs the file {name}. {how_to_make(folder, name)}"
        )
    if not (has_tls or allow_plaintext):
        raise ConfigurationError(
            f"at {address}, the secret in {name} and all data would cross the network unencrypted: start the gateway "
            "with `quorate gateway` and its --tls-cert and --tls-key, or accept that with --allow-plaintext"
        )


def read_password(folder: Path, name: str = PASSWORD_FILE) -> bytes | None:
    """Return the first line of the password file in a client's folder, or None if there is no such file."""
    path = password_path(folder, name)
    try:
        content = read_text(path, "remove it", errors="surrogateescape").encode(errors="surrogateescape")
    except FileNotFoundError:
        return None
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}") from error
    refuse_open_file(path)
    password, *others = content.splitlines() or [b""]
    if (fault := _fault_of_password(password, has_more_lines=any(map(bytes.strip, others)))) is not None:
        raise ConfigurationError(f"{path} {fault}")
    return password


def _fault_of_password(line: bytes, *, has_more_lines: bool) -> str | None:
    """Return why the first line of a password file is probably not what its author meant, with the remedy."""
    text = line.decode(errors="replace")
    if not line:
        return "has an empty first line: write the password there, or remove the file"
    if text != text.strip():
        return "has white space around the password in its first line: remove that"
    if text.startswith(("#", ";", "//")) and (has_more_lines or " " in text):
        return "begins with a comment: the password must be in the first line"
    if re.search(r"\s#\s", text):
        return "has a comment after the password: move that to the second line"
    return None


def _limits(configuration: ClusterConfiguration, timeout: float) -> GatewayLimits:
    settings = configuration.settings
    longest_argument = limits_for(settings.request_bytes_max, settings.reply_bytes_max).longest_argument
    scan = ScanLimits(max(settings.request_bytes_max, SHORT_COMMAND_BYTES), longest_argument)
    scan.allow(LONGEST_STRING_BY_DEFAULT)  # clients may connect before the cluster's setting is known
    return GatewayLimits(answer_seconds=timeout, scan=scan, message_bytes=largest_operation(configuration))


def _user(name: bytes, folder: Path, invoker: AsyncClient) -> User:
    """Build a Redis user with the password and permissions in a client's folder. Permissions never change."""
    key_pair, configuration = load_requester(folder, ask_passphrase)
    public_key = key_pair.public_key.hex()
    entries = [entry.grant() for entry in configuration.clients if entry.public_key == public_key]
    may_only_read, prefixes = (entries[0].is_read_only, entries[0].prefixes) if entries else (False, ())
    return User(name, read_password(folder), invoker, may_only_read, prefixes)


def _facts(configuration: ClusterConfiguration) -> ClusterFacts:
    quorums = quorums_of(configuration.replica_count)
    return ClusterFacts(configuration.replica_count, quorums.faults, quorums.quorum, configuration.settings.durability)


async def _serve(listener: _Listener, directory: Path, others: dict[bytes, Path], metrics: Address | None) -> None:
    """Serve until a signal arrives, then finish the commands in progress. Binds first, to fail early."""
    startup = Startup(listener.patience)
    if not await startup.wait_for_addresses(Address(listener.host, listener.port), metrics):
        return
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(connect(directory, NO_WAIT))
        users = []
        for name, folder in others.items():
            invoker = await stack.enter_async_context(connect(folder, NO_WAIT))
            users.append(_user(name, folder, invoker))
        server = await serve_redis(
            client,
            listener.host,
            listener.port,
            limits=listener.limits,
            users=[_user(DEFAULT, directory, client), *users],
            cluster=listener.cluster,
            tls=None if listener.certificate is None else listener.certificate.context,
        )
        server.roster.remedy = how_to_make(directory)
        folders = {DEFAULT: directory, **others}
        following = [asyncio.create_task(follow_passwords(server.roster.users, folders))]
        following.append(asyncio.create_task(_follow_cluster(client, server)))
        if listener.certificate is not None:
            following.append(asyncio.create_task(follow_certificate(listener.certificate)))
        try:
            served = gateway_metrics(metrics, client, REDIS, server.traffic, folders.values(), listener.certificate)
            stack.enter_context(served)
            if await startup.wait_for_cluster(client):
                is_known = asyncio.Event()
                following.append(asyncio.create_task(_follow_state(client, server, is_known)))
                with suppress(TimeoutError):
                    await asyncio.wait_for(is_known.wait(), _SETTING_SECONDS)
                announce(REDIS, Address(*server.address), "Redis protocol at ", listener.as_json)
                await startup.stopped.wait()
        finally:
            for task in following:
                task.cancel()
            server.close()
            await server.wait_closed()


async def follow_passwords(users: Users, folders: dict[bytes, Path], seconds: float = PASSWORD_SECONDS) -> None:
    """Poll the password files, and apply changes to later AUTH commands."""
    async with asyncio.TaskGroup() as tasks:
        for name, folder in folders.items():
            known, change = users.named(name).password, partial(users.change_password, name)
            tasks.create_task(follow_password(name, folder, PASSWORD_FILE, known, change, seconds))


async def follow_password(
    user: bytes, folder: Path, file: str, known: bytes | None, change: Callable[[bytes], None], seconds: float
) -> None:
    """Poll a password file, and call *change* with each new password.

    If the file is gone or cannot be used, nothing changes. Otherwise a mistake would take the password away.
    """
    log, shown, complaint = logging.getLogger("quorate"), user.decode(errors="backslashreplace"), ""
    while True:
        await asyncio.sleep(seconds)
        try:
            if (password := read_password(folder, file)) != known:
                if password is None:
                    raise ConfigurationError(f"{password_path(folder, file)} is gone")
                change(known := password)
                log.warning("password-changed", extra={"fields": {"user": shown}})
            complaint = ""
        except ConfigurationError as error:
            if complaint != str(error):
                log.warning("password-kept", extra={"fields": {"user": shown, "reason": str(error)}})
            complaint = str(error)


async def _follow_state(client: AsyncClient, server: RespServer, is_known: asyncio.Event) -> None:
    """Keep the server in step with the cluster's proto-max-bulk-len. It is read again when the cluster reports a
    change, and after each CONFIG SET through this gateway. Polling would count as activity, and get heavy clients
    throttled.
    """
    limits, was_set = server.limits.scan, server.settings.was_set
    question = encode_operation(Pipeline(0, 2, encode_command([b"CONFIG", b"GET", LONGEST])))
    while True:
        was_set.clear()
        try:
            answer = await client.query(question)
        except RequestFailed:
            change = asyncio.sleep(1.0)
        else:
            if answer.startswith(b"*2\r\n"):
                limits.allow(int(split_arguments(answer)[1]))
            is_known.set()
            change = client.until_changed(question, answer)
        waits = asyncio.create_task(change), asyncio.create_task(was_set.wait())
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for wait in waits:
                wait.cancel()


async def _follow_cluster(client: AsyncClient, server: RespServer) -> None:
    """Tell the server of each change of members or settings."""
    while True:
        server.follow(_facts(client.configuration), largest_operation(client.configuration))
        await client.next_configuration()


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
