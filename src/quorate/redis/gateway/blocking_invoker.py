"""Sends one try of a blocking command, and waits for its reply however large or late that is."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from quorate.gateways.ports import Invoker
from quorate.messages.reasons import Code
from quorate.redis.gateway.replies import code_of


class BlockingInvoker:
    """Sends a blocking command through *invoker*, and again through *large* if its reply had no room. Both share one
    future: otherwise the waiting room would send the command between them, and it would pop twice.

    With *when_late* the command has no time-out, because it could still pop afterwards, and nobody would give that
    back. *when_late* is called instead. Satisfies `Invoker`."""

    def __init__(self, invoker: Invoker, large: Invoker, when_late: Callable[[], None] | None) -> None:
        self._invoker = invoker
        self._large = large
        self._when_late = when_late

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        """See `Invoker.submit`."""
        limit = timeout if self._when_late is None else None
        first = self._invoker.submit(operation, limit, only_reads=only_reads)
        if timeout is not None and self._when_late is not None:
            timer = asyncio.get_running_loop().call_later(timeout, self._when_late)
            first.add_done_callback(lambda _: timer.cancel())

        async def with_room() -> bytes:
            if code_of(result := await first) is not Code.REPLY_TOO_LARGE:
                return result
            return await self._large.submit(operation, limit, only_reads=only_reads)

        return first if self._large is self._invoker else asyncio.ensure_future(with_room())
