"""Undoes blocking pops whose clients have disconnected. The gateway holds the only copy of such an element."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final

from quorate.errors import RequestFailed, RequestNotSent

Send = Callable[[list[bytes]], Awaitable[bytes]]

_DESPITE_MAXMEMORY: Final = b"#!lua flags=allow-oom\nreturn redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"
_PAUSE_SECONDS: Final = 1.0
_ATTEMPTS: Final = 3600
_SHOWN_BYTES: Final = 200


class PopUndoer:
    """Pushes back elements that were popped for clients that have disconnected, and tracks that pending work."""

    def __init__(self) -> None:
        self._open: set[asyncio.Future[Any]] = set()
        """Pops in flight for disconnected clients, and the tasks that undo them."""

    def expect(self, pop: asyncio.Future[Any]) -> None:
        """Track a pop whose client may have disconnected, so `finish` awaits it."""
        self._open.add(pop)
        pop.add_done_callback(self._open.discard)

    def begin(self, commands: list[list[bytes]], send: Send) -> None:
        """Execute undo commands in order, in the background.

        The first is sent at once, so that it precedes other clients' next commands.
        """
        first = None
        with suppress(RequestFailed):  # not sent: the task will send it
            first = send(commands[0])
        self.expect(asyncio.create_task(_give_back(deque(commands), send, first)))

    async def finish(self, seconds: float) -> None:
        """Wait up to *seconds* for all pending undos, then cancel the rest."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while self._open:
                    await asyncio.wait(self._open)
        for late in self._open:
            late.cancel()
        await asyncio.gather(*self._open, return_exceptions=True)


async def _give_back(commands: deque[list[bytes]], send: Send, first: Awaitable[bytes] | None) -> None:
    """Send the commands that undo a pop, in order. *first* is the first one's reply, if already sent."""
    key = commands[0][1]
    try:
        while commands:
            if why := await _insist(commands.popleft(), send, first):
                logging.getLogger("quorate").error("pop-not-undone", extra=_about(key, why))
            first = None
    except asyncio.CancelledError:
        logging.getLogger("quorate").error("pop-not-undone", extra=_about(key, "the gateway stops"))
        raise


async def _insist(command: list[bytes], send: Send, sent: Awaitable[bytes] | None) -> str:
    """Send a command, and return the reason for its failure, or "" on success.

    It is retried only while it has certainly not been executed, since a retry could otherwise duplicate an element.
    """
    why = ""
    for attempt in range(_ATTEMPTS):
        if attempt == 1:
            logging.getLogger("quorate").warning("pop-undone-later", extra=_about(command[1], why))
        if attempt:
            await asyncio.sleep(_PAUSE_SECONDS)
        try:
            why = await _refusal_of(command, send, None if attempt else sent)
        except RequestNotSent as failure:
            why = str(failure)
        except RequestFailed as failure:
            return str(failure) or type(failure).__name__
        if not why or why.startswith("WRONGTYPE"):
            break
    return why


async def _refusal_of(command: list[bytes], send: Send, sent: Awaitable[bytes] | None) -> str:
    """Send an undo command, bypassing `maxmemory` if needed. Return the error text, or "" on success."""
    name, key, *words = command
    reply = await (sent or send(command))
    if reply.startswith(b"-OOM"):
        reply = await send([b"EVAL", _DESPITE_MAXMEMORY, b"1", key, name, *words])
    return reply[1:].decode(errors="backslashreplace").strip() if reply.startswith(b"-") else ""


def _about(key: bytes, why: str) -> dict[str, dict[str, str]]:
    return {"fields": {"key": key[:_SHOWN_BYTES].decode(errors="backslashreplace"), "why": why}}
