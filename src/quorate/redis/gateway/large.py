"""Operations and replies that are too large for one message travel in pieces (`redis.engine.pieces`)."""

from __future__ import annotations

import asyncio
import secrets
from collections import deque
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from time import monotonic
from typing import Final

from quorate.errors import RequestFailed, RequestRefused, RequestTimeout
from quorate.gateways.ports import Invoker
from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.pieces import (
    GONE,
    NO_ROOM,
    PIECE_BYTES,
    Fetch,
    Forget,
    Generous,
    Kept,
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
_ATTEMPTS: Final = 12
_PAUSE_SECONDS: Final = 0.5
"""Each pause between attempts is so much longer than the last, which makes half a minute in all."""
RENEW_SECONDS: Final = 15.0
"""So often a fetch is ordered, so that the replicas keep the reply while a slow link carries it."""
_REPLY_LOST: Final = "the command was executed, but its large reply could not be fetched"
_NOT_EXECUTED: Final = tuple(f"-{text}\r\n".encode() for text in (GONE, NO_ROOM))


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
        return asyncio.ensure_future(self._run(operation, timeout, only_reads))

    async def _run(self, operation: bytes, timeout: float | None, only_reads: bool) -> bytes:
        async with self._turns:
            for attempt in range(_ATTEMPTS):
                if attempt:
                    await asyncio.sleep(_PAUSE_SECONDS * attempt)
                result = await self._execute(operation, timeout)
                if (kept := kept_reply(result)) is None:
                    if result not in _NOT_EXECUTED:
                        return result
                elif reply := await self._fetch(kept, timeout):
                    return reply
                elif not only_reads:
                    raise RequestTimeout(f"{_REPLY_LOST}: the replicas have dropped it")
            return CommandError(NO_ROOM).reply if kept else result

    async def _fetch(self, kept: Kept, timeout: float | None) -> bytes:
        """A reply that waits in pieces. Empty: the replicas have dropped it."""
        try:
            pieces = [piece async for piece in _results_of(self._fetches(kept, timeout))]
        except RequestFailed as error:
            raise RequestTimeout(f"{_REPLY_LOST}: {error}") from error
        with suppress(RequestFailed):  # then it expires
            await self._send(Forget(kept.name), timeout)
        return b"".join(pieces) if all(pieces) else b""

    def _fetches(self, kept: Kept, timeout: float | None) -> Iterator[asyncio.Future[bytes]]:
        renewed_at = monotonic()
        for number in range(kept.pieces):
            if renews := monotonic() >= renewed_at + RENEW_SECONDS:
                renewed_at = monotonic()
            yield self._send(Fetch(kept.name, number), timeout, only_reads=not renews)

    async def _execute(self, operation: bytes, timeout: float | None) -> bytes:
        if len(operation) <= self._message_bytes - AROUND_A_PIECE:
            return await self._send(Generous(operation), timeout)
        name = secrets.token_bytes(12)
        try:
            async for refusal in _results_of(self._send(piece, timeout) for piece in self._cut(name, operation)):
                if refusal:
                    return refusal
        except RequestTimeout as error:
            raise RequestRefused(f"the operation could not be sent and was not executed: {error}") from error
        return await self._send(Whole(name, -(-len(operation) // self._piece_bytes)), timeout)

    def _cut(self, name: bytes, operation: bytes) -> Iterator[Piece]:
        view, size = memoryview(operation), self._piece_bytes
        for number, start in enumerate(range(0, len(operation), size)):
            yield Piece(name, len(operation), number, bytes(view[start : start + size]))

    def _send(self, part: Part, timeout: float | None, *, only_reads: bool = False) -> asyncio.Future[bytes]:
        return self._invoker.submit(encode_part(part), timeout, only_reads=only_reads)


async def _results_of(answers: Iterator[asyncio.Future[bytes]]) -> AsyncIterator[bytes]:
    """The results, in order. *answers* sends a message at each step, and a few are on their way at a time."""
    waiting: deque[asyncio.Future[bytes]] = deque()
    try:
        for answer in answers:
            waiting.append(answer)
            if len(waiting) == _IN_FLIGHT:
                yield await waiting.popleft()
        while waiting:
            yield await waiting.popleft()
    finally:
        for answer in waiting:
            answer.cancel()
