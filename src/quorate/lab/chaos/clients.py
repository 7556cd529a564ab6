"""A client proxy that can reconnect after a restore, which invalidates all existing connections."""

from __future__ import annotations

from contextlib import AsyncExitStack
from pathlib import Path

from quorate.client.aio import AsyncClient
from quorate.client.from_folder import connect


class ReconnectingClient:
    """A proxy for the current `AsyncClient` of a folder."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._connection = AsyncExitStack()
        self._client: AsyncClient | None = None

    def __getattr__(self, name: str) -> object:
        return getattr(self._client, name)

    async def reconnect(self) -> None:
        """Connect with the folder's current `cluster.toml`. Operations of the previous connection fail."""
        async with self._connection.pop_all():
            self._client = await self._connection.enter_async_context(connect(self._folder, wait_seconds=0))

    async def disconnect(self) -> None:
        """Close the connection."""
        await self._connection.aclose()
