"""Rate and resource limits for connections, applied before any signature is checked (decisions; B20)."""

from __future__ import annotations

from typing import NamedTuple


class Rate(NamedTuple):
    """A limit on a peer's incoming traffic. Excess is delayed by TCP backpressure, not dropped."""

    bytes_per_second: float
    frames_per_second: float
    burst_seconds: float = 1.0
    """Burst size, in seconds of unused allowance."""


class LinkLimits(NamedTuple):
    """The limits of the links of one listener or dialer."""

    replica_rate: Rate = Rate(1 << 30, 1_000_000)
    client_rate: Rate = Rate(128 << 20, 100_000)
    queue_bytes_max: int = 32 << 20
    """Maximum bytes queued for a slow peer, beyond which new frames are dropped. A single frame always fits."""
    handshake_seconds: float = 5.0
    """Timeout for connecting, and again for the peer's HELLO and PROOF."""
    handshakes_max: int = 256
    """Maximum number of unauthenticated connections. Beyond that the oldest is closed."""
    links_per_client_max: int = 1024
    """Maximum number of links per client, one for each process with its key. Further ones are refused."""
    files_max: int = 65_536
    """Total number of links at which clients are refused, to leave descriptors for storage and other replicas."""
    unsent_bytes_per_key_max: int = 2 << 30
    """Maximum of the send buffers of one key together. Beyond it the links with the largest ones are closed."""
    silence_seconds: float = 20.0
    """Time after which a dialer replaces a link on which it has sent data but received none (`net.watchdog`)."""


class Meter:
    """A token bucket for bytes and for frames, whichever runs out first. It needs only one number (the generic cell
    rate algorithm)."""

    def __init__(self, rate: Rate) -> None:
        self._seconds_per_byte = 1 / rate.bytes_per_second
        self._seconds_per_frame = 1 / rate.frames_per_second
        self._burst_seconds = rate.burst_seconds
        self._paid_until = 0.0
        """The algorithm's theoretical arrival time (TAT)."""

    def charge(self, size: int, frames: int, now: float) -> float:
        """Account for data received at *now*. Return the seconds to pause reading; zero or less means no pause."""
        cost = max(size * self._seconds_per_byte, frames * self._seconds_per_frame)
        self._paid_until = max(self._paid_until, now - self._burst_seconds) + cost
        return self._paid_until - now
