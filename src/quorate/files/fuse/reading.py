"""What the mount has read of open files, and reads ahead. It stands in for the kernel's cache.

That cache keeps a file's size apart from its pages, and fills a page up with zeros where the file ends. When another
mount changes the size, programs get these zeros. Here each answer of the cluster keeps its own end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from time import monotonic
from typing import Any, Final, NamedTuple

from quorate.files.fuse.wire import CACHE_SECONDS, TRANSFER_BYTES
from quorate.files.protocol.limits import FILE_BYTES_MAX, TRANSFER_BYTES_MAX
from quorate.files.protocol.results import Data

Ask = Callable[[int, int], Coroutine[Any, Any, Data]]
"""Reads from the cluster, at an offset and with a count."""

KEPT_BYTES_MAX: Final = 64 << 20
_UNIT: Final = 16 << 10
"""Extents are multiples of this. It is small, so that a read at a random place fetches little."""
_UNITS_MAX: Final = TRANSFER_BYTES // _UNIT
"""Extents end at multiples of this, and so with a block of the store."""
_AHEAD_BYTES_MAX: Final = 1 << 20
STREAMS_MAX: Final = 4
"""Maximum number of files that are read in large extents. With more, what is read ahead would be evicted unread."""
_STREAM_AFTER_BYTES: Final = 2 << 20
_STREAM_AHEAD_BYTES: Final = 6 << 20
_AWAITED_MAX: Final = 24
"""With so many extents on their way, nothing is read ahead. That leaves room for the calls that programs wait for."""


class _Sighting(NamedTuple):
    """What an answer showed of the whole file."""

    asked_at: float
    ctime: int
    size: int


@dataclass(eq=False)
class _Extent:
    """A range of a file, or the wait for it."""

    cache: Cache
    units: range
    asked_at: float
    answer: asyncio.Task[Data]


class Extents:
    """Those of all files. Beyond the limit, the oldest go."""

    def __init__(self, streams_max: int = STREAMS_MAX) -> None:
        self.streams_max: Final = streams_max
        self.streams: Final[set[Cache]] = set()
        """The files of which much has been read in sequence, without a change in between."""
        self.awaited = 0
        self._kept: dict[_Extent, None] = {}
        self._bytes = 0

    def keep(self, extent: _Extent) -> None:
        """Count an extent that has arrived."""
        self._kept[extent] = None
        self._bytes += len(extent.units) * _UNIT
        while self._bytes > KEPT_BYTES_MAX:
            oldest = next(iter(self._kept))
            oldest.cache.drop(oldest)

    def forget(self, extent: _Extent) -> None:
        """Count it no more."""
        if extent in self._kept:
            del self._kept[extent]
            self._bytes -= len(extent.units) * _UNIT


class Cache:
    """The extents of one file. One is good for a second, and then while other answers show the file unchanged."""

    def __init__(self, extents: Extents) -> None:
        self._extents = extents
        self._by_unit: dict[int, _Extent] = {}
        self._doubted_at = 0.0
        self._latest = _Sighting(0.0, 0, 0)
        self._run = range(0)
        """The bytes that were last read one after the other."""
        self._streamed = 0
        """How many of them were read since the last doubt."""

    def doubt(self) -> None:
        """The file may have changed. Later reads rely on nothing that was asked before now."""
        self._doubted_at = monotonic()
        self._end_stream()

    def clear(self) -> None:
        """When no program reads any more."""
        self._end_stream()
        for extent in set(self._by_unit.values()):
            self.drop(extent)
            extent.answer.cancel()

    def drop(self, extent: _Extent) -> None:
        """Forget an extent. Whoever waits for it still gets it."""
        self._extents.forget(extent)
        for unit in extent.units:
            if self._by_unit.get(unit) is extent:
                del self._by_unit[unit]

    async def read(self, offset: int, count: int, ask: Ask) -> bytes:
        """Fewer bytes than *count* mean that the file ended there."""
        since, end = max(self._doubted_at, monotonic() - CACHE_SECONDS), min(offset + count, FILE_BYTES_MAX)
        ahead, parts = self._plan_ahead(offset, end), []
        while offset < end:
            extent = self._by_unit.get(offset // _UNIT)
            if extent is None or self._is_stale(extent, since):
                extent = self._fetch(offset, end + ahead, since, ask)
            if ahead and (end - 1) // _UNIT != (offset - 1) // _UNIT:
                self._read_ahead(end, ahead, since, ask)
            answer = extent.answer
            data = (answer.result() if answer.done() else await asyncio.shield(answer)).data
            if self._is_stale(extent, since):
                continue
            start, stop = extent.units.start * _UNIT, min(extent.units.stop * _UNIT, end)
            parts.append(data[offset - start : stop - start])
            offset = stop if start + len(data) >= stop else end
        return b"".join(parts)

    def _plan_ahead(self, offset: int, end: int) -> int:
        """Note a read. Returns how many bytes to read ahead of it."""
        ahead = min(2 * len(self._run), _AHEAD_BYTES_MAX) if offset == self._run.stop else 0
        self._run = range(self._run.start if ahead else offset, end)
        if not ahead:
            self._end_stream()
        self._streamed += end - offset
        if self._streamed > _STREAM_AFTER_BYTES and len(self._extents.streams) < self._extents.streams_max:
            self._extents.streams.add(self)
        if self in self._extents.streams:  # up to the end of a large extent
            return _STREAM_AHEAD_BYTES + -end % TRANSFER_BYTES_MAX
        return ahead

    def _end_stream(self) -> None:
        self._streamed = 0
        self._extents.streams.discard(self)

    def _is_stale(self, extent: _Extent, since: float) -> bool:
        """Whether a read cannot use it that must show the file as it was at *since*, or later."""
        if not extent.answer.done():
            return False
        if extent.answer.cancelled() or extent.answer.exception():
            return True
        is_unchanged = self._latest.asked_at >= since and self._latest.ctime == extent.answer.result().file.ctime
        return extent.asked_at < since and not is_unchanged

    def _read_ahead(self, offset: int, count: int, since: float, ask: Ask) -> None:
        """An old extent is replaced only after a new answer, which may show that it is still good."""
        end = min(offset + count, self._latest.size)
        while offset < end and self._extents.awaited < _AWAITED_MAX:
            extent = self._by_unit.get(offset // _UNIT)
            if extent is None or (self._latest.asked_at >= since and self._is_stale(extent, since)):
                extent = self._fetch(offset, min(offset + count, self._latest.size), since, ask)
            offset = extent.units.stop * _UNIT

    def _fetch(self, offset: int, end: int, since: float, ask: Ask) -> _Extent:
        """Ask for the unit at *offset*, and for those after it that are missing."""
        first = offset // _UNIT
        width = TRANSFER_BYTES_MAX // _UNIT if self in self._extents.streams else _UNITS_MAX
        stop, limit = first + 1, min(-(-end // _UNIT), first - first % width + width)
        while stop < limit and (stop not in self._by_unit or self._is_stale(self._by_unit[stop], since)):
            stop += 1
        units = range(first, stop)
        for old in {self._by_unit[unit] for unit in units if unit in self._by_unit}:
            self.drop(old)
        extent = _Extent(self, units, monotonic(), asyncio.create_task(ask(first * _UNIT, len(units) * _UNIT)))
        self._by_unit.update(dict.fromkeys(units, extent))
        self._extents.awaited += 1
        extent.answer.add_done_callback(lambda _: self._arrive(extent))
        return extent

    def _arrive(self, extent: _Extent) -> None:
        self._extents.awaited -= 1
        if extent.answer.cancelled() or extent.answer.exception():
            self.drop(extent)
        elif self._by_unit.get(extent.units.start) is extent:
            file = extent.answer.result().file
            self._latest = max(self._latest, _Sighting(extent.asked_at, file.ctime, file.size))
            self._extents.keep(extent)
