"""The client that sends the lab page's requests to a running laboratory."""

from __future__ import annotations

import asyncio
from typing import Final

from quorate.client.aio import AsyncClient
from quorate.lab.attack.callers import now
from quorate.lab.attack.dialects import dialect_of
from quorate.lab.attack.members import Laboratory

OPERATION: Final = b"write lab-page hello"
"""The operation that the page sends. It is a write, because reads bypass ordering and would show no protocol run."""
PATIENCE_SECONDS: Final = 30.0
"""Request timeout, long enough for a view change."""


class Visitor:
    """The lab page's client. It connects on first use, and keeps its session."""

    def __init__(self, laboratory: Laboratory) -> None:
        self._laboratory = laboratory
        self._client: AsyncClient | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._waiting = 0
        self.answered_at = 0
        """When a request was last answered."""

    async def ask(self) -> None:
        """Execute `OPERATION` on the cluster. Raises QuorateError if the service does not support it, or on timeout."""
        configuration = self._laboratory.configuration
        operation = dialect_of(configuration.service).encode(OPERATION)
        if self._client is None:
            self._client = AsyncClient(self._laboratory.callers[1], configuration)
            self._loop = asyncio.get_running_loop()
        self._waiting += 1
        try:
            await self._client.invoke(operation, PATIENCE_SECONDS)
            self.answered_at = now()
        finally:
            self._waiting -= 1

    @property
    def waits(self) -> bool:
        """Whether a request has no answer yet."""
        return self._waiting > 0

    def leave(self) -> None:
        """Close the connections. Any thread may call this."""
        if self._client is not None and self._loop is not None:
            self._loop.call_soon_threadsafe(self._client.close)
