"""The decided batches that a replica keeps for peers that fetch its state (GC-2).

The log's history covers one window, which a busy group passes in less than a second. A state transfer takes longer, and
without the batches that were decided meanwhile it would only lead to the next transfer.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, NamedTuple

from quorate.core.log import MessageLog

BYTES_MAX: Final = 256 << 20
"""Maximum size of the backlog, for all peers together."""
ENTRY_BYTES: Final = 400
"""Memory that an entry takes besides its batch. Counting it bounds the number of empty batches."""


class Lease(NamedTuple):
    """A peer's reservation of the batches above sequence number *after*, which are kept for it until time *until*."""

    after: int
    until: int


class Backlog:
    """Batches at or below the low watermark, kept for peers in state transfer. Empty while no peer holds a `Lease`."""

    def __init__(self) -> None:
        self.leases: dict[int, Lease] = {}
        self.digests: OrderedDict[int, bytes] = OrderedDict()
        """Decided digests by sequence number, in ascending order."""
        self.bodies: dict[bytes, tuple[bytes, int]] = {}
        """Maps a digest to its batch and highest sequence number: a batch may be decided more than once."""
        self.size = 0

    def extend(self, log: MessageLog, stable: int) -> None:
        """GC-2: copy the batches that peers need from the log, before its low watermark moves to *stable*."""
        if not self.leases:
            return  # reading the log would force the native core to hand it back
        after = max(min(self.leases.values()).after, next(reversed(self.digests), 0), log.low_watermark - log.window)
        for number in range(after + 1, min(stable, log.high_watermark) + 1):
            digest = log.decided_digest(number)
            if digest is None or (batch := log.batch(digest)) is None:
                continue
            data, replaced = batch.data, self.bodies.get(digest, (b"", 0))[0]
            self.digests[number], self.bodies[digest] = digest, (data, number)
            self.size += ENTRY_BYTES + len(data) - len(replaced)
            while self.size > BYTES_MAX:
                self._drop_oldest()

    def release(self, now: int) -> None:
        """End expired leases, and drop the batches that no peer needs."""
        self.leases = {peer: lease for peer, lease in self.leases.items() if now < lease.until}
        lowest = min(self.leases.values(), default=None)
        while self.digests and (lowest is None or next(iter(self.digests)) <= lowest.after):
            self._drop_oldest()

    def _drop_oldest(self) -> None:
        number, digest = self.digests.popitem(last=False)
        self.size -= ENTRY_BYTES
        if self.bodies[digest][1] == number:
            self.size -= len(self.bodies.pop(digest)[0])
