"""Which replicas answer a client. A connection alone does not tell: it stays open behind a proxy, and to a process that
is frozen."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from quorate.client.aio import AsyncClient
from quorate.errors import RequestFailed, RequestTimeout

ASK_SECONDS: Final = 10.0
"""A replica is asked so often, and has so long to answer."""
_REMEDY: Final = "unless it is down, run `quorate doctor` on this machine: here one replica fewer may fail"

log: Final = logging.getLogger("quorate")


@contextmanager
def answering(client: AsyncClient) -> Iterator[Callable[[], set[int]]]:
    """Gives a function that tells the replicas which are connected and not silent. Enter it on the client's loop.

    The log names the others. No other process can see that, and for this client they count as failed."""
    silent: set[int] = set()
    asking = [asyncio.create_task(_ask(client, one, silent)) for one in range(client.configuration.replica_count)]
    try:
        yield lambda: set(client.connected) - silent
    finally:
        for task in asking:
            task.cancel()


async def _ask(client: AsyncClient, replica_id: int, silent: set[int]) -> None:
    was_heard = True

    def tell(*, is_heard: bool) -> None:
        nonlocal was_heard
        if was_heard and not is_heard:
            log.warning("replica-not-heard", extra={"fields": {"peer": replica_id, "remedy": _REMEDY}})
        elif is_heard and not was_heard:
            log.warning("replica-heard-again", extra={"fields": {"peer": replica_id}})
        was_heard = is_heard

    while True:
        await asyncio.sleep(ASK_SECONDS)
        while replica_id in client.connected and not await _answers(client, replica_id):
            silent.add(replica_id)
            tell(is_heard=False)
        silent.discard(replica_id)
        tell(is_heard=replica_id in client.connected)


async def _answers(client: AsyncClient, replica_id: int) -> bool:
    """On a narrow link the question or its answer may wait behind large frames. That is no silence."""
    before = client.link_progress[replica_id]
    try:
        await client.inspect(replica_id, ASK_SECONDS)
    except RequestFailed as error:
        return not isinstance(error, RequestTimeout) or client.link_progress[replica_id] != before
    return True
