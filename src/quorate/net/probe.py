"""Asks who listens at an address, and in which configuration. No link is opened.

If the two sides are in different configurations, the later one hands its chain to the other (MEMBER-7).
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final, NoReturn

from quorate.net.greeting import Greeting
from quorate.net.handshake import Hello, Identity, Role
from quorate.net.tls import Credentials

PROBE_SECONDS: Final = 5.0


async def probe(identity: Identity, host: str, port: int, credentials: Credentials | None) -> Hello | None:
    """What the other side says of itself, which it has not proved. None: nobody of this cluster answers in time."""
    over = asyncio.Event()
    greeting = Greeting(identity, Role.DIALER, None, PROBE_SECONDS, _no_link, lambda *_: over.set(), only_asks=True)
    protocol = greeting if credentials is None else credentials.secure(greeting, Role.DIALER)
    try:
        with suppress(OSError, UnicodeError):  # TimeoutError is an OSError
            async with asyncio.timeout(PROBE_SECONDS):
                await asyncio.get_running_loop().create_connection(lambda: protocol, host, port)
                await over.wait()
    finally:
        greeting.close()
    return greeting.hello


def _no_link(*_: object) -> NoReturn:
    raise AssertionError("a probe ends before the proofs")
