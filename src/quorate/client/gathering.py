"""Whether to wait one more turn of the event loop for more operations before sending a message. Pure."""

from __future__ import annotations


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
