"""Which replicas answer a client. A connection alone does not tell: it stays open behind a proxy, and to a process that
is frozen."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from quorate.client.aio import AsyncClient
from quorate.errors import RequestFailed, RequestTimeout

ASK_SECONDS: Final = 10.0
"""A replica is asked so often, and has so long to answer."""


@contextmanager
def answering(client: AsyncClient) -> Iterator[Callable[[], int]]:
    """Gives a function that counts the replicas which are connected and not silent. Enter it on the client's loop."""
    silent: set[int] = set()
    asking = [asyncio.create_task(_ask(client, one, silent)) for one in range(client.configuration.replica_count)]
    try:
        yield lambda: len(set(client.connected) - silent)
    finally:
        for task in asking:
            task.cancel()


async def _ask(client: AsyncClient, replica_id: int, silent: set[int]) -> None:
    while True:
        await asyncio.sleep(ASK_SECONDS)
        while replica_id in client.connected and not await _answers(client, replica_id):
            silent.add(replica_id)
        silent.discard(replica_id)


async def _answers(client: AsyncClient, replica_id: int) -> bool:
    """On a narrow link the question or its answer may wait behind large frames. That is no silence."""
    before = client.link_progress[replica_id]
    try:
        await client.inspect(replica_id, ASK_SECONDS)
    except RequestFailed as error:
        return not isinstance(error, RequestTimeout) or client.link_progress[replica_id] != before
    return True
