"""An in-memory vote log, written and read by the production code."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import Final

from quorate.errors import require
from quorate.messages.records import Record
from quorate.persistence.placed_records import PlacedRecords, decode_group
from quorate.persistence.sectors import SECTOR
from quorate.persistence.segments import decode_segments

SEGMENT_BYTES: Final = 4 * SECTOR
"""Segment size. It is small, so that short runs reuse segments."""
_PENDING_MAX: Final = 1024


class MemoryMedium:
    """An in-memory `persistence.segments.Medium`. A power failure keeps an arbitrary subset of its unsynced sectors."""

    number = 1

    def __init__(self) -> None:
        self.data = bytearray(2 * SECTOR)
        """What is on disk. The header is left zero."""
        self.unsynced: list[tuple[int, bytes]] = []
        """Sectors with their offsets, in the order in which they were written."""

    def write_at(self, offset: int, sectors: bytes | memoryview) -> None:
        """Queue sectors for the next sync, extending the file if needed."""
        self.data += bytes(max(0, offset + len(sectors) + SECTOR - len(self.data)))
        self.unsynced += [(offset + at, bytes(sectors[at : at + SECTOR])) for at in range(0, len(sectors), SECTOR)]

    def sync(self) -> None:
        """Make all written sectors durable."""
        for offset, sector in self.unsynced:
            self.data[offset : offset + SECTOR] = sector
        self.unsynced.clear()


class VoteFile:
    """A replica's vote log across restarts. Commits are deferred until it is read, as many runs never read it."""

    def __init__(self) -> None:
        self._pending: list[Sequence[Record]] = []
        self._begin(PlacedRecords())

    def commit(self, records: Sequence[Record]) -> None:
        """Append records that were written and synced."""
        self._pending.append(records)
        if len(self._pending) >= _PENDING_MAX:
            self._catch_up()

    def restart(self, whole: Sequence[Record], torn: Sequence[Record]) -> list[Record]:
        """Simulate a power failure after writing the records *whole*, and during the write of *torn*.

        Return the records that are read back after the restart.
        """
        self._catch_up()
        self._kept.commit(whole, self._segments)
        self._platter.sync()
        self._kept.commit(torn, self._segments)
        random, sectors = Random(self._segments.groups), self._platter.unsynced
        sectors[:] = random.sample(sectors, random.randrange(len(sectors)))
        self._platter.sync()
        groups, damage = decode_segments(self._platter.number, bytes(self._platter.data[SECTOR:]))
        require(damage is None, f"DISK-2: a power failure does not damage the file of votes, but {damage}")
        self._begin(PlacedRecords(record for _, group in groups for record in decode_group(group)))
        return self._kept.records()

    def _begin(self, kept: PlacedRecords) -> None:
        self._kept, self._platter = kept, MemoryMedium()
        self._segments = kept.begin_file(self._platter, SEGMENT_BYTES)

    def _catch_up(self) -> None:
        for records in self._pending:
            self._kept.commit(records, self._segments)
            self._segments.sync()
        self._pending.clear()
