"""Waiting for an address to listen on. After a power cut, a process may start before its name server or its VPN."""

from __future__ import annotations

import asyncio
import errno
import logging
import math
import socket
from time import monotonic
from typing import Final

from quorate.errors import QuorateError
from quorate.net.addresses import addresses_of

RETRY_SECONDS: Final = 1.0
LOG_SECONDS: Final = 10.0
"""Interval between log messages while waiting."""


async def wait_for_address(host: str, seconds: float = math.inf) -> None:
    """Wait until *host* resolves to addresses that this machine has. Raises QuorateError after *seconds*."""
    deadline, log_at = monotonic() + seconds, -math.inf
    while (why := await why_unavailable(host)) is not None:
        now = monotonic()
        if now >= deadline:
            raise QuorateError(f"{host} cannot be listened on ({why}): check the address, or wait longer")
        if now >= log_at:
            log_at = now + LOG_SECONDS
            logging.getLogger("quorate").warning("waiting-for-address", extra={"fields": {"host": host, "why": why}})
        await asyncio.sleep(min(RETRY_SECONDS, deadline - now))


async def why_unavailable(host: str) -> str | None:
    """Return why *host* cannot be bound yet, or None. Permanent errors also give None, and surface on listening."""
    try:
        async with asyncio.timeout(RETRY_SECONDS):
            addresses = await addresses_of(host, 0)
    except UnicodeError:
        return None
    except OSError as error:  # TimeoutError is an OSError
        return f"the lookup failed: {error.strerror or 'no name server has answered'}"
    for address, _ in addresses:
        try:
            family, _, _, _, where = socket.getaddrinfo(address, 0, flags=socket.AI_NUMERICHOST)[0]
            with socket.socket(family) as trial:
                trial.bind(where)
        except OSError as error:
            if error.errno == errno.EADDRNOTAVAIL:
                return f"this machine does not have the address {address}"
    return None
