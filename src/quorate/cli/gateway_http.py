"""`quorate gateway http`: serves replicated classes to programs in any language."""

from __future__ import annotations

import asyncio
import socket
from functools import partial
from importlib.util import find_spec
from pathlib import Path

import click
import uvloop

from quorate.admin.connecting import NO_WAIT, connect
from quorate.admin.monitors import load_requester
from quorate.cli.common.directory import ClusterCommand, directory_argument
from quorate.cli.common.gateway_tls import GatewayCertificate, certificate_of, tls_options
from quorate.cli.common.metrics import gateway_metrics, metrics_option
from quorate.cli.common.native_notice import log_if_native_is_missing
from quorate.cli.common.options import Seconds, log_level_option, plaintext_option
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.startup import Startup, transient_errors_as_failures, wait_option
from quorate.cli.gateway import announce, follow_certificate
from quorate.errors import ConfigurationError
from quorate.gateways.passwords import PASSWORD_SECONDS, check_exposure, follow_password, how_to_make, read_password
from quorate.host.system import allow_open_files
from quorate.local.addresses import LOOPBACK
from quorate.runtime.telemetry import configure_logging
from quorate.services.registry import HTTP_GATEWAY, TOKEN_FILE, has_classes
from quorate.text.address import Address


@click.command(cls=ClusterCommand)
@directory_argument
@click.option("--listen", default=f"{LOOPBACK}:{HTTP_GATEWAY.port}", show_default=True, help="Where clients connect.")
@click.option("--timeout", default=30.0, show_default=True, type=Seconds(), help="Seconds that a call may wait.")
@wait_option
@tls_options("https")
@plaintext_option
@click.option("--json", "as_json", is_flag=True, help="Print the listening address as JSON.")
@metrics_option
@log_level_option()
@passphrase_option
@transient_errors_as_failures()
def http(
    directory: Path,
    listen: str,
    timeout: float,
    patience: float,
    allow_plaintext: bool,
    as_json: bool,
    metrics: Address | None,
    log_level: str,
    **tls: Path | None,
) -> None:
    """Serve replicated classes over HTTP and JSON until Ctrl-C or SIGTERM.

    DIRECTORY is a client's folder, or the cluster's. Callers have that client's rights. If its folder has a file
    http.token, they must send that as a bearer token. Otherwise the gateway listens only on loopback, and serves only
    its own user.

    \b
    Example:  quorate gateway http bank-data/client
              curl --json '{"amount": 5}' http://127.0.0.1:8080/Account/alice/deposit

    Exit codes: 0 stopped by a signal; 1 --wait has run out, or another temporary error; 2 an option or the folder is
    wrong, or the port is taken.
    """
    configure_logging("text", log_level)
    log_if_native_is_missing()
    address = Address.parse(listen, "--listen")
    certificate = certificate_of(tls["tls_cert"], tls["tls_key"], tls["tls_ca"])
    check_requirements(load_requester(directory, ask_passphrase)[1].service)
    check_exposure(address, directory, TOKEN_FILE, has_tls=certificate is not None, allow_plaintext=allow_plaintext)
    uvloop.run(_serve(directory, address, certificate, metrics, timeout, patience, as_json))


def check_requirements(service: str) -> None:
    """Raise ConfigurationError unless the service has classes and the extra is installed."""
    if not has_classes(service):
        raise ConfigurationError(f"the HTTP gateway serves replicated classes, and {service} has none")
    if not all(map(find_spec, ("starlette", "uvicorn", "httptools"))):
        raise ConfigurationError("the HTTP gateway needs more packages: pip install 'quorate[http]'")


async def _serve(
    directory: Path,
    address: Address,
    certificate: GatewayCertificate | None,
    metrics: Address | None,
    timeout: float,
    patience: float,
    as_json: bool,
) -> None:
    from quorate.http import Gateway
    from quorate.http.admission import WAITING_MAX
    from quorate.http.server import CONNECTIONS_MAX, Server

    startup, token = Startup(patience), read_password(directory, TOKEN_FILE)
    if not await startup.wait_for_addresses(address, metrics):
        return
    allow_open_files(2 * CONNECTIONS_MAX + WAITING_MAX)
    async with connect(directory, NO_WAIT) as client:
        gateway = Gateway(client, token=token, timeout=timeout, remedy=how_to_make(directory, TOKEN_FILE))
        server = Server(gateway, certificate.context if certificate else None)
        with (
            _listen(address) as listener,
            gateway_metrics(metrics, client, "http", server.traffic, [directory], certificate),
        ):
            if not await startup.wait_for_cluster(client):
                return
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(server.serve([listener]))
                change = partial(setattr, server.gateway, "token")
                polls = [follow_password(b"http", directory, TOKEN_FILE, token, change, PASSWORD_SECONDS)]
                if certificate is not None:
                    polls.append(follow_certificate(certificate))
                following, scheme = list(map(tasks.create_task, polls)), "https" if certificate else "http"
                announce(scheme, address, f"HTTP gateway at {scheme}://", as_json)
                await startup.stopped.wait()
                for task in following:
                    task.cancel()
                server.should_exit = True


def _listen(address: Address) -> socket.socket:
    try:
        return socket.create_server(address, family=socket.AF_INET6 if ":" in address.host else socket.AF_INET)
    except OSError as error:
        raise ConfigurationError(f"--listen {address}: {error.strerror}; name another address") from error
