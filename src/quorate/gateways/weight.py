"""Classifies a gateway's connections as heavy or light, by the size of their traffic. Pure.

Replicas measure the load per connection to them, and cannot tell the gateway's users apart. So the gateway sends the
operations of heavy connections through a second client, which the replicas throttle if it really is heavy.
"""

from __future__ import annotations

from typing import Final

HEAVY_BYTES: Final = 16 << 10
LIGHT_BYTES: Final = 4 << 10
"""Average size below which a heavy connection counts as light again.

It is lower than `HEAVY_BYTES`, so that the short tail of a pipeline does not reclassify the connection.
"""
THROTTLED_BYTES: Final = 32 << 10
"""Target size of an operation and its result when a throttled pipeline is split."""


class Weight:
    """Moving averages of the sizes of one connection's operations and results."""

    __slots__ = ("_received", "_sent", "is_heavy")

    def __init__(self) -> None:
        self._sent = self._received = 0
        self.is_heavy = False
        """Whether the next operation is likely to be large."""

    def note(self, sent: int, received: int) -> None:
        """Record the sizes of an operation and its result."""
        self._sent, self._received = (self._sent + sent) // 2, (self._received + received) // 2
        self.is_heavy = self._sent + self._received >= (LIGHT_BYTES if self.is_heavy else HEAVY_BYTES)

    @property
    def throttled_bytes(self) -> int:
        """The pipeline bytes to send at once, so that they and their results total about `THROTTLED_BYTES`."""
        return self.sent_share_of(THROTTLED_BYTES)

    def sent_share_of(self, total: int) -> int:
        """Return the size of an operation that, with its result, is likely to have *total* bytes."""
        return max(1, total * self._sent // (self._sent + self._received)) if self._received else total
