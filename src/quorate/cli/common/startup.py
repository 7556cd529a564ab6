"""Waiting for the network and the cluster when a replica, gateway or mount starts."""

from __future__ import annotations

import asyncio
import errno
import logging
import math
import signal
import socket
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from time import monotonic
from typing import TYPE_CHECKING, Final

import click

from quorate.cli.common.options import Seconds
from quorate.errors import ClusterUnreachable, ConfigurationError, QuorateError
from quorate.net.waiting import LOG_SECONDS, wait_for_address
from quorate.text.address import Address

if TYPE_CHECKING:
    from quorate.client.aio import AsyncClient

_QUIET_SECONDS: Final = 3.0
"""Seconds to wait for the cluster before logging. A normal start takes less."""
_TRANSIENT: Final = frozenset(
    {errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS}
    | {errno.EIO, errno.ESTALE, errno.ETIMEDOUT}  # as from network storage
)

wait_option: Final = click.option(
    "--wait",
    "patience",
    type=Seconds(),
    callback=lambda context, option, seconds: math.inf if seconds is None else seconds,
    help="Seconds to wait for the network and the cluster at startup.  [default: no limit]",
)


@contextmanager
def transient_errors_as_failures() -> Iterator[None]:
    """Re-raise a ConfigurationError caused by a transient OS or DNS error as a QuorateError.

    The command then exits with code 1. Service managers do not restart it after code 2.
    """
    try:
        yield
    except ConfigurationError as error:
        cause: BaseException | None = error
        while isinstance(cause, QuorateError):
            cause = cause.__cause__ or cause.__context__
        if isinstance(cause, socket.gaierror) or (isinstance(cause, OSError) and cause.errno in _TRANSIENT):
            raise QuorateError(str(error)) from error
        raise


async def wait_for_cluster(client: AsyncClient, seconds: float) -> None:
    """Wait until the client is connected, logging which replicas are missing and why."""

    async def report() -> None:
        while client.is_cut_off:
            try:
                await client.wait_connected(_QUIET_SECONDS)
            except ClusterUnreachable as error:
                logging.getLogger("quorate").warning("waiting-for-cluster", extra={"fields": {"why": str(error)}})
                await asyncio.sleep(LOG_SECONDS - _QUIET_SECONDS)

    reporting = asyncio.create_task(report())
    try:
        await client.wait_connected(seconds)
    finally:
        reporting.cancel()


class Startup:
    """Waits for the steps of startup, with a total timeout of *seconds*.

    Each method returns False if SIGINT or SIGTERM interrupts it. Create the instance on the running event loop.
    """

    def __init__(self, seconds: float = math.inf) -> None:
        self._seconds_left = seconds
        self.stopped: Final = asyncio.Event()
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, self.stopped.set)

    async def wait_for_addresses(self, *addresses: Address | None) -> bool:
        """Wait until the addresses can be bound."""
        for address in filter(None, addresses):
            if not await self.unless_stopped(wait_for_address(address.host, self._seconds_left)):
                return False
        return True

    async def wait_for_cluster(self, client: AsyncClient) -> bool:
        """Wait until enough replicas are connected."""
        return await self.unless_stopped(wait_for_cluster(client, self._seconds_left))

    async def unless_stopped(self, wait: Coroutine[None, None, None]) -> bool:
        """Await a startup step. Return False if a signal interrupts it."""
        began = monotonic()
        waiting, stopping = asyncio.create_task(wait), asyncio.create_task(self.stopped.wait())
        try:
            await asyncio.wait([waiting, stopping], return_when=asyncio.FIRST_COMPLETED)
            if waiting.done():
                waiting.result()
        finally:
            waiting.cancel()
            stopping.cancel()
        # In whole seconds, so that an error quotes the user's own limit unless an earlier wait took long.
        self._seconds_left = max(0, self._seconds_left - int(monotonic() - began))
        return not self.stopped.is_set()
