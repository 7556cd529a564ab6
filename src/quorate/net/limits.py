"""What a connection may cost. It is charged before any signature is checked (decisions; B20)."""

from __future__ import annotations

from typing import NamedTuple


class Rate(NamedTuple):
    """How much a peer may send. What is above waits in the peer's own socket."""

    bytes_per_second: float
    frames_per_second: float
    burst_seconds: float = 1.0
    """A peer may send at once what it did not use in so many seconds."""


class LinkLimits(NamedTuple):
    """The limits of the links of one listener or dialer."""

    replica_rate: Rate = Rate(1 << 30, 1_000_000)
    client_rate: Rate = Rate(128 << 20, 100_000)
    queue_bytes_max: int = 32 << 20
    """So many bytes may wait for a slow peer. One frame may always wait. Beyond that the newest is dropped."""
    handshake_seconds: float = 5.0
    """The connection may take so long, and then the other side's HELLO and PROOF."""
    handshakes_max: int = 256
    """So many connections may be open that have not proved who they are. Beyond that the oldest is closed."""
    links_per_client_max: int = 1024
    """Maximum number of links per client, one for each process with its key. Further ones are refused."""
    files_max: int = 65_536
    """Total number of links at which clients are refused, to leave descriptors for storage and other replicas."""
    unsent_bytes_per_key_max: int = 2 << 30
    """Maximum of the send buffers of one key together. Beyond it the links with the largest ones are closed."""


class Meter:
    """A token bucket for bytes and for frames, whichever runs out first. It needs only one number (the generic cell
    rate algorithm)."""

    def __init__(self, rate: Rate) -> None:
        self._seconds_per_byte = 1 / rate.bytes_per_second
        self._seconds_per_frame = 1 / rate.frames_per_second
        self._burst_seconds = rate.burst_seconds
        self._paid_until = 0.0
        """The time up to which everything that came is paid for."""

    def charge(self, size: int, frames: int, now: float) -> float:
        """So much came in at *now*. Returns for how many seconds to stop reading; zero or less: not at all."""
        cost = max(size * self._seconds_per_byte, frames * self._seconds_per_frame)
        self._paid_until = max(self._paid_until, now - self._burst_seconds) + cost
        return self._paid_until - now
