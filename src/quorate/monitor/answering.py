"""Tracks which replicas respond to a client. An open connection proves nothing: it may end at a proxy, or at a frozen
process."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from quorate.client.aio import AsyncClient
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed, RequestTimeout
from quorate.messages.report import Report
from quorate.runtime.health.hearing import is_silent
from quorate.runtime.health.readiness import why_not_voting

ASK_SECONDS: Final = 10.0
"""Interval between status queries to a replica, and their timeout."""
_HINDERED_ANSWERS: Final = 2
_REMEDY: Final = "unless it is down, run `quorate doctor` on this machine: here one replica fewer may fail"

log: Final = logging.getLogger("quorate")


class Answering:
    """Tracks which replicas answer a client, and which of them can vote."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self.silent: Final[set[int]] = set()
        self.hindered: Final[Counter[int]] = Counter()
        """Number of consecutive reports in which each replica was unable to vote."""

    @property
    def heard(self) -> set[int]:
        """The replicas that are connected and answering."""
        return set(self._client.connected) - self.silent

    @property
    def voting(self) -> set[int]:
        """The responsive replicas that can vote. One report to the contrary, as in a view change, is ignored."""
        return {replica for replica in self.heard if self.hindered[replica] < _HINDERED_ANSWERS}


@contextmanager
def answering(client: AsyncClient) -> Iterator[Answering]:
    """Poll all replicas while the block runs. Enter it on the client's event loop.

    Silent replicas are logged, because no other process can see that they have failed for this client.
    """
    known = Answering(client)
    asking = asyncio.create_task(_ask_all(client, known))
    try:
        yield known
    finally:
        asking.cancel()


async def _ask_all(client: AsyncClient, known: Answering) -> None:
    """Poll every replica. Start over in each configuration, since ids may be reassigned."""
    while True:
        asking = [asyncio.create_task(_ask(client, one, known)) for one in range(client.configuration.replica_count)]
        try:
            await client.next_configuration()
        finally:
            for task in asking:
                task.cancel()
        known.silent.clear()
        known.hindered.clear()


async def _ask(client: AsyncClient, replica_id: int, known: Answering) -> None:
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
        while replica_id in client.connected and not await _answers(client, replica_id, known):
            known.silent.add(replica_id)
            tell(is_heard=False)
        known.silent.discard(replica_id)
        tell(is_heard=replica_id in client.connected)


async def _answers(client: AsyncClient, replica_id: int, known: Answering) -> bool:
    """Query a replica's status. Return False only if the query times out and its link makes no progress meanwhile."""
    before = client.link_progress[replica_id]
    try:
        answer = await client.inspections.ask(replica_id, ASK_SECONDS)
    except RequestFailed as error:
        return not isinstance(error, RequestTimeout) or client.link_progress[replica_id] != before
    known.hindered[replica_id] = 0 if can_vote(answer, client.configuration) else known.hindered[replica_id] + 1
    return True


def can_vote(answer: Report, configuration: ClusterConfiguration) -> bool:
    """Whether a replica votes and receives messages from a quorum. Older releases do not report their peers."""
    if why_not_voting(answer) is not None:
        return False
    if (peers := answer.peers) is None:
        return True
    interval = configuration.settings.status_interval_ms
    heard = sum(peer.brings_bytes or not is_silent(peer.silent_seconds, interval) for peer in peers.values())
    return 1 + heard >= quorums_of(configuration.replica_count).quorum
