"""The unit in which history is stored and sent: the decided batches between two checkpoints. Also the paths by
which a backup asks for them, and for class sources."""

from __future__ import annotations

from typing import Final, Protocol

from msgspec import Struct

from quorate.messages.protocol import Digest, Natural
from quorate.messages.skips import Skip

HISTORY: Final = 2**32 - 3
"""FETCH-BACKUP with the path (HISTORY, part) asks for the interval after its sequence number. Part 0 is the `Interval`.
The others are slices of the encoded list of its batches; the last is shorter than `PART_BYTES`, and may be empty."""
SOURCES: Final = 2**32 - 4
"""FETCH-BACKUP with the path (*path_of_version, part) asks for the encoded list of a class version's files. Its parts
are numbered from 1."""
PART_BYTES: Final = 1 << 20
NO_CHECKPOINT: Final = 2**62
"""The sequence number of a FETCH for a part of a class version, and of its answer. A newcomer also reports a
`JoinObstacle` with it, as a path of one element. Releases before 0.7 ignore it, like any checkpoint that they lack."""


def path_of_version(version: str) -> tuple[int, int, int]:
    """Return the path of a class version, whose id has 16 hex digits."""
    return SOURCES, int(version[:8], 16), int(version[8:], 16)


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
