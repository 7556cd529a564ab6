"""Runs the Redis gateway for a cluster, and keeps it in step with the cluster's settings and the password files."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

from quorate.client.aio import AsyncClient
from quorate.client.request_sizes import largest_operation
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed
from quorate.gateways.background import in_background
from quorate.gateways.passwords import PASSWORD_SECONDS, follow_password, how_to_make
from quorate.redis.engine.limits import LONGEST_STRING_BY_DEFAULT, limits_for
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation
from quorate.redis.engine.settings import LONGEST
from quorate.redis.gateway.limits import SHORT_COMMAND_BYTES, GatewayLimits, ScanLimits
from quorate.redis.gateway.roster import ClusterFacts
from quorate.redis.gateway.scanner import split_arguments
from quorate.redis.gateway.server import RespServer, serve_redis
from quorate.redis.gateway.users import DEFAULT, User, Users
from quorate.services.registry import PASSWORD_FILE
from quorate.text.address import Address

_SETTING_SECONDS: Final = 5.0
"""Maximum wait at startup to read the cluster's proto-max-bulk-len. The default applies until it is read."""


@asynccontextmanager
async def serving(
    users: Sequence[User],
    folders: dict[bytes, Path],
    client: AsyncClient,
    address: Address,
    timeout: float,
    tls: ssl.SSLContext | None,
) -> AsyncIterator[RespServer]:
    """Serve Redis clients, and at the end finish the commands in progress. *folders* has each user's folder by name,
    and *client* is that of the default user."""
    configuration = client.configuration
    server = await serve_redis(
        client, *address, limits=limits_of(configuration, timeout), users=users, cluster=_facts(configuration), tls=tls
    )
    server.roster.remedy = how_to_make(folders[DEFAULT])
    try:
        with in_background(follow_passwords(server.roster.users, folders), _follow_cluster(client, server)):
            yield server
    finally:
        server.close()
        await server.wait_closed()


@asynccontextmanager
async def following_settings(client: AsyncClient, server: RespServer) -> AsyncIterator[None]:
    """Read the cluster's proto-max-bulk-len if that is quick, and follow its changes."""
    is_known = asyncio.Event()
    with in_background(_follow_state(client, server, is_known)):
        with suppress(TimeoutError):
            await asyncio.wait_for(is_known.wait(), _SETTING_SECONDS)
        yield


def limits_of(configuration: ClusterConfiguration, timeout: float) -> GatewayLimits:
    settings = configuration.settings
    longest_argument = limits_for(settings.request_bytes_max, settings.reply_bytes_max).longest_argument
    scan = ScanLimits(max(settings.request_bytes_max, SHORT_COMMAND_BYTES), longest_argument)
    scan.allow(LONGEST_STRING_BY_DEFAULT)  # clients may connect before the cluster's setting is known
    return GatewayLimits(answer_seconds=timeout, scan=scan, message_bytes=largest_operation(configuration))


def _facts(configuration: ClusterConfiguration) -> ClusterFacts:
    quorums = quorums_of(configuration.replica_count)
    return ClusterFacts(configuration.replica_count, quorums.faults, quorums.quorum, configuration.settings.durability)


async def follow_passwords(users: Users, folders: dict[bytes, Path], seconds: float = PASSWORD_SECONDS) -> None:
    """Poll the password files, and apply changes to later AUTH commands."""
    async with asyncio.TaskGroup() as tasks:
        for name, folder in folders.items():
            known, change = users.named(name).password, partial(users.change_password, name)
            tasks.create_task(follow_password(name, folder, PASSWORD_FILE, known, change, seconds))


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
