"""Tells the user of `quorate up` about calls that have diverged or do not return, once each."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Sequence
from itertools import takewhile
from typing import Final

from quorate.client.aio import AsyncClient
from quorate.folders.folder import ClusterFolder
from quorate.monitor.answers import Answer, NoAnswer
from quorate.monitor.divergence import Divergence, compare_answers, name_calls
from quorate.monitor.folders import stuck_calls

_STUCK_SECONDS: Final = 3.0
_ANSWER_SECONDS: Final = 5.0
_REMEMBERED_MAX: Final = 1000


class DivergenceWatch:
    """Finds diverged calls in successive status polls, and reports each once."""

    def __init__(self) -> None:
        self._previous: set[int] = set()
        self._examined: list[Divergence] = []
        self._after = 0
        self._blamed = 0
        """Sequence number of the last reported divergence. Until a checkpoint passes it, new ones may be follow-ups."""
        self._reported: deque[tuple[str, bool]] = deque(maxlen=_REMEMBERED_MAX)

    async def news(self, client: AsyncClient, answers: Sequence[Answer | NoAnswer]) -> list[Divergence]:
        """Return the divergences in this poll's *answers* that have not been reported yet.

        A batch must differ in two consecutive polls, which gives slower replicas time to report their results.
        """
        found = compare_answers(answers, self._after)
        batches = list(takewhile(lambda one: one.sequence_number in self._previous, found))
        self._previous = {one.sequence_number for one in found}
        if not batches or batches == self._examined:
            return []
        self._examined = batches
        has_split = any(one.is_split and one.sequence_number <= self._blamed for one in compare_answers(answers))
        if batches[-1].is_split:
            self._after = batches[-1].sequence_number
        named = await name_calls(client, batches, _ANSWER_SECONDS)
        new = [one for one in named if (one.call, one.is_split) not in self._reported]
        self._reported += ((one.call, one.is_split) for one in new)
        self._blamed = max([self._blamed, *(one.sequence_number for one in new)])
        return [one._replace(is_follow_up=True) for one in new] if has_split else new


async def newly_stuck(cluster: Callable[[], ClusterFolder]) -> AsyncIterator[str]:
    """Yield a description and a remedy, once, for each call that is stuck in two consecutive polls."""
    previous: set[str] = set()
    reported: set[str] = set()
    while True:
        await asyncio.sleep(_STUCK_SECONDS)
        path, configuration = cluster().path, cluster().configuration
        current = set(await asyncio.to_thread(stuck_calls, path, configuration, range(configuration.replica_count)))
        for text in sorted((current & previous) - reported):
            yield text
        previous, reported = current, current & previous
