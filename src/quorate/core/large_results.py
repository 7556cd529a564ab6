"""REQ-5: a cache of large results, for answering retransmitted requests.

The replicated tables keep the last results of every session, and every checkpoint contains them. With large results
these tables could grow to a gibibyte for each client. So the tables have only the digests of large results, and the
results themselves are kept here: as long as there is room, and until the replica restarts. A replica that has lost
them sends the digest, and so vouches for the results that another replica sends.
"""

from __future__ import annotations

from typing import Final

from quorate.core.tables import Results
from quorate.messages.digests import encoded_bytes, results_bytes
from quorate.messages.protocol import Request

BYTES_MAX: Final = 128 << 20


class LargeResults:
    """The newest large results, one for each session."""

    def __init__(self) -> None:
        self._kept: dict[tuple[bytes, int], tuple[bytes, Results]] = {}
        """By client and session: the digest, and the results."""
        self._bytes = 0
        self._repeats: dict[tuple[bytes, int], tuple[int, int]] = {}
        """By client and session: the number of retransmissions, and the earliest time at which another counts."""

    def put(self, request: Request, digest: bytes, results: Results) -> None:
        """Cache a session's latest results, evicting the oldest entries if necessary."""
        key = (request.client, request.session)
        self.drop(key)
        self._kept[key] = (digest, results)
        self._bytes += encoded_bytes(results)
        while self._bytes > BYTES_MAX:
            self.drop(next(iter(self._kept)))

    def whole(self, request: Request, results: Results | bytes) -> Results | bytes:
        """Resolve a digest to its cached results. Return *results* unchanged if it is no digest, or not cached."""
        digest, kept = self._kept.get((request.client, request.session), (b"", ()))
        return kept if results == digest else results

    def count_repeat(self, request: Request, now: int, pause: int) -> int | None:
        """Count a retransmission, and return the count. Return 0 if its results are not cached, and None if it came
        within *pause* of the last one counted."""
        key = (request.client, request.session)
        if key not in self._kept:
            return 0
        repeats, due = self._repeats.get(key, (0, now))
        if now < due:
            return None
        self._repeats[key] = (repeats + 1, now + pause)
        return repeats + 1

    def take_over(self, earlier: LargeResults, bytes_max: int) -> None:
        """Copy the previous configuration's cache, except for results larger than *bytes_max*."""
        self._kept = {key: one for key, one in earlier._kept.items() if results_bytes(one[1]) <= bytes_max}
        self._bytes = sum(encoded_bytes(results) for _, results in self._kept.values())

    def drop(self, key: tuple[bytes, int]) -> None:
        """Forget the results of a client's session."""
        self._repeats.pop(key, None)
        _, dropped = self._kept.pop(key, (b"", ()))
        self._bytes -= encoded_bytes(dropped)
