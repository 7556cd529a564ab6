"""The unit in which history is stored and sent: the decided batches between two checkpoints."""

from __future__ import annotations

from typing import Final, Protocol

from msgspec import Struct

from quorate.messages.protocol import Digest, Natural
from quorate.messages.skips import Skip

HISTORY: Final = 2**32 - 3
"""FETCH-BACKUP with the path (HISTORY, part) asks for the interval after its sequence number. Part 0 is the `Interval`.
The others are slices of the encoded list of its batches; the last is shorter than `PART_BYTES`, and may be empty."""
PART_BYTES: Final = 1 << 20


class Interval(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The header of the batches from `after` + 1 to `last`. It is equal at all correct replicas."""

    after: Natural
    seed: Digest
    """The hash chain over all batches, at `after`."""
    last: Natural
    last_seed: Digest
    skipped: dict[Natural, Skip]
    """What was left out, by sequence number (GUARD-4). The chain does not cover this."""


class History(Protocol):
    """A replica's storage for intervals."""

    def keep(self, interval: Interval, batches: list[bytes]) -> None:
        """Store an interval before its CHECKPOINT is sent."""

    def read(self, after: int, part: int) -> bytes | None:
        """Return a part of the interval after a checkpoint, or None if it is not stored."""
