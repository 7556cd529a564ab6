"""Keep-alive for the idle sessions of a distant client, before state format 4. No I/O.

A session that may have been closed is opened anew before the next request (`client.session`). Across sites that triples
the time of a write. But only a later opening of the same client closes a session (SESS-1), and replicas repeat the
answer to the latest opening without ordering anything (REQ-2). So a quiet session sends its own opening again, once a
second. While a quorum repeats the answer, nobody has opened another one, and this one is open. Otherwise it stops
asking, and is opened anew as usual.

Exactly-once does not rest on this: a request in a closed session fails, and is never sent in another.
"""

from __future__ import annotations

from typing import Final

from quorate.messages.protocol import Outcome, Reply, Request

ASK_MICROSECONDS: Final = 1_000_000
"""Keep-alive interval: half the time for which an idle session is assumed open, leaving half for the replies."""
REST_MAX: Final = 600_000_000
"""Idle time after which keep-alives stop, in microseconds."""
SESSIONS_MIN: Final = 64
"""Minimum `sessions_per_client` for keep-alives. With fewer, a session could be evicted between two of them."""


class Rest:
    """The keep-alive state of one idle session. Times are monotonic microseconds."""

    def __init__(self, opening: Request, quorum: int) -> None:
        self.opening: Final = opening
        self.open_at = 0
        """Send time of the last keep-alive that a quorum confirmed."""
        self._quorum = quorum
        self._asked_at: int | None = None
        """Send time of the unconfirmed keep-alive, if any."""
        self._confirming: set[int] = set()

    def next_question(self, last_used: int) -> int | None:
        """Return when the next keep-alive is due, or None if there is none until the session is used again."""
        if self._asked_at is not None and self._asked_at >= last_used:
            return None
        due = max(last_used, self.open_at) + ASK_MICROSECONDS
        return due if due - last_used <= REST_MAX else None

    def asked(self, now: int) -> None:
        """Record that a keep-alive was sent."""
        self._asked_at = now
        self._confirming.clear()

    def awaits(self, session: int, timestamp: int) -> bool:
        """Whether a reply with this session and timestamp answers the keep-alive."""
        return self._asked_at is not None and (session, timestamp) == (0, self.opening.timestamp)

    def receive(self, reply: Reply) -> None:
        """Record a verified reply to the keep-alive."""
        if reply.outcome == Outcome.SESSION_OPENED:
            self._confirming.add(reply.replica)
        if self._asked_at is not None and len(self._confirming) >= self._quorum:
            self.open_at, self._asked_at = self._asked_at, None
