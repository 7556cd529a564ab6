"""The `--metrics` option of replicas and gateways. The HTTP server is imported only if it is given."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from quorate.errors import ConfigurationError
from quorate.net.waiting import wait_for_address, why_unavailable
from quorate.text.address import Address

if TYPE_CHECKING:
    from quorate.cli.common.gateway_tls import GatewayCertificate
    from quorate.client.aio import AsyncClient
    from quorate.folders.folder import ReplicaFolder
    from quorate.gateways.traffic import Traffic
    from quorate.messages.report import Disk
    from quorate.monitor.endpoint import Subject
    from quorate.monitor.pulse import Pulse

metrics_option: Final = click.option(
    "--metrics",
    metavar="HOST:PORT",
    callback=lambda context, option, text: None if text is None else Address.parse(text, "--metrics"),
    help="Serve /metrics (Prometheus), /livez and /readyz at this address, over HTTP without authentication.",
)


@asynccontextmanager
async def _serving_when_available(subject: Subject, address: Address) -> AsyncIterator[None]:
    """Serve now, or else as soon as this machine has the address. A late monitoring network must not cost a vote."""
    from quorate.monitor.endpoint import serving

    async def serve_later() -> None:
        await wait_for_address(address.host)
        try:
            stack.enter_context(serving(subject, *address))
        except ConfigurationError as error:
            logging.getLogger("quorate").error("metrics-not-served", extra={"fields": {"why": str(error)}})

    with ExitStack() as stack:
        if await why_unavailable(address.host) is None:
            stack.enter_context(serving(subject, *address))
        else:
            stack.callback(asyncio.create_task(serve_later()).cancel)
        yield


@asynccontextmanager
async def replica_metrics(
    address: Address | None, folder: ReplicaFolder, pulse: Pulse[Any], disk: Callable[[], Disk]
) -> AsyncIterator[None]:
    """Serve the metrics of a replica, if there is an address."""
    if address is None:
        yield
        return
    from quorate.monitor.replica_metrics import ReplicaMetrics

    async with _serving_when_available(ReplicaMetrics(folder.configuration, folder.replica_id, pulse, disk), address):
        yield


@asynccontextmanager
async def idle_metrics(address: Address | None) -> AsyncIterator[None]:
    """Serve the health probes of a replica that has left the cluster, unless *address* is None."""
    from quorate.monitor.endpoint import Idle

    async with nullcontext() if address is None else _serving_when_available(Idle(), address):
        yield


@contextmanager
def gateway_metrics(
    address: Address | None,
    client: AsyncClient,
    protocol: str,
    traffic: Callable[[], Traffic],
    folders: Iterable[Path],
    listening: GatewayCertificate | None = None,
) -> Iterator[None]:
    """Monitor a gateway's links, and serve its metrics if there is an address. Enter this on its event loop. *folders*
    are the client identities that it uses, and *listening* is its server certificate."""
    from quorate.monitor.answering import answering

    if address is None:
        with answering(client):
            yield
        return
    from quorate.cli.common.gateway_certificates import watch_certificates
    from quorate.monitor.endpoint import serving
    from quorate.monitor.gateway_metrics import GatewayFacts, GatewayMetrics

    metrics = GatewayMetrics(client.configuration, protocol)
    certificates = watch_certificates(folders, listening)
    with answering(client) as replicas:

        def facts() -> GatewayFacts:
            waiting, count = client.waiting_operations, client.configuration.replica_count
            links = replicas.heard, replicas.voting
            return GatewayFacts(traffic(), *links, waiting, certificates(), count, client.outvoted)

        metrics.pulse.start(facts)
        with serving(metrics, *address):
            yield
