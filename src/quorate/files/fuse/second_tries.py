"""Tracks threads that got ESTALE, for which the kernel retries the path exactly once (see `opening`)."""

from __future__ import annotations

from typing import Final

THREADS_MAX: Final = 1024
LOOKUPS_MAX: Final = 8
"""Number of lookups after which a thread's ESTALE retry counts as finished. A retry that opens nothing, like `stat`,
has no visible end. One is too few: the kernel looks up a changed name twice, and may follow symlinks.
"""


class StaleRetries:
    """The remaining lookups of each thread that is retrying after ESTALE, oldest first."""

    def __init__(self) -> None:
        self._left: dict[int, int] = {}

    def begin(self, thread: int) -> None:
        """Record that a thread is getting ESTALE."""
        self._left[thread] = LOOKUPS_MAX
        if len(self._left) > THREADS_MAX:
            self.end(next(iter(self._left)))

    def count(self, thread: int) -> bool:
        """Count a thread's lookup or creation, and return whether the thread is retrying after ESTALE."""
        left = self._left.pop(thread, 0)
        if left > 1:
            self._left[thread] = left - 1
        return left > 0

    def end(self, thread: int) -> None:
        """End a thread's retry, once it has opened its file."""
        self._left.pop(thread, None)
