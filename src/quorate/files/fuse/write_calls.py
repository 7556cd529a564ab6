"""The `write` calls on one file, as far as the kernel's idea of its size depends on them.

The kernel takes the new size when the writing program runs again. Until then it may ignore a size that the mount gives
it, and still show it to `stat`. A mapping of that size would give SIGBUS, and the next `stat` a smaller one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

_WAKING_SECONDS: Final = 0.05
"""A program is taken to have run again so long after its answer."""


class WriteCalls:
    """Counts them. The kernel makes one after the other."""

    def __init__(self) -> None:
        self.begun = self.answered = 0
        self._changed: asyncio.Event | None = None

    @contextmanager
    def one(self) -> Iterator[None]:
        """The mount handles a `write`."""
        self.begun += 1
        self._tell()
        try:
            yield
        finally:
            self.answered += 1
            self._tell()

    async def until_taken_in(self) -> None:
        """Wait until the kernel knows of all that have begun: they are answered, and the next one has come."""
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
