"""Finds out a cluster's state format: one before 6 gets no operations, and one from 7 on gets no clear links."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from quorate import features
from quorate.client.replicas import Replicas
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed, RequestNotSent
from quorate.messages.report import Report

_REPORT_SECONDS: Final = 2.0
_PAUSE_SECONDS: Final = 0.05


class FormatCheck:
    """Asks the replicas for their state format, until it is known to be recent. A format never falls.

    `cluster.toml` has the format in which the cluster began. So it can prove that the format is recent, but never that
    it is old. *when_judged* gets the refusal, or None once operations may be sent.
    """

    def __init__(
        self,
        replicas: Replicas,
        inspect: Callable[[int, float], Awaitable[Report]],
        when_judged: Callable[[RequestNotSent | None], None],
    ) -> None:
        self.has_passed = replicas.configuration.state_format >= features.SERVED_TO_CLIENTS
        self._replicas = replicas
        self._inspect = inspect
        self._when_judged = when_judged
        self._asking: asyncio.Task[RequestNotSent | None] | None = None
        self._is_closed = False

    def start(self) -> asyncio.Task[RequestNotSent | None]:
        """Ask the replicas, unless that is under way. A refusal is not remembered, as an upgrade may follow it."""
        if self._asking is None or self._asking.done():
            self._asking = asyncio.create_task(self._judge())
        return self._asking

    async def require(self) -> None:
        """Wait for the replicas' answer, and raise RequestNotSent if their format is too old."""
        if not self.has_passed:
            await asyncio.wait([asking := self.start()])
            if not asking.cancelled() and (refusal := asking.result()):
                raise RequestNotSent(*refusal.args)

    def waive(self) -> None:
        """Let operations through in any format, for an administrator's steps that an upgrade may need first."""
        self.has_passed = True
        self._when_judged(None)

    def link_changed(self, replica_id: int) -> None:
        """Ask again if a clear link may come, or has come: the format may have been raised since the handshakes."""
        if not self._is_closed and self._replicas.may_get_clear_link(replica_id):
            self.start()

    def close(self) -> None:
        """Stop asking."""
        self._is_closed = True
        if self._asking is not None:
            self._asking.cancel()

    async def _judge(self) -> RequestNotSent | None:
        while (state_format := await self._agreed_format()) is None:
            await asyncio.sleep(_PAUSE_SECONDS)
        if state_format >= features.ENCRYPTED_LINKS:
            self._replicas.refuse_clear_links()
        self.has_passed |= state_format >= features.SERVED_TO_CLIENTS
        text = f"the cluster's state has format {state_format}, which is too old to serve: run `quorate upgrade`"
        self._when_judged(refusal := None if self.has_passed else RequestNotSent(text))
        return refusal

    async def _agreed_format(self) -> int | None:
        """Return the newest format that f + 1 replicas have, so that one is correct. An old one needs a quorum."""
        quorums = quorums_of(self._replicas.configuration.replica_count)
        formats: list[int] = []
        agreed = 0
        asking = [asyncio.ensure_future(self._format_at(one)) for one in range(quorums.replica_count)]
        try:
            for answer in asyncio.as_completed(asking):
                if (found := await answer) is None:
                    continue
                formats.append(found)
                agreed = sorted(formats)[-quorums.weak] if len(formats) >= quorums.weak else 0
                is_old = sum(one < features.SERVED_TO_CLIENTS for one in formats) >= quorums.quorum
                # The first f + 1 answers may hold a liar's, which would hide a newer format.
                is_recent = agreed >= features.SERVED_TO_CLIENTS and len(formats) >= quorums.quorum
                if is_old or is_recent or agreed >= features.ENCRYPTED_LINKS:
                    return agreed
            return agreed if agreed >= features.SERVED_TO_CLIENTS else None
        finally:
            for task in asking:
                task.cancel()

    async def _format_at(self, replica_id: int) -> int | None:
        with suppress(RequestFailed):
            return (await self._inspect(replica_id, _REPORT_SECONDS)).state_format or 1
        return None
