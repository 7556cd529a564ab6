"""Probes an address for its listener's identity and configuration. No link is opened.

If the two sides are in different configurations, the later one hands its chain to the other (MEMBER-7).
"""

from __future__ import annotations

import asyncio
from contextlib import closing, suppress
from typing import Final, NoReturn

from quorate.net.addresses import addresses_of
from quorate.net.greeting import HandshakeProtocol
from quorate.net.handshake import Hello, Identity, Role
from quorate.net.tls import Credentials

PROBE_SECONDS: Final = 5.0


async def probe(
    identity: Identity, host: str, port: int, credentials: Credentials | None, *, greets: bytes | None = None
) -> Hello | None:
    """Return the unverified HELLO of whoever listens there, or None if nobody of this cluster answers in time.

    If the peer has the public key *greets*, it is also sent our HELLO.
    """

    async def ask(address: tuple[str, int], seconds: float) -> Hello | None:
        over = asyncio.Event()
        greeting = HandshakeProtocol(
            identity, Role.DIALER, greets, seconds, _no_link, lambda *_: over.set(), only_asks=True
        )
        protocol = greeting if credentials is None else credentials.secure(greeting, Role.DIALER)
        with closing(greeting), suppress(OSError):  # TimeoutError is an OSError
            async with asyncio.timeout(seconds):
                await asyncio.get_running_loop().create_connection(lambda: protocol, *address)
                await over.wait()
        return greeting.hello

    try:
        async with asyncio.timeout(PROBE_SECONDS):
            addresses = await addresses_of(host, port)
    except (OSError, UnicodeError):
        return None
    for address in addresses:  # each gets a share of the time: a network may drop all packets to one of them
        if (hello := await ask(address, PROBE_SECONDS / len(addresses))) is not None:
            return hello
    return None


def _no_link(*_: object) -> NoReturn:
    raise AssertionError("a probe ends before the proofs")
