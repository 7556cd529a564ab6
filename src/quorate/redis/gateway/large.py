"""Transfers operations and replies that are too large for one message in pieces (`redis.engine.pieces`)."""

from __future__ import annotations

import asyncio
import secrets
from collections import deque
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from time import monotonic
from typing import Final

from quorate.errors import OperationTooLarge, PermissionDenied, RequestFailed, RequestNotSent, RequestTimeout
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
"""Upper bound on the encoding overhead of a piece, in bytes."""
ALWAYS_FITS: Final = 48 << 10
"""Operation size that fits one message under any `request_bytes_max`."""
_AT_ONCE: Final = 2
"""Maximum number of concurrent large operations. The replicas store the pieces of only a few."""
_IN_FLIGHT: Final = 4
_ATTEMPTS: Final = 12
_PAUSE_SECONDS: Final = 0.5
"""Step of the linear backoff between attempts, which total about half a minute."""
RENEW_SECONDS: Final = 15.0
"""Interval at which a chunk fetch is ordered, which makes the replicas keep the stored reply for another minute."""
_REPLY_LOST: Final = "the command was executed, but its large reply could not be fetched"
_NOT_EXECUTED: Final = tuple(f"-{text}\r\n".encode() for text in (GONE, NO_ROOM))


class LargeInvoker:
    """An `Invoker` for operations and replies of any size."""

    def __init__(self, invoker: Invoker, message_bytes: int) -> None:
        self._invoker = invoker
        self._message_bytes = message_bytes
        """Maximum size of an operation sent in one message."""
        self._turns = asyncio.Semaphore(_AT_ONCE)

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        """Submit an operation of any size, and return a future for its result. *timeout* applies to each message."""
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
        """Fetch and join the pieces of a stored reply. Return empty bytes if the replicas have dropped it."""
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
        """Execute *operation*, splitting it again if `request_bytes_max` is lowered meanwhile."""
        message_bytes = self._message_bytes
        while True:
            try:
                return await self._execute_in(message_bytes - AROUND_A_PIECE, operation, timeout)
            except OperationTooLarge as error:
                if error.bytes_max >= message_bytes:
                    raise
                message_bytes = error.bytes_max

    async def _execute_in(self, room: int, operation: bytes, timeout: float | None) -> bytes:
        """Execute *operation*, sending at most *room* bytes of it per message."""
        if len(operation) <= room:
            return await self._send(Generous(operation), timeout)
        name, size = secrets.token_bytes(12), min(PIECE_BYTES, room)
        try:
            async for refusal in _results_of(self._send(piece, timeout) for piece in _cut(name, operation, size)):
                if refusal:
                    return refusal
        except (PermissionDenied, RequestNotSent):
            raise
        except RequestFailed as error:
            raise RequestNotSent(f"the operation could not be sent and was not executed: {error}") from error
        return await self._send(Whole(name, -(-len(operation) // size)), timeout)

    def _send(self, part: Part, timeout: float | None, *, only_reads: bool = False) -> asyncio.Future[bytes]:
        return self._invoker.submit(encode_part(part), timeout, only_reads=only_reads)


class WholeOrInPieces:
    """An `Invoker` that sends an operation whole, falling back to *large* if `request_bytes_max` drops below its size
    before execution."""

    def __init__(self, invoker: Invoker, large: LargeInvoker) -> None:
        self._invoker = invoker
        self._large = large

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        """Submit an operation, and return a future for its result. If it proves too large, it is resent in chunks."""
        whole = self._invoker.submit(operation, timeout, only_reads=only_reads)

        async def or_in_pieces() -> bytes:
            with suppress(OperationTooLarge):
                return await whole
            return await self._large.submit(operation, timeout, only_reads=only_reads)

        return asyncio.ensure_future(or_in_pieces())


def _cut(name: bytes, operation: bytes, size: int) -> Iterator[Piece]:
    view = memoryview(operation)
    for number, start in enumerate(range(0, len(operation), size)):
        yield Piece(name, len(operation), number, bytes(view[start : start + size]))


async def _results_of(answers: Iterator[asyncio.Future[bytes]]) -> AsyncIterator[bytes]:
    """Yield results in order, with at most `_IN_FLIGHT` pending. Advancing *answers* sends the next message."""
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
