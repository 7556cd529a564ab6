"""Tracks which keys a watch reads, and which of them change afterwards (RO-9).

Tables and stores report to a `Tracker`, which a service exposes as `read_tracker`. It is local to one replica. It
decides when a watch runs again, and tells whether a batch has written anything (RO-2, RO-3).

A dependency is the CRC-32 of a key, present or absent, or one of the constants below. A collision costs one needless
run.
"""

from __future__ import annotations

from array import array
from typing import Final
from zlib import crc32

EVERYTHING: Final = -1
"""The dependency that all watches share. It changes on a rollback, a state transfer, an upgrade and the like."""
KEY_SET: Final = -2
"""The dependency of scans and counts: the set of existing keys."""
UNTRACKED: Final = -3
"""The dependency that stands for any state outside tables and stores. It counts as changed after every write."""


class Tracker:
    """The reads of the running watch, and the changes that concern any watch. Native tables share the attributes."""

    __slots__ = ("changed", "reads", "was_written", "watched")

    def __init__(self, was_written: array[int] | None = None) -> None:
        self.was_written: Final = was_written or array("q", [0])
        """One number, which each change sets to 1. The core clears it before a batch."""
        self.reads: Final[set[int]] = set()
        """Dependencies read by the running watch, if any."""
        self.watched: Final[set[int]] = set()
        self.changed: Final[set[int]] = set()

    def start(self) -> None:
        """Record reads until `stop`."""
        self.reads.add(EVERYTHING)

    def stop(self) -> tuple[int, ...]:
        """Stop recording, and return the dependencies read since `start`."""
        reads = tuple(self.reads)
        self.reads.clear()
        return reads

    def read(self, dependency: int) -> None:
        """Record a dependency of the running watch, if any."""
        if self.reads:
            self.reads.add(dependency)

    def read_key(self, key: object) -> None:
        """Record that the running watch, if any, read *key*."""
        if self.reads and isinstance(key, bytes):
            self.reads.add(crc32(key))

    def change(self, dependency: int) -> None:
        """Invalidate the watches with this dependency."""
        self.was_written[0] = 1
        if dependency in self.watched:
            self.changed.add(dependency)

    def change_key(self, key: object) -> None:
        """Invalidate the watches that read *key*, after a write or deletion."""
        self.was_written[0] = 1
        if self.watched and isinstance(key, bytes) and (dependency := crc32(key)) in self.watched:
            self.changed.add(dependency)


def has_own_state(service: object, base: type) -> bool:
    """Whether a service overrides `revert` or `install` of *base*, which shows that it keeps its own index or cache."""
    return any(
        getattr(getattr(service, name), "__func__", None) is not getattr(base, name) for name in ("revert", "install")
    )
