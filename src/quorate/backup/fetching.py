"""Fetches what replicas keep beside their checkpoints: history (BACKUP-4) and class sources (BACKUP-5)."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final

from quorate.backup.live import ANSWER_SECONDS, PAUSE_SECONDS
from quorate.client.aio import AsyncClient
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed
from quorate.messages.history import PART_BYTES, path_of_version
from quorate.messages.protocol import BackupAnswer
from quorate.messages.tree import Path
from quorate.objects.code.archive import files_of_version

ATTEMPTS: Final = 3
"""Number of attempts before something counts as lost. A faulty replica may stay silent for ever."""
_PARTS_MAX: Final = 1024
"""Maximum number of parts of one answer (1 GiB), so that a faulty replica cannot fill the reader's memory."""


class Fetcher:
    """Asks for the backup with this *nonce*. *advance* is called after each full part."""

    def __init__(self, client: AsyncClient, nonce: int, advance: Callable[[], None] = lambda: None) -> None:
        self._client, self._nonce, self._advance = client, nonce, advance

    async def part(self, number: int, path: Path, replica: int) -> bytes | None:
        """Return one replica's answer, or None if it has none."""
        with suppress(RequestFailed):
            for _ in range(ATTEMPTS):
                pieces = await self._client.fetch_backup(replica, self._nonce, number, (path,), ANSWER_SECONDS)
                if pieces.answer != BackupAnswer.BUSY:
                    return pieces.data[0] if pieces.data else None
                await asyncio.sleep(PAUSE_SECONDS)
        return None

    async def joined(self, number: int, path: Path, replica: int) -> bytes | None:
        """Join the parts below *path*. They are numbered from 1, and the last is shorter than `PART_BYTES`."""
        parts: list[bytes] = []
        while (
            len(parts) < _PARTS_MAX and (part := await self.part(number, (*path, len(parts) + 1), replica)) is not None
        ):
            parts.append(part)
            if len(part) != PART_BYTES:
                return b"".join(parts)
            self._advance()
        return None

    async def agreed(self, ask: Callable[[int], Awaitable[bytes | None]]) -> tuple[bytes, list[int]] | None:
        """Ask all replicas. Return the answer that f + 1 of them give, and these replicas."""

        async def answer_of(replica: int) -> tuple[int, bytes | None]:
            return replica, await ask(replica)

        count = self._client.configuration.replica_count
        senders, weak = defaultdict[bytes | None, list[int]](list), quorums_of(count).weak
        tasks = [asyncio.create_task(answer_of(replica)) for replica in range(count)]
        try:
            for task in asyncio.as_completed(tasks):
                replica, answer = await task
                senders[answer].append(replica)
                if answer is not None and len(senders[answer]) == weak:
                    return answer, senders[answer]
                if count - len(senders[None]) < weak:
                    break
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        return None

    async def sources(self, version: str) -> list[bytes]:
        """BACKUP-5: return the files of a class version, or none if they cannot be had.

        They need f + 1 replicas beside the digest, which does not cover the imports that early releases kept apart."""
        agreed = await self.agreed(partial(self.joined, 0, path_of_version(version)))
        return [] if agreed is None else list(files_of_version(version, agreed[0]).values())
