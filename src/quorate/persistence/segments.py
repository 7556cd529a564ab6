"""A log of commit groups in the reusable segments of one file. Pure: the bytes go to a `Medium`.

Behind its header the file is a row of segments of one size. Groups (`persistence.sectors`) fill one segment after the
other, and may go on in the next. The next is the one that was filled longest ago if that is free, else a new one at
the end. Nothing is erased, so there are *stale* sectors: whole, but of groups that nobody needs.

- The numbers of groups only rise, and each start makes a new file. So a stale sector is never part of a newer group,
  and the reader finds a group by what its sectors say, wherever they stand.
- Each group begins with the number of the *oldest* group that is still needed. What counts is the row from that one
  to the last whole group.
- A segment is free once a group that does not need it is *on disk*. Whatever overwrites it says that this group is
  on disk. So no crash leads the reader to an earlier group, which would need what was overwritten.

A torn group has stale or zero sectors in place of some of its own. Damage is found as in any file of sectors: by a
checksum, by a later group that knows of a lost one, and by the zero sector at the end. Besides, the file is first
written from its beginning to its end, so no sector is zero before one that was on disk.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from quorate.persistence.sectors import (
    CUT_OFF,
    SECTOR,
    Contents,
    Sector,
    body_of,
    encode_group,
    group_size,
    read_sectors,
)

SPARE_SEGMENTS: Final = 4
"""Number of garbage segments tolerated before live records are copied forward."""
SEGMENTS_KEPT: Final = 16
"""Number of segments up to which a file is never shrunk."""
OVERSIZED_CHECKPOINTS: Final = 16
"""A file with more than `SEGMENTS_KEPT` segments is shrunk after this many consecutive checkpoints at which less than a
quarter of it was in use."""
_OLDEST_BYTES: Final = 8


class Medium(Protocol):
    """A file of sectors: `persistence.log_file.LogFile`, or a simulated one."""

    number: int

    def write_at(self, offset: int, sectors: bytes | memoryview) -> None:
        """Write sectors at *offset*. If necessary, first extend the file durably, so that it always ends in a zero
        sector."""

    def sync(self) -> None:
        """Flush all earlier writes to disk."""


class Stretch(NamedTuple):
    """A written byte range of the file, for the scrubber. Its sectors must have a group number of at least `group`."""

    begin: int
    end: int
    group: int


@dataclass(slots=True)
class _Segment:
    begin: int
    used: int
    first_group: int
    last_group: int
    freed_by: int | None = None
    """The first commit group that no longer needs this segment."""


class Segments:
    """Writes commit groups into the reusable segments of a new file. Unusable after an OSError.

    The first *promised* groups are marked as durable, so they must be synced before the file is read.
    """

    def __init__(self, medium: Medium, segment_bytes: int, promised: int) -> None:
        self._medium = medium
        self.segment_bytes: Final = segment_bytes
        self._ring: deque[_Segment] = deque()
        """The segments, oldest first."""
        self._known = promised
        self._oldest = 1
        self._oversized_at = 0
        """Number of consecutive checkpoints at which the file was oversized."""
        self.groups = 0
        self.reached = SECTOR
        """The highest offset ever written."""

    def append(self, data: bytes) -> None:
        """Append a commit group. It survives a crash of the machine once `sync` has returned."""
        group, known = self.groups + 1, self._known  # read once, as another thread may sync meanwhile
        body = self._oldest.to_bytes(_OLDEST_BYTES, "big") + data
        left = memoryview(encode_group(self._medium.number, group, known, body))
        for begin, end in self._place(len(left), group, known):
            self._medium.write_at(begin, left[: end - begin])
            left = left[end - begin :]
            self.reached = max(self.reached, end)
        self.groups = group

    def sync(self) -> None:
        """Flush all earlier writes to disk. Another thread may append meanwhile."""
        groups = self.groups
        self._medium.sync()
        self._known = groups

    def has_room_for(self, size: int) -> bool:
        """Whether a group of *size* bytes fits into the current segment."""
        return bool(self._ring) and self._ring[-1].used + group_size(_OLDEST_BYTES + size) <= self.segment_bytes

    def horizon(self, size: int) -> int:
        """Return the first commit group of the newest segments that can hold *size* bytes, plus `SPARE_SEGMENTS`; or 0
        if the file has fewer. Live records in older groups are copied forward."""
        count = size // self.segment_bytes + SPARE_SEGMENTS
        return self._ring[-count].first_group if count <= len(self._ring) else 0

    def release(self, oldest: int) -> None:
        """Free the segments before group *oldest*, once the next group is durable. The current segment stays in use."""
        self._oldest = oldest
        for segment in self._ring:
            if segment.freed_by is None and segment.last_group < oldest and segment is not self._ring[-1]:
                segment.freed_by = self.groups + 1

    def note_checkpoint(self) -> None:
        """Sample the file's peak usage, just before a checkpoint frees segments."""
        in_use = sum(segment.freed_by is None for segment in self._ring)
        is_large = len(self._ring) > max(SEGMENTS_KEPT, 4 * in_use)
        self._oversized_at = self._oversized_at + 1 if is_large else 0

    @property
    def is_oversized(self) -> bool:
        """Whether the file should be rewritten to reclaim space after a load peak."""
        return self._oversized_at >= OVERSIZED_CHECKPOINTS

    def stretches(self) -> list[Stretch]:
        """Return the written ranges in use, for the scrubber. Later writes do not invalidate them."""
        return [Stretch(one.begin, one.begin + one.used, one.first_group) for one in self._ring if one.freed_by is None]

    def _place(self, size: int, group: int, known: int) -> list[tuple[int, int]]:
        """Allocate *size* bytes for a group. Returns (begin, end) ranges, with adjacent ones merged."""
        pieces: list[tuple[int, int]] = []
        while size:
            if not self._ring or self._ring[-1].used == self.segment_bytes:
                self._ring.append(_Segment(self._take_segment(known), 0, group, group))
            present = self._ring[-1]
            begin, taken = present.begin + present.used, min(size, self.segment_bytes - present.used)
            end = begin + taken
            present.used += taken
            present.last_group = group
            size -= taken
            if pieces and pieces[-1][1] == begin:
                begin, _ = pieces.pop()
            pieces.append((begin, end))
        return pieces

    def _take_segment(self, known: int) -> int:
        freed_by = self._ring[0].freed_by if self._ring else None
        if freed_by is not None and freed_by <= known:
            return self._ring.popleft().begin
        return SECTOR + len(self._ring) * self.segment_bytes


def decode_segments(file: int, data: bytes) -> Contents:
    """Decode the live groups from the sectors after the file's header. Returns no groups if there is damage."""
    sectors, damage = read_sectors(file, data)
    if damage is None and (not sectors or sectors[-1] is not None or len(data) % SECTOR):
        damage = CUT_OFF
    if damage is not None:
        return Contents([], damage)
    groups: dict[int, list[Sector]] = {}
    for sector in filter(None, sectors):
        groups.setdefault(sector.group, []).append(sector)
    known = max((sector.known for sector in filter(None, sectors)), default=1)
    found = dict(_row(groups, known))
    lost = [number for number, group in found.items() if group is None]
    damage = f"group {lost[0]} is not whole, though it had been written" if lost else _blanked(sectors, known)
    if damage is not None:
        return Contents([], damage)
    return Contents([(number, group) for number, group in found.items() if group is not None], None)


def _row(groups: Mapping[int, list[Sector]], known: int) -> Iterator[tuple[int, bytes | None]]:
    """Yield the live groups in order, ending with None for a lost one. Groups after a torn one are dropped."""
    last = known
    while _is_whole(groups.get(last + 1, ())):
        last += 1
    is_there = _is_whole(groups.get(last, ()))
    oldest = int.from_bytes(_body(groups[last])[:_OLDEST_BYTES], "big") if is_there else last
    for number in range(min(oldest, last), last + 1):
        if not _is_whole(groups.get(number, ())):
            yield number, None
            return
        yield number, _body(groups[number])[_OLDEST_BYTES:]


def _is_whole(group: Sequence[Sector]) -> bool:
    """Whether a commit group has all its sectors. Duplicates are ignored: each is either harmless, or has overwritten a
    sector that is then found missing."""
    sizes = {sector.place + 1 + sector.left for sector in group}
    return sizes == {len({sector.place for sector in group})}


def _body(group: Sequence[Sector]) -> bytes:
    by_place = {sector.place: sector for sector in group}
    return body_of(by_place[place] for place in range(len(by_place)))


def _blanked(sectors: Sequence[Sector | None], known: int) -> str | None:
    """Describe a written sector that is now zero. It may have held the newest groups."""
    first = sectors.index(None)
    is_blanked = any(sector.group <= known for sector in filter(None, sectors[first:]))
    return f"sector {first + 1} is blank, though it had been written" if is_blanked else None
