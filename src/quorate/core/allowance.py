"""Rate limits on the data that a replica sends on request to a peer or client (B21).

Fetch requests are small and their responses large, so without a limit one faulty peer could monopolise a replica (facts
2.6, point 10). The same holds for a retransmitted request: its reply may be a hundred thousand times larger, and anyone
who has seen the request can replay it.
"""

from __future__ import annotations

from typing import Final

from quorate.core.context import Core

WINDOW: Final = 100_000
"""Length of a peer's rate-limit window, in microseconds."""
BYTES_MAX: Final = 8 << 20
"""Bytes per peer and window. A correct peer has too few fetches in flight to reach it."""
PIECE_BYTES: Final = 1024
"""Minimum charge for looking up one batch or node."""

REPEATED_A_MICROSECOND: Final = 20
"""Rate limit on resent replies per client, in bytes per microsecond (20 MB/s)."""
REPEATED_BURST: Final = 2_000
"""Burst allowance in microseconds, as a client's processes all ask at once after a failure."""
REPEATED_CLIENTS_MAX: Final = 4096


def may_repeat(core: Core, client: bytes, size: int) -> bool:
    """REQ-4: whether the client's rate limit allows resending a reply. If so, charge *size* bytes.

    A client that is refused can retry, and another replica may answer it meanwhile.
    """
    paid_until = max(core.now, core.repeated_until.get(client, 0))
    if paid_until > core.now + REPEATED_BURST:
        return False
    if len(core.repeated_until) >= REPEATED_CLIENTS_MAX:
        core.repeated_until = {one: until for one, until in core.repeated_until.items() if until > core.now}
    core.repeated_until[client] = paid_until + size // REPEATED_A_MICROSECOND
    return True


def may_answer(core: Core, peer: int) -> bool:
    """Whether the peer is within its rate limit. One answer may overshoot it."""
    since, spent = core.answered_bytes.get(peer, (core.now, 0))
    return spent < BYTES_MAX or core.now >= since + WINDOW


def charge(core: Core, peer: int, pieces: int, size: int) -> None:
    """Charge a response of *pieces* items and *size* bytes to the peer's allowance."""
    since, spent = core.answered_bytes.get(peer, (core.now, 0))
    if core.now >= since + WINDOW:
        since, spent = core.now, 0
    core.answered_bytes[peer] = (since, spent + max(size, PIECE_BYTES * max(1, pieces)))
