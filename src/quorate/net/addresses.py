"""The addresses that a host's name stands for."""

from __future__ import annotations

import asyncio
import socket
from concurrent.futures import Future
from contextlib import suppress
from threading import Thread
from time import monotonic
from typing import Final

Addresses = list[tuple[str, int]]

KNOWN_SECONDS: Final = 0.5
"""The time limit of a lookup whose name is known. After it, the addresses of the last lookup are used."""


class HostName:
    """The name of one member. Its name server may be in the site that has failed, so a lookup may take half a minute.
    There is one at a time, and it holds up no other name's."""

    def __init__(self, host: str, port: int) -> None:
        self._where = host, port
        self._lookup: asyncio.Task[Addresses] | None = None
        self._began = 0.0
        self._known: Addresses = []

    @property
    def is_unanswered(self) -> bool:
        """Whether a lookup takes long, and there is no earlier one to go by."""
        return self._lookup is not None and not self._known and monotonic() > self._began + KNOWN_SECONDS

    async def addresses(self) -> Addresses:
        """The present ones, or else the last. The handshake tells whether the member is still there. If the caller is
        cancelled, the lookup goes on for the next."""
        if self._lookup is None:
            self._lookup, self._began = asyncio.create_task(addresses_of(*self._where)), monotonic()
        lookup = self._lookup
        await asyncio.wait([lookup], timeout=KNOWN_SECONDS if self._known else None)
        if lookup.done():
            self._lookup = None
            if lookup.exception() is None or not self._known:
                self._known = lookup.result()
        return list(self._known)

    def close(self) -> None:
        """Nobody waits for the lookup any more."""
        if self._lookup is not None and not self._lookup.cancel() and not self._lookup.cancelled():
            self._lookup.exception()  # else asyncio logs it


async def addresses_of(host: str, port: int) -> Addresses:
    """Where to connect to reach *host*, the best address first. For example, `localhost` is `::1` and `127.0.0.1`.

    A name gets a thread of its own. The event loop has only a few for all lookups, and waits for them at its end."""

    def look_up() -> None:
        try:
            answer.set_result(_resolve(host, port))
        except (OSError, UnicodeError) as error:
            answer.set_exception(error)

    with suppress(OSError):
        return _resolve(host, port, socket.AI_NUMERICHOST)
    answer: Future[Addresses] = Future()
    answer.set_running_or_notify_cancel()
    try:
        Thread(target=look_up, name="lookup", daemon=True).start()
    except RuntimeError as error:
        raise OSError(f"its name cannot be looked up: {error}") from None
    return await asyncio.wrap_future(answer)


def _resolve(host: str, port: int, flags: int = 0) -> Addresses:
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=flags)
    addresses = []
    for family, _, _, _, where in found:
        address = str(where[0])
        if family == socket.AF_INET6 and len(where) == 4 and where[3] and "%" not in address:
            address += f"%{where[3]}"  # a link-local address is of use only with its interface
        addresses.append((address, port))
    return list(dict.fromkeys(addresses))
