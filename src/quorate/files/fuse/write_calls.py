"""Tracks a file's `write` calls, to tell when the kernel has updated its size.

The kernel applies the new size only when the writing process resumes. Until then it may ignore a size from the mount,
yet show it to `stat`. A mapping of that size would get SIGBUS, and the next `stat` a smaller size.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

_WAKING_SECONDS: Final = 0.05
"""Time after a reply by which the writing process is assumed to have resumed."""


class WriteCalls:
    """Counts the started and the answered `write` calls on a file. The kernel issues them sequentially."""

    def __init__(self) -> None:
        self.begun = self.answered = 0
        self._changed: asyncio.Event | None = None

    @contextmanager
    def one(self) -> Iterator[None]:
        """Count a `write` as in progress for the duration of the block."""
        self.begun += 1
        self._tell()
        try:
            yield
        finally:
            self.answered += 1
            self._tell()

    async def until_taken_in(self) -> None:
        """Wait until the kernel has presumably applied the file size from all writes so far. That is once they are
        answered, and either the next write has begun or `_WAKING_SECONDS` have passed.
        """
        begun = self.begun
        while self.answered < begun:
            await self._change()
        with suppress(TimeoutError):
            async with asyncio.timeout(_WAKING_SECONDS):
                while self.begun == begun:
                    await self._change()

    async def _change(self) -> None:
        self._changed = self._changed or asyncio.Event()
        await self._changed.wait()

    def _tell(self) -> None:
        changed, self._changed = self._changed, None
        if changed is not None:
            changed.set()
