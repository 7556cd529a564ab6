"""Backoff from the read-only path to ordered reads. Pure."""

from __future__ import annotations

from typing import Final

PAUSE_MAX: Final = 1_000_000
"""Maximum back-off before direct reads are tried again, in microseconds."""
FAILURE_LASTS: Final = 10_000_000
"""Time after a failed READ for which others are expected to fail too."""


class ReadPause:
    """After a READ that failed, all reads are ordered for as long as that READ took. The pause doubles with each
    further failure, and ends with a success.

    Example: a client asks for a key that others write all the time. The replicas' answers differ, and each READ is
    time lost. READs that were in progress already when one failed count once together. Times are monotonic
    microseconds."""

    def __init__(self) -> None:
        self._pause = 0
        self._until = 0
        self._failed_at = 0

    def is_over(self, now: int) -> bool:
        """Whether the read-only path may be tried again."""
        return now >= self._until

    def has_failed_lately(self, now: int) -> bool:
        """Whether a READ has failed within `FAILURE_LASTS`."""
        return self._failed_at > 0 and now < self._failed_at + FAILURE_LASTS

    def note(self, asked: int, ordered: int, sent: int, now: int) -> None:
        """Update the back-off after a READ of *asked* operations, of which *ordered* fell back to ordering."""
        if 2 * ordered <= asked:
            self._pause = self._until = 0
        elif sent >= self._failed_at:
            self._pause = min(max(2 * self._pause, now - sent), PAUSE_MAX)
            self._until, self._failed_at = now + self._pause, now
