"""Sends one attempt of a blocking command, and waits for its reply however large or late it is."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from quorate.gateways.ports import Invoker
from quorate.messages.reasons import Code
from quorate.redis.gateway.replies import code_of


class BlockingInvoker:
    """An `Invoker` that sends a blocking command through *invoker*, and again through *large* if the reply is too big.

    Both attempts share one future. Otherwise the waiting room could retry between them, and the command would pop
    twice.

    With *when_late*, a timeout calls that function instead of failing the future, because the command could still pop
    afterwards and the element would be lost.
    """

    def __init__(self, invoker: Invoker, large: Invoker, when_late: Callable[[], None] | None) -> None:
        self._invoker = invoker
        self._large = large
        self._when_late = when_late

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        """Submit one attempt of the blocking command, and return a future for its reply."""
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
