"""Detects an upgrade of the cluster's state format, so that the client can use cheaper forms of requests."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from quorate import features
from quorate.auth.authenticator import RequestForms
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed
from quorate.messages.report import Report

ASK_SECONDS: Final = 5.0
"""Minimum interval between queries of a replica's format, and the time allowed for its answer."""


class UpgradeWatch:
    """Polls the replicas' state format while requests still use the costlier authentication.

    f + 1 equal answers would prove the format, which never falls. It takes a quorum, so that few replicas are left
    that have yet to execute the change."""

    def __init__(self, forms: RequestForms, replica_count: int, inspect: Callable[[int], Awaitable[Report]]) -> None:
        self._forms = forms
        self._quorums = quorums_of(replica_count)
        self._inspect = inspect
        self._loop = asyncio.get_running_loop()
        self._formats = [0] * replica_count
        self._asked: dict[int, asyncio.Task[None]] = {}
        self._next_round = 0.0
        forms.when_costly = self._ask_all

    def close(self) -> None:
        """Stop polling."""
        self._forms.when_costly = None
        self._give_up()

    def _give_up(self) -> None:
        while self._asked:
            self._asked.popitem()[1].cancel()

    def _ask_all(self) -> None:
        if self._loop.time() < self._next_round:
            return
        self._next_round = self._loop.time() + ASK_SECONDS
        self._give_up()
        for replica in range(self._quorums.replica_count):
            self._asked[replica] = self._loop.create_task(self._ask(replica))

    async def _ask(self, replica: int) -> None:
        with suppress(RequestFailed):
            self._formats[replica] = (await self._inspect(replica)).state_format or 0
        state_format = sorted(self._formats)[-self._quorums.quorum]
        self._forms.has_lasting_sessions |= state_format >= features.LASTING_SESSIONS
        self._forms.may_complain |= state_format >= features.COMPLAINTS
        self._forms.uses_digests |= state_format >= features.REQUEST_DIGESTS
