"""The threads that have got ESTALE, so that the kernel goes through their path for the last time (see `opening`)."""

from __future__ import annotations

from typing import Final

THREADS_MAX: Final = 1024
LOOKUPS_MAX: Final = 8
"""A try that opens nothing, as that of `stat`, has no visible end. It counts as over after so many lookups of files.
One is not enough: the kernel looks each name up twice if it has changed, and may follow symbolic links."""


class SecondTries:
    """By thread how many lookups are left, the oldest first."""

    def __init__(self) -> None:
        self._left: dict[int, int] = {}

    def begin(self, thread: int) -> None:
        """It gets ESTALE."""
        self._left[thread] = LOOKUPS_MAX
        if len(self._left) > THREADS_MAX:
            self.end(next(iter(self._left)))

    def count(self, thread: int) -> bool:
        """Whether this lookup or creation belongs to a second try."""
        left = self._left.pop(thread, 0)
        if left > 1:
            self._left[thread] = left - 1
        return left > 0

    def end(self, thread: int) -> None:
        """It has opened its file."""
        self._left.pop(thread, None)
