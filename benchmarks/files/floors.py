"""The work that no replicated file system can avoid, in processor seconds a byte, with pieces of 1 MiB."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from benchmarks.floors import byte_costs


class Floors(NamedTuple):
    """Of all processes together."""

    write: float
    """The client hashes. Each of four replicas receives, and hashes and syncs twice: as a vote, and as state."""
    read: float
    """One replica checks its disk and sends, and the client checks again."""


def measure(directory: Path) -> Floors:
    """On this machine, now."""
    digest, link, disk = byte_costs(directory)
    return Floors(digest + 4 * (link + 2 * digest + 2 * disk), link + 2 * digest)
