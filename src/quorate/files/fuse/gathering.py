"""Writes to one file that the cluster does not have yet, packed into few calls. Pure."""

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
    """Who asks for a change, and when."""

    caller: Caller
    epoch: int
    """`Lease.epoch` at that time."""


@dataclass
class Batch:
    """The writes of one call. They stay in their order, so they may overlap."""

    author: Author
    reach: Reach
    pieces: list[tuple[int, bytearray]] = field(default_factory=list)
    """The offset and the data of each."""
    size: int = 0
    time: int | None = None
    """Of the last write."""

    def add(self, offset: int, data: bytes) -> None:
        """Add a write. One that continues the last becomes a part of it."""
        if self.pieces and self.pieces[-1][0] + len(self.pieces[-1][1]) == offset:
            self.pieces[-1][1].extend(data)
        else:
            self.pieces.append((offset, bytearray(data)))
        self.size += len(data)

    def continues(self, other: Batch) -> bool:
        """Whether each is one plain write of the same author, and this begins where the other ends."""
        is_alike = self.author == other.author and self.reach is other.reach is Reach.ALL
        is_single = len(self.pieces) == len(other.pieces) == 1
        return is_alike and is_single and self.pieces[0][0] == other.pieces[0][0] + other.size


class Unsent(NamedTuple):
    """What is gathered of a range that a program reads. Offsets count from the range's start."""

    pieces: list[tuple[int, bytearray]]
    size: int
    """The file reaches at least so far into the range."""
    is_whole: bool
    """Whether one piece fills the range."""

    def over(self, sent: bytes) -> bytes:
        """The range, given what the cluster has of it."""
        if not self.size:
            return sent
        data = bytearray(sent.ljust(self.size, b"\0"))
        for offset, piece in self.pieces:
            data[offset : offset + len(piece)] = piece
        return bytes(data)


class Gathered:
    """Batches of up to *batch_bytes*, oldest first."""

    def __init__(self, batch_bytes: int) -> None:
        self._batch_bytes: Final = batch_bytes
        self._batches: list[Batch] = []

    @property
    def is_full(self) -> bool:
        """Whether it is time to send."""
        is_one_run = all(later.continues(earlier) for earlier, later in pairwise(self._batches))
        return not is_one_run or sum(batch.size for batch in self._batches) >= RUN_BATCHES * self._batch_bytes

    def add(self, author: Author, offset: int, data: bytes, time: int | None = None, reach: Reach = Reach.ALL) -> bool:
        """Add a write after all others. Returns whether it begins a new piece."""
        if not self._has_room(author, reach, len(data)):
            self._batches.append(Batch(author, reach))
        batch, before = self._batches[-1], len(self._batches[-1].pieces)
        batch.add(offset, data)
        batch.time = time
        return len(batch.pieces) > before

    def within(self, offset: int, count: int) -> Unsent | None:
        """What a read has to show of these writes. None: only the cluster knows how much of them counts."""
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
        """Whether there are writes, and they all fit into one call with another operation of this author."""
        return len(self._batches) == 1 and self._has_room(author, Reach.ALL, 0)

    def take(self) -> list[list[Batch]]:
        """Remove all batches. They come in runs, in which each continues the one before."""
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
