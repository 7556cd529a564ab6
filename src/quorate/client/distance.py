"""Finds out whether a client's requests travel over long links (LINK-12).

The time of an answer cannot tell, as a busy cluster in one site is slow too. Two measurements do not grow with the
load: TCP's shortest round trips to the replicas, and the shortest ones between replicas, which they report.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final

from quorate.client.pacing import Pacing
from quorate.core.estimates import LONG_ROUND_TRIP, largest_confirmed, spacing_for
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed
from quorate.messages.report import Report
from quorate.net.alarm import MICROSECONDS

FIRST_PAUSE_SECONDS: Final = 1.0
"""Time until the replicas are asked again. It doubles, as only a cluster that has just started knows too little."""
LAST_PAUSE_SECONDS: Final = 64.0


class Distance:
    """The length of the links. It is measured only while somebody asks for it.

    *round_trips* returns TCP's round trip to each replica in seconds, or None where that is unknown."""

    def __init__(
        self,
        round_trips: Callable[[], Sequence[float | None]],
        inspect: Callable[[int], Awaitable[Report]],
        pacing: Pacing,
    ) -> None:
        self._pacing = pacing
        self._round_trips = round_trips
        self._inspect = inspect
        self._loop = asyncio.get_running_loop()
        self._asked: list[asyncio.Task[None]] = []
        self._by_replica: dict[int, int] = {}
        self._connections: dict[int, int] = {}
        self._spacing = 0
        self.connections = 0
        """How many connections of clients the replicas have."""
        self._pause, self._next_round = FIRST_PAUSE_SECONDS, 0.0

    def spacing(self) -> int:
        """Return the pause between two requests in microseconds, or 0 unless the links are known to be long."""
        if self._loop.time() >= self._next_round:
            self._next_round = self._loop.time() + self._pause
            self._pause = min(2 * self._pause, LAST_PAUSE_SECONDS)
            self.close()
            self._asked = [self._loop.create_task(self._ask(replica)) for replica in range(len(self._round_trips()))]
        return self._spacing

    def spacing_if_slow(self) -> int:
        """Like `spacing`, but quick answers rule out long links without a question."""
        return self.spacing() if self._pacing.shortest_answer >= LONG_ROUND_TRIP else 0

    def reset(self) -> None:
        """Forget the replicas of an earlier configuration. The spacing holds until the new ones answer."""
        self.close()
        self._by_replica.clear()
        self._connections.clear()
        self._pause, self._next_round = FIRST_PAUSE_SECONDS, 0.0

    def close(self) -> None:
        """Stop waiting for answers."""
        while self._asked:
            self._asked.pop().cancel()

    async def _ask(self, replica: int) -> None:
        with suppress(RequestFailed):
            report = await self._inspect(replica)
            own, peers = self._round_trips(), report.peers or {}
            faults = quorums_of(len(own)).faults
            onward = largest_confirmed((_microseconds(peer.ping_seconds) for peer in peers.values()), faults)
            self._by_replica[replica] = max(_microseconds(own[replica]), onward)
            self._spacing = spacing_for(largest_confirmed(self._by_replica.values(), faults))
            self._connections[replica] = report.client_links or 0
            self.connections = largest_confirmed(self._connections.values(), faults)


def _microseconds(seconds: float | None) -> int:
    return int((seconds or 0) * MICROSECONDS)
