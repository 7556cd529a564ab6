"""The mount's read cache and read-ahead for open files, which replace the kernel's page cache.

The page cache stores a file's size separately from its pages, and zero-fills the last page. If another mount changes
the size, programs would read those zeros. Here each cached reply keeps its own length.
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
"""A function that reads (offset, count) from the cluster."""

KEPT_BYTES_MAX: Final = 64 << 20
_UNIT: Final = 16 << 10
"""Extent size granularity. Small, so that a random read fetches little."""
_UNITS_MAX: Final = TRANSFER_BYTES // _UNIT
"""Maximum extent length in units. Extents do not cross its multiples, which aligns them with store blocks."""
_AHEAD_BYTES_MAX: Final = 1 << 20
STREAMS_MAX: Final = 4
"""Maximum number of files with large sequential read-ahead. With more, prefetched data would be evicted unread."""
_STREAM_AFTER_BYTES: Final = 2 << 20
_STREAM_AHEAD_BYTES: Final = 6 << 20
_AWAITED_MAX: Final = 24
"""Number of extents in flight at which read-ahead stops, to leave capacity for foreground calls."""


class _FileVersion(NamedTuple):
    """A file's ctime and size according to one reply, and when that was requested."""

    asked_at: float
    ctime: int
    size: int


@dataclass(eq=False)
class _Extent:
    """A range of a file that is cached or being fetched."""

    cache: Cache
    units: range
    asked_at: float
    answer: asyncio.Task[Data]


class Extents:
    """Accounts for the cached extents of all files, and evicts the oldest beyond `KEPT_BYTES_MAX`."""

    def __init__(self, streams_max: int = STREAMS_MAX) -> None:
        self.streams_max: Final = streams_max
        self.streams: Final[set[Cache]] = set()
        """The files in a long sequential read that no change has interrupted."""
        self.awaited = 0
        self._kept: dict[_Extent, None] = {}
        self._bytes = 0

    def keep(self, extent: _Extent) -> None:
        """Account for a fetched extent, evicting older ones if needed."""
        self._kept[extent] = None
        self._bytes += len(extent.units) * _UNIT
        while self._bytes > KEPT_BYTES_MAX:
            oldest = next(iter(self._kept))
            oldest.cache.drop(oldest)

    def forget(self, extent: _Extent) -> None:
        """Remove an extent from the accounting."""
        if extent in self._kept:
            del self._kept[extent]
            self._bytes -= len(extent.units) * _UNIT


class Cache:
    """One file's read cache. An extent is valid for a second, and longer while newer replies show the same ctime."""

    def __init__(self, extents: Extents) -> None:
        self._extents = extents
        self._by_unit: dict[int, _Extent] = {}
        self._doubted_at = 0.0
        self._latest = _FileVersion(0.0, 0, 0)
        self._run = range(0)
        """The byte range of the current sequential read."""
        self._streamed = 0
        """Number of bytes read sequentially since the cache was last marked as possibly stale."""

    def doubt(self) -> None:
        """Mark the cache as possibly stale, so that later reads revalidate it."""
        self._doubted_at = monotonic()
        self._end_stream()

    def clear(self) -> None:
        """Drop all extents and cancel their fetches, once the file has no readers."""
        self._end_stream()
        for extent in set(self._by_unit.values()):
            self.drop(extent)
            extent.answer.cancel()

    def drop(self, extent: _Extent) -> None:
        """Evict an extent. Readers that are already waiting for it still receive it."""
        self._extents.forget(extent)
        for unit in extent.units:
            if self._by_unit.get(unit) is extent:
                del self._by_unit[unit]

    async def read(self, offset: int, count: int, ask: Ask) -> bytes:
        """Read through the cache, fetching misses with *ask*. A short result means end of file."""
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
        """Whether *extent* has failed, or is too old for a read that must reflect the file as of *since*."""
        if not extent.answer.done():
            return False
        if extent.answer.cancelled() or extent.answer.exception():
            return True
        is_unchanged = self._latest.asked_at >= since and self._latest.ctime == extent.answer.result().file.ctime
        return extent.asked_at < since and not is_unchanged

    def _read_ahead(self, offset: int, count: int, since: float, ask: Ask) -> None:
        """Prefetch a range. An old extent is refetched only after a fresh reply, which may revalidate it instead."""
        end = min(offset + count, self._latest.size)
        while offset < end and self._extents.awaited < _AWAITED_MAX:
            extent = self._by_unit.get(offset // _UNIT)
            if extent is None or (self._latest.asked_at >= since and self._is_stale(extent, since)):
                extent = self._fetch(offset, min(offset + count, self._latest.size), since, ask)
            offset = extent.units.stop * _UNIT

    def _fetch(self, offset: int, end: int, since: float, ask: Ask) -> _Extent:
        """Start fetching an extent: the unit at *offset*, and the missing or stale units that follow."""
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
            self._latest = max(self._latest, _FileVersion(extent.asked_at, file.ctime, file.size))
            self._extents.keep(extent)
