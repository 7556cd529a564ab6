"""Detects whether a client that has sent EOF has only half-closed its connection, and is still reading.

TCP reports a close and a half-close alike. Only a write tells them apart: a socket that is closed answers it with a
reset, and one that still reads acknowledges it.
"""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from typing import Final

from quorate.host import system

_PATIENCE_SECONDS: Final = 5.0
_LOOK_SECONDS: Final = 0.002


async def acknowledges(transport: asyncio.Transport) -> bool:
    """Whether the client acknowledges all that was written to it, within a few seconds."""
    connected: socket.socket = transport.get_extra_info("socket")
    with suppress(OSError):  # includes TimeoutError
        async with asyncio.timeout(_PATIENCE_SECONDS):
            while True:
                await asyncio.sleep(_LOOK_SECONDS)
                if transport.is_closing() or connected.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                    break
                if not (transport.get_write_buffer_size() or system.has_unacknowledged_data(connected)):
                    return True
    return False
