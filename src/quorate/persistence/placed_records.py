"""Tracks which commit group holds each live record, and compacts the journal. I/O is left to `Segments`.

A segment is reused once a checkpoint makes its records obsolete. A few records outlive checkpoints, and would pin every
later segment. So a commit that starts a segment copies forward the records that lie further back than twice the live
size, up to one segment plus its own size. This bounds the file to a multiple of the live size, and the copying per
commit.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

import msgspec

from quorate.messages.records import Forget, Record
from quorate.persistence.memory import MemoryJournal
from quorate.persistence.segments import Medium, Segments

_GROUP_BYTES: Final = 1 << 20
"""Approximate size of a new file's initial commit groups."""
_ARRAY_BYTES: Final = 5
"""Maximum size of a msgpack array header."""

_encode = msgspec.msgpack.Encoder().encode
decode_group = msgspec.msgpack.Decoder(list[Record]).decode


class _Home(NamedTuple):
    group: int
    size: int


class PlacedRecords(MemoryJournal):
    """An in-memory journal that tracks which commit group on disk holds each record. `commit` writes to the file,
    whereas records added by `append` are written only by the next `begin_file`."""

    def __init__(self, records: Iterable[Record] = ()) -> None:
        super().__init__(records)
        self._homes: dict[tuple[object, ...], _Home] = {}
        """The group and size of each record, by key. Obsolete entries are dropped when a segment starts."""

    def begin_file(self, medium: Medium, segment_bytes: int) -> Segments:
        """Write all records into a new file. They are on disk when this returns."""
        portions = _portions(self.records())
        segments = Segments(medium, segment_bytes, promised=len(portions))
        self._homes = {}
        for portion in portions:
            segments.append(_encode(self._settle(portion, segments.groups + 1)))
        segments.sync()
        return segments

    def commit(self, records: Sequence[Record], segments: Segments) -> None:
        """Apply *records*, and write them as one group into the file that was begun last."""
        self.append(records)
        if any(isinstance(record, Forget) for record in records):
            segments.note_checkpoint()
        encoded = self._settle(records, segments.groups + 1)
        size = sum(map(len, encoded))
        if not segments.has_room_for(_ARRAY_BYTES + size):
            encoded += self._take_along(segments, segments.segment_bytes + size)
        segments.append(_encode(encoded))

    def _take_along(self, segments: Segments, room: int) -> list[msgspec.Raw]:
        """Move old live records into the next commit group, and release the segments this frees."""
        group, kept = segments.groups + 1, self.records()
        self._homes = {record.key(): self._homes[record.key()] for record in kept}
        horizon = segments.horizon(2 * sum(home.size for home in self._homes.values()))
        moved, oldest = [], group
        for record, home in zip(kept, self._homes.values(), strict=True):
            if home.group >= horizon or room <= 0:
                oldest = home.group
                break
            moved.append(record)
            room -= home.size
        self.append(moved)
        segments.release(oldest)
        return self._settle(moved, group)

    def _settle(self, records: Sequence[Record], group: int) -> list[msgspec.Raw]:
        encoded = [msgspec.Raw(_encode(record)) for record in records]
        for record, data in zip(records, encoded, strict=True):
            self._homes[record.key()] = _Home(group, len(data))
        return encoded


def _portions(records: Sequence[Record]) -> list[list[Record]]:
    """Split records into chunks, so that they are not all encoded at once."""
    portions: list[list[Record]] = [[]]
    size = 0
    for record in records:
        if size >= _GROUP_BYTES:
            portions.append([])
            size = 0
        portions[-1].append(record)
        size += len(_encode(record))
    return portions
