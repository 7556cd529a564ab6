"""Connects a client from its folder, and keeps the folder's configuration up to date."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

from quorate.client.aio import CONNECT_SECONDS, AsyncClient
from quorate.client.clean_ups import wait_for_clean_ups
from quorate.client.following import look_when_cut_off, write_down
from quorate.client.waiting import ClientLimits
from quorate.folders.folder import client_folder_of, load_client
from quorate.host.service_import import connecting
from quorate.net.tls import credentials_of

_LIMITS: Final = ClientLimits()


@asynccontextmanager
async def connect(
    path: str | os.PathLike[str],
    *,
    sessions: int = _LIMITS.sessions,
    wait_seconds: float = CONNECT_SECONDS,
    passphrase: str | None = None,
) -> AsyncIterator[AsyncClient]:
    """Connect to the cluster of the client folder *path*, and yield an `AsyncClient`, which is closed on exit.

    *wait_seconds* limits the wait for enough replicas to connect. With 0 there is no wait, and operations queue until
    the cluster is reachable: use this for a cluster that may be down.

    *sessions* is the number of requests in flight. Each carries any number of concurrent calls.

    *passphrase* decrypts an encrypted key. The default comes from `QUORATE_PASSPHRASE_FILE` or `QUORATE_PASSPHRASE`.

    Raises ConfigurationError if the folder is invalid, or ClusterUnreachable, which names the missing replicas and the
    reasons, if the wait expires.

    Example: `async with quorate.connect("quorate-data/client") as cluster: ...`
    """
    connecting()
    key_pair, configuration = load_client(path, None if passphrase is None else lambda _: passphrase)
    credentials = credentials_of(client_folder_of(path), key_pair, configuration)
    client = AsyncClient(key_pair, configuration, _LIMITS._replace(sessions=sessions), credentials=credentials)
    folder = client_folder_of(path).absolute()
    client.when_moved = partial(write_down, folder)
    looking = asyncio.create_task(look_when_cut_off(folder, lambda: client.is_cut_off, client.follow))
    try:
        if wait_seconds > 0:
            await client.wait_connected(wait_seconds)
        yield client
    finally:
        looking.cancel()
        try:
            await wait_for_clean_ups()
        finally:
            client.close()
        await client.wait_closed()
