"""Buffers ("gathers") the unsent writes to one file, and coalesces them into few calls. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, NamedTuple

from quorate.files.protocol.calls import Caller
from quorate.files.protocol.limits import STEPS_MAX
from quorate.files.protocol.operations import Reach

RUN_BATCHES: Final = 4
"""Number of batches of sequential writes that are sent together."""


class Author(NamedTuple):
    """The user who requested a change, and the `Lease.epoch` at that time, which detects locks lost since."""

    caller: Caller
    epoch: int
    """`Lease.epoch` when the change was requested."""


@dataclass
class Batch:
    """Buffered writes sent in one call. Order is preserved, so they may overlap."""

    author: Author
    reach: Reach
    pieces: list[tuple[int, bytearray]] = field(default_factory=list)
    """The writes, as (offset, data)."""
    size: int = 0
    time: int | None = None
    """The time of the last write."""

    def add(self, offset: int, data: bytes) -> None:
        """Add a write, merging it with the previous one if they are contiguous."""
        if self.pieces and self.pieces[-1][0] + len(self.pieces[-1][1]) == offset:
            self.pieces[-1][1].extend(data)
        else:
            self.pieces.append((offset, bytearray(data)))
        self.size += len(data)

    def continues(self, other: Batch) -> bool:
        """Whether both batches are single plain writes by one author, and this one starts where *other* ends."""
        is_alike = self.author == other.author and self.reach is other.reach is Reach.ALL
        is_single = len(self.pieces) == len(other.pieces) == 1
        return is_alike and is_single and self.pieces[0][0] == other.pieces[0][0] + other.size


class Unsent(NamedTuple):
    """The buffered writes that overlap a read. Offsets are relative to the start of the read."""

    pieces: list[tuple[int, bytearray]]
    size: int
    """The minimum length of the read's result, as implied by the buffered writes."""
    is_whole: bool
    """Whether one buffered write covers the whole read."""

    def over(self, sent: bytes) -> bytes:
        """Overlay the buffered writes on *sent*, the cluster's data for the range."""
        if not self.size:
            return sent
        data = bytearray(sent.ljust(self.size, b"\0"))
        for offset, piece in self.pieces:
            data[offset : offset + len(piece)] = piece
        return bytes(data)


class WriteBuffer:
    """A file's write buffer: batches of up to *batch_bytes*, oldest first."""

    def __init__(self, batch_bytes: int) -> None:
        self._batch_bytes: Final = batch_bytes
        self._batches: list[Batch] = []

    @property
    def is_full(self) -> bool:
        """Whether the buffer should be flushed."""
        is_one_run = all(later.continues(earlier) for earlier, later in pairwise(self._batches))
        return not is_one_run or sum(batch.size for batch in self._batches) >= RUN_BATCHES * self._batch_bytes

    def add(self, author: Author, offset: int, data: bytes, time: int | None = None, reach: Reach = Reach.ALL) -> bool:
        """Append a write to the buffer. Return False if it was merged with the previous, contiguous write."""
        if not self._has_room(author, reach, len(data)):
            self._batches.append(Batch(author, reach))
        batch, before = self._batches[-1], len(self._batches[-1].pieces)
        batch.add(offset, data)
        batch.time = time
        return len(batch.pieces) > before

    def within(self, offset: int, count: int) -> Unsent | None:
        """Return the buffered writes that overlap a read, or None if the cluster may clip some (see `Reach`)."""
        if any(batch.reach is not Reach.ALL for batch in self._batches):
            return None
        written, end = [piece for batch in self._batches for piece in batch.pieces], offset + count
        pieces = [
            (max(0, at - offset), data[max(0, offset - at) : end - at])
            for at, data in written
            if at < end and offset < at + len(data)
        ]
        size = min(count, max((at + len(data) - offset for at, data in written), default=0))
        return Unsent(pieces, max(0, size), any(len(data) == count for _, data in pieces))

    def can_precede(self, author: Author) -> bool:
        """Whether there are buffered writes, and they can all be sent in the same call as an operation by *author*."""
        return len(self._batches) == 1 and self._has_room(author, Reach.ALL, 0)

    def take(self) -> list[list[Batch]]:
        """Remove and return all batches, grouped into contiguous runs."""
        runs: list[list[Batch]] = []
        for batch in self._batches:
            if not runs or not batch.continues(runs[-1][-1]):
                runs.append([])
            runs[-1].append(batch)
        self._batches = []
        return runs

    def _has_room(self, author: Author, reach: Reach, size: int) -> bool:
        if not self._batches:
            return False
        last = self._batches[-1]
        is_alike = (last.author, last.reach) == (author, reach)
        return is_alike and last.size + size <= self._batch_bytes and len(last.pieces) <= STEPS_MAX
