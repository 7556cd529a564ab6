"""The runtime's interfaces to `storage` and `net`. Their classes satisfy these protocols structurally."""

from __future__ import annotations

import time
from collections.abc import Iterable, Sequence
from typing import Protocol

from quorate.messages.reasons import Code
from quorate.messages.records import Record


class Journal(Protocol):
    """Writes a replica's votes. All calls come from one thread."""

    def append(self, records: Sequence[Record]) -> None:
        """Write *records* in order. A record replaces an older one with the same key, and a `Forget` removes some.

        When this returns, the records are as durable as the cluster's `durability` setting promises, and what
        depends on them may be sent. An error stops the replica."""

    def records(self) -> Iterable[Record]:
        """The records that were neither replaced nor removed, in an order in which they can be written again."""


class Peer(Protocol):
    """The authenticated remote end of a link."""

    @property
    def public_key(self) -> bytes:
        """The peer's public key."""

    @property
    def replica_id(self) -> int | None:
        """The id of the replica; None: it is a client."""

    @property
    def is_outdated(self) -> bool:
        """Whether the peer runs a release before 0.7, whose links only TLS can encrypt."""

    @property
    def name(self) -> str:
        """The peer's name in logs and reports."""


class Link(Protocol):
    """An open connection to one peer."""

    @property
    def peer(self) -> Peer:
        """The remote peer."""

    @property
    def close_code(self) -> Code:
        """Why the link was closed."""

    @property
    def is_compiled(self) -> bool:
        """Whether native code handles the link's I/O."""

    @property
    def round_trip(self) -> float | None:
        """The shortest recent round trip, in seconds; None: it is not known."""

    @property
    def brings_bytes(self) -> bool:
        """Whether bytes were received in the last few seconds. False if unknown."""

    @property
    def bytes_received(self) -> int:
        """Total bytes received, including those of an incomplete frame."""

    def note(self, takes_part: bool) -> None:
        """Record that the client sent an INSPECT (False) or another message (True)."""

    def send(self, frame: bytes) -> bool:
        """Queue *frame*. Returns False if the queue is full and the frame was dropped. The protocol retransmits as
        needed."""

    def close(self, reason: str) -> None:
        """Send what is queued, then close."""

    def abort(self, reason: str) -> None:
        """Close at once."""


class Clock(Protocol):
    """The time, in microseconds."""

    def now(self) -> int:
        """Monotonic time, for deadlines."""

    def wall(self) -> int:
        """Time since 1970, which a primary proposes as the agreed time."""


class SystemClock:
    """The machine's clocks."""

    def now(self) -> int:
        """Monotonic time in microseconds, for deadlines."""
        return time.monotonic_ns() // 1000

    def wall(self) -> int:
        """Microseconds since 1970."""
        return time.time_ns() // 1000
