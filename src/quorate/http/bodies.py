"""Receives the bodies of requests, within limits on their size, their time and their total."""

from __future__ import annotations

import asyncio
import re
from typing import Final

from starlette.types import Receive

from quorate.http.problems import Problem
from quorate.http.requests import BODY_BYTES_MAX, Headers

TOTAL_BYTES_MAX: Final = 64 << 20
UPLOAD_SECONDS: Final = 30
_SMALL_BYTES_MAX: Final = 16 << 10
_LOST: Final = (
    "a body was announced, and did not arrive. Some servers drop it if the client offers HTTP/2 with `Upgrade`: "
    "let the client use HTTP/1.1, or run uvicorn with `--http h11`"
)


class Bodies:
    """Counts the bytes of all bodies from their arrival until `release`."""

    def __init__(self) -> None:
        self.total = 0

    async def receive(self, body: bytearray, receive: Receive, headers: Headers) -> None:
        """Fill *body*, which the caller must release even if this raises a `Problem`."""
        if await self._receive_part(body, receive):  # most bodies have one part, and need no timer
            try:
                async with asyncio.timeout(UPLOAD_SECONDS):
                    while await self._receive_part(body, receive):
                        pass
            except TimeoutError:
                raise Problem("bad-request", f"the body did not arrive within {UPLOAD_SECONDS} seconds") from None
        if _is_cut_short(body, headers):
            raise Problem("bad-request", _LOST)

    def release(self, body: bytearray) -> None:
        """Free a body, and stop counting it."""
        self.total -= len(body)
        body.clear()

    async def _receive_part(self, body: bytearray, receive: Receive) -> bool:
        message = await receive()
        if message["type"] != "http.request":
            raise Problem("bad-request", "the body is incomplete")
        body += (part := message.get("body", b""))
        self.total += len(part)
        if len(body) > BODY_BYTES_MAX:
            raise Problem("too-large", f"a body has at most {BODY_BYTES_MAX:,} bytes: make several calls")
        # Large uploads leave room for ordinary calls.
        if self.total > (TOTAL_BYTES_MAX if len(body) <= _SMALL_BYTES_MAX else TOTAL_BYTES_MAX * 3 // 4):
            raise Problem("unavailable", "the gateway holds too many bodies of other requests: try again")
        return bool(message.get("more_body"))


def _is_cut_short(body: bytearray, headers: Headers) -> bool:
    """Whether less arrived than was announced. The method would run with its defaults instead of the arguments."""
    if "transfer-encoding" in headers:  # some clients send a POST without a body as zero chunks
        return not body and ("upgrade" in headers or "content-type" in headers)
    length = headers.get("content-length", "0")
    return not re.fullmatch("[0-9]{1,18}", length) or len(body) < int(length)
