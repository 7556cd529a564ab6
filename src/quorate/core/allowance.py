"""How much a replica sends to a peer or a client that asks for it (B21).

Questions are small, and the answers with batches and state are large. Without a limit one liar could keep a replica
busy with nothing else (facts 2.6, point 10). The same holds for a request that is sent again: its reply may be a
hundred thousand times as large, and anybody who has seen the request can send it again.
"""

from __future__ import annotations

from typing import Final

from quorate.core.context import Core

WINDOW: Final = 100_000
"""The allowance of a peer is for so many microseconds."""
BYTES_MAX: Final = 8 << 20
"""The allowance in bytes. It is more than an honest peer can use, with the few questions that it has under way."""
PIECE_BYTES: Final = 1024
"""Looking up one batch or one node counts as at least so many bytes."""

REPEATED_A_MICROSECOND: Final = 20
"""So many bytes of repeated replies a client gets for each microsecond: 20 MB a second."""
REPEATED_BURST: Final = 2_000
"""Burst allowance in microseconds, as a client's processes all ask at once after a failure."""
REPEATED_CLIENTS_MAX: Final = 4096


def may_repeat(core: Core, client: bytes, size: int) -> bool:
    """REQ-4: whether a reply of this size is repeated to a client. After a large one the client gets none for a
    while. It can ask again, and another replica may have answered it meanwhile.
    """
    paid_until = max(core.now, core.repeated_until.get(client, 0))
    if paid_until > core.now + REPEATED_BURST:
        return False
    if len(core.repeated_until) >= REPEATED_CLIENTS_MAX:
        core.repeated_until = {one: until for one, until in core.repeated_until.items() if until > core.now}
    core.repeated_until[client] = paid_until + size // REPEATED_A_MICROSECOND
    return True


def may_answer(core: Core, peer: int) -> bool:
    """Whether some of the peer's allowance is left. One answer may go beyond it."""
    since, spent = core.answered_bytes.get(peer, (core.now, 0))
    return spent < BYTES_MAX or core.now >= since + WINDOW


def charge(core: Core, peer: int, pieces: int, size: int) -> None:
    """Count an answer of so many pieces and bytes."""
    since, spent = core.answered_bytes.get(peer, (core.now, 0))
    if core.now >= since + WINDOW:
        since, spent = core.now, 0
    core.answered_bytes[peer] = (since, spent + max(size, PIECE_BYTES * max(1, pieces)))
