"""Whether to wait for more operations before sending a message. Pure."""

from __future__ import annotations

from typing import Final

LINGER_MAX: Final = 3000
"""Microseconds for which a request may wait for callers."""
LINGER_CALLERS_MIN: Final = 8
"""Fewer callers gain less from sharing a request than they would wait."""
_ENOUGH: Final = 0.9
"""The share of the expected operations that ends the wait."""
_BACKOFF_MAX: Final = 64


class Gathering:
    """Delays a message while the callers of the last batch are still submitting their next operations.

    The delay ends with the first event loop iteration that adds none, so an absent caller blocks nobody.
    """

    def __init__(self) -> None:
        self.expected = 0
        """Number of operations last answered together, which predicts how many will follow."""
        self._seen = 0
        """Queue length in the previous loop iteration."""

    def are_more_coming(self, waiting: int) -> bool:
        """Whether to wait one more iteration, given the number of operations now *waiting*."""
        has_grown, self._seen = waiting > self._seen, waiting
        if has_grown and waiting < self.expected:
            return True
        self._seen = 0
        return False


class Linger:
    """Delays a request until the callers that were just answered have sent their next operations.

    A gateway's callers need several event loop iterations for that, so `Gathering` misses them, and they would stay
    split over two requests. Callers that keep their own pace do not come back in time. So after each wait in vain, an
    exponentially growing number of requests does not wait.
    """

    def __init__(self) -> None:
        self._expected = 0
        self._until = 0
        self._backoff = 0
        self._to_skip = 0

    def begin(self, callers: int, latency: int, now: int) -> None:
        """Expect so many *callers* after an answer, for at most the *latency* that a further request would cost."""
        if self._to_skip:
            self._to_skip -= 1
        elif callers >= LINGER_CALLERS_MIN and not self._until:
            self._expected, self._until = callers, now + min(latency, LINGER_MAX)

    def held_until(self, waiting: int, now: int) -> int:
        """Return the time until which so many *waiting* operations are held, or 0."""
        if self._until and waiting >= _ENOUGH * self._expected:
            self._until, self._backoff = 0, self._backoff * 3 // 4
        elif self._until and now >= self._until:
            self._until, self._backoff = 0, min(2 * self._backoff + 1, _BACKOFF_MAX)
            self._to_skip = self._backoff
        return self._until
