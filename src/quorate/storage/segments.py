"""Groups in the segments of one file, which are used again. Pure: the bytes go to a `Medium`.

Behind its header the file is a row of segments of one size. Groups (`storage.sectors`) fill one segment after the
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

from quorate.storage.sectors import CUT_OFF, SECTOR, Contents, Sector, body_of, encode_group, group_size, read_sectors

SPARE_SEGMENTS: Final = 4
"""So many segments of garbage are never worth copying a record."""
SEGMENTS_KEPT: Final = 16
"""A file of so many segments is never too large."""
OVERSIZED_CHECKPOINTS: Final = 16
"""A larger one is, if less than a quarter of it was in use at so many checkpoints in a row."""
_OLDEST_BYTES: Final = 8


class Medium(Protocol):
    """A file of sectors: `storage.log_file.LogFile`, or a simulated one."""

    number: int

    def write_at(self, offset: int, sectors: bytes | memoryview) -> None:
        """Write sectors. A zero sector at the end of the file is on disk before them."""

    def sync(self) -> None:
        """Wait until everything so far is on disk."""


class Stretch(NamedTuple):
    """From `begin` to `end` in the file, no sector is of a group before `group`."""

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
    """The first group that does not need it."""


class Segments:
    """Writes the groups of a new file. Its first *promised* groups will be on disk before anybody reads it, and say so.
    After an OSError it must not be used any more."""

    def __init__(self, medium: Medium, segment_bytes: int, promised: int) -> None:
        self._medium = medium
        self.segment_bytes: Final = segment_bytes
        self._ring: deque[_Segment] = deque()
        """In the order in which they were begun."""
        self._known = promised
        self._oldest = 1
        self._oversized_at = 0
        """At so many checkpoints in a row."""
        self.groups = 0
        self.reached = SECTOR
        """Up to here the file was written, once or more often."""

    def append(self, data: bytes) -> None:
        """Write a group. It survives a crash of the machine once `sync` has returned."""
        group, known = self.groups + 1, self._known  # read once, as another thread may sync meanwhile
        body = self._oldest.to_bytes(_OLDEST_BYTES, "big") + data
        left = memoryview(encode_group(self._medium.number, group, known, body))
        for begin, end in self._place(len(left), group, known):
            self._medium.write_at(begin, left[: end - begin])
            left = left[end - begin :]
            self.reached = max(self.reached, end)
        self.groups = group

    def sync(self) -> None:
        """Wait until everything so far is on disk. Another thread may append meanwhile."""
        groups = self.groups
        self._medium.sync()
        self._known = groups

    def has_room_for(self, size: int) -> bool:
        """Whether a group of so many bytes fits into the present segment."""
        return bool(self._ring) and self._ring[-1].used + group_size(_OLDEST_BYTES + size) <= self.segment_bytes

    def horizon(self, size: int) -> int:
        """The first group of the newest segments: as many as hold *size* bytes, and the spare ones."""
        count = size // self.segment_bytes + SPARE_SEGMENTS
        return self._ring[-count].first_group if count <= len(self._ring) else 0

    def release(self, oldest: int) -> None:
        """From the next group on, none before *oldest* is needed. That group may begin in the present segment."""
        self._oldest = oldest
        for segment in self._ring:
            if segment.freed_by is None and segment.last_group < oldest and segment is not self._ring[-1]:
                segment.freed_by = self.groups + 1

    def note_checkpoint(self) -> None:
        """A checkpoint is about to free segments, so now the most are in use."""
        in_use = sum(segment.freed_by is None for segment in self._ring)
        is_large = len(self._ring) > max(SEGMENTS_KEPT, 4 * in_use)
        self._oversized_at = self._oversized_at + 1 if is_large else 0

    @property
    def is_oversized(self) -> bool:
        """Whether the load that made the file large has passed, and a new file should give its room back."""
        return self._oversized_at >= OVERSIZED_CHECKPOINTS

    def stretches(self) -> list[Stretch]:
        """What is written and in use. It stays true whatever is written later."""
        return [Stretch(one.begin, one.begin + one.used, one.first_group) for one in self._ring if one.freed_by is None]

    def _place(self, size: int, group: int, known: int) -> list[tuple[int, int]]:
        """Take room for a group: where its pieces begin and end. Neighbours are one piece."""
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
    """The groups that count in *data*, which are the sectors of a file behind its header. With damage none does."""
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
    """The groups that count, up to the first that is lost. Those behind a torn one build on it, and do not count."""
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
    """Whether each sector of a group is there. A second copy of one stands where another was lost, or does no harm."""
    sizes = {sector.place + 1 + sector.left for sector in group}
    return sizes == {len({sector.place for sector in group})}


def _body(group: Sequence[Sector]) -> bytes:
    by_place = {sector.place: sector for sector in group}
    return body_of(by_place[place] for place in range(len(by_place)))


def _blanked(sectors: Sequence[Sector | None], known: int) -> str | None:
    """Say which sector is zero though it had been written. The newest groups may have stood there."""
    first = sectors.index(None)
    is_blanked = any(sector.group <= known for sector in filter(None, sectors[first:]))
    return f"sector {first + 1} is blank, though it had been written" if is_blanked else None
