"""Operations and replies that are too large for one message travel in pieces (`redis.engine.pieces`)."""

from __future__ import annotations

import asyncio
import secrets
from collections import deque
from collections.abc import AsyncIterator, Iterator
from typing import Final

from quorate.errors import RequestRefused, RequestTimeout
from quorate.gateways.ports import Invoker
from quorate.redis.engine.errors import ReplyTooLarge
from quorate.redis.engine.pieces import (
    GONE,
    NO_ROOM,
    PIECE_BYTES,
    Fetch,
    Forget,
    Generous,
    Part,
    Piece,
    Whole,
    encode_part,
    kept_reply,
)

AROUND_A_PIECE: Final = 128
"""More than a piece needs besides its bytes."""
_AT_ONCE: Final = 2
"""So many large operations are in progress at a time. The replicas keep the pieces of a few."""
_IN_FLIGHT: Final = 4
_ATTEMPTS: Final = 6
_PAUSE_SECONDS: Final = 0.5
_NOT_EXECUTED: Final = tuple(f"-{text}\r\n".encode() for text in (GONE, NO_ROOM))
_TOO_LARGE: Final = ReplyTooLarge().reply


class LargeInvoker:
    """Has operations of any size executed, with replies of any size. Satisfies `Invoker`."""

    def __init__(self, invoker: Invoker, message_bytes: int) -> None:
        self._invoker = invoker
        self._message_bytes = message_bytes
        """The largest operation that travels in one message."""
        self._piece_bytes = min(PIECE_BYTES, message_bytes - AROUND_A_PIECE)
        self._turns = asyncio.Semaphore(_AT_ONCE)

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        """See `Invoker.submit`. Each message may take *timeout* seconds."""
        return asyncio.ensure_future(self._run(operation, timeout))

    async def _run(self, operation: bytes, timeout: float | None) -> bytes:
        async with self._turns:
            for attempt in range(1, _ATTEMPTS + 1):
                result = await self._execute(operation, timeout)
                if result not in _NOT_EXECUTED or attempt == _ATTEMPTS:
                    break
                await asyncio.sleep(_PAUSE_SECONDS * attempt)
            kept = kept_reply(result)
            if kept is None:
                return result
            pieces = (Fetch(kept.name, number) for number in range(kept.pieces))
            reply = b"".join([piece async for piece in self._send_all(pieces, timeout, only_reads=True)])
            await self._send(Forget(kept.name), timeout)
            return reply

    async def _execute(self, operation: bytes, timeout: float | None) -> bytes:
        if len(operation) <= self._message_bytes - AROUND_A_PIECE:
            return await self._send(Generous(operation), timeout)
        name = secrets.token_bytes(12)
        try:
            async for refusal in self._send_all(self._cut(name, operation), timeout):
                if refusal:
                    return refusal
        except RequestTimeout as error:
            raise RequestRefused(f"the operation could not be sent and was not executed: {error}") from error
        return await self._send(Whole(name, -(-len(operation) // self._piece_bytes)), timeout)

    def _cut(self, name: bytes, operation: bytes) -> Iterator[Piece]:
        view, size = memoryview(operation), self._piece_bytes
        for number, start in enumerate(range(0, len(operation), size)):
            yield Piece(name, len(operation), number, bytes(view[start : start + size]))

    async def _send_all(
        self, parts: Iterator[Part], timeout: float | None, *, only_reads: bool = False
    ) -> AsyncIterator[bytes]:
        """The results, in order, with a few messages on their way at a time."""
        waiting: deque[asyncio.Future[bytes]] = deque()
        try:
            for part in parts:
                waiting.append(self._send(part, timeout, only_reads=only_reads))
                if len(waiting) == _IN_FLIGHT:
                    yield await waiting.popleft()
            while waiting:
                yield await waiting.popleft()
        finally:
            for answer in waiting:
                answer.cancel()

    def _send(self, part: Part, timeout: float | None, *, only_reads: bool = False) -> asyncio.Future[bytes]:
        return self._invoker.submit(encode_part(part), timeout, only_reads=only_reads)


class FallbackInvoker:
    """Sends a blocking command in one message, and again through *large* if its reply had no room. Satisfies `Invoker`.

    Both tries share one future. Otherwise the waiting room would send the command between them, and it would pop twice.
    """

    def __init__(self, invoker: Invoker, large: Invoker) -> None:
        self._invoker = invoker
        self._large = large

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        """See `Invoker.submit`. Each try may take *timeout* seconds."""
        first = self._invoker.submit(operation, timeout, only_reads=only_reads)

        async def run() -> bytes:
            result = await first
            return await self._large.submit(operation, timeout) if result == _TOO_LARGE else result

        return asyncio.ensure_future(run())
