"""REQ-5: the large results of executed requests, for clients that ask again.

The replicated tables keep the last results of every session, and every checkpoint contains them. With large results
these tables could grow to a gibibyte for each client. So the tables have only the digests of large results, and the
results themselves are kept here: as long as there is room, and until the replica restarts. A replica that has lost
them sends the digest, and so vouches for the results that another replica sends.
"""

from __future__ import annotations

from typing import Final

from quorate.core.tables import Results
from quorate.messages.digests import results_bytes
from quorate.messages.protocol import Request

BYTES_MAX: Final = 128 << 20


class LargeResults:
    """The newest large results, one for each session."""

    def __init__(self) -> None:
        self._kept: dict[tuple[bytes, int], tuple[bytes, Results]] = {}
        """By client and session: the digest, and the results."""
        self._bytes = 0
        self._repeats: dict[tuple[bytes, int], tuple[int, int]] = {}
        """How often these were asked for again, and from when on that counts anew."""

    def put(self, request: Request, digest: bytes, results: Results) -> None:
        """Keep the last results of a session. The oldest ones make room."""
        key = (request.client, request.session)
        self._drop(key)
        self._kept[key] = (digest, results)
        self._bytes += results_bytes(results)
        while self._bytes > BYTES_MAX:
            self._drop(next(iter(self._kept)))

    def whole(self, request: Request, results: Results | bytes) -> Results | bytes:
        """The results. If only their digest is given, and they are not here any more, it is the digest."""
        digest, kept = self._kept.get((request.client, request.session), (b"", ()))
        return kept if results == digest else results

    def count_repeat(self, request: Request, now: int, pause: int) -> int | None:
        """The request has come again. Returns how often it has; 0 if its results are not kept here. None: it does not
        count, as the last one that did came less than *pause* ago."""
        key = (request.client, request.session)
        if key not in self._kept:
            return 0
        repeats, due = self._repeats.get(key, (0, now))
        if now < due:
            return None
        self._repeats[key] = (repeats + 1, now + pause)
        return repeats + 1

    def take_over(self, earlier: LargeResults, bytes_max: int) -> None:
        """Begin with the results of the configuration before, but for those that no link would carry."""
        self._kept = {key: one for key, one in earlier._kept.items() if results_bytes(one[1]) <= bytes_max}
        self._bytes = sum(results_bytes(results) for _, results in self._kept.values())

    def _drop(self, key: tuple[bytes, int]) -> None:
        self._repeats.pop(key, None)
        _, dropped = self._kept.pop(key, (b"", ()))
        self._bytes -= results_bytes(dropped)
