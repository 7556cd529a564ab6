"""Tracks what the kernel's page cache may hold for a file. Pure.

A mapping writes back whole pages, so stale bytes in them could overwrite real data:

- Padding: the zeros that fill a page past the kernel's end of file. Appends bypass the cache, so the file may grow
  while such a page remains. Padding is excluded from write-backs.
- Pages read just before a `write` bypassed them. The written range is excluded until they are dropped.
- Pages past the end, after another mount truncated the file. They are dropped before it grows (`contents`).
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from mmap import PAGESIZE
from typing import Final

PAGES_MAX: Final = 64
"""Maximum number of pages per file whose padding is tracked: those that most recently held the end of file."""
READ_PAGES_MAX: Final = 4096
"""Maximum number of read pages tracked individually. Beyond it, all pages up to the last count as cached."""


class CachedPages:
    """Tracks the extent of a file's cached pages, and where their padding begins."""

    def __init__(self) -> None:
        self.until = 0
        """The smallest file size at which no cached data or whole page lies past the end."""
        self.read_until = 0
        """The end of the last page that the kernel has read. Any later cached pages come from writes."""
        self._starts: dict[int, int] = {}
        """The start offset of each page's padding, keyed by the page's end offset."""
        self._is_bypassed = False
        """Whether the last application write bypassed the page cache."""
        self._read: set[int] | None = set()
        """Page numbers read by the kernel since their last write, or None if too many to track."""
        self._newer: list[range] = []
        """Byte ranges of in-flight writes that cached pages may lack."""
        self._write_backs: dict[object, list[tuple[int, bytes]]] = {}
        """The (offset, data) pieces of each mmap write-back that has not reached the write buffer yet."""

    def note_read(self, offset: int, count: int, size: int) -> None:
        """Record a page cache read of *count* bytes that returned *size*.

        The kernel fills the rest with zeros, even whole pages past the end.
        """
        self.until = max(self.until, offset + size, offset + count - PAGESIZE + 1)
        self.read_until = max(self.read_until, offset + count)
        self._starts = {end: start for end, start in self._starts.items() if not offset < end <= offset + size}
        self._begin_at(offset + size)
        if self._read is not None:
            self._read.update(_pages_of(offset, count))
            self._read = None if len(self._read) > READ_PAGES_MAX else self._read

    @contextmanager
    def overtaken(self, offset: int, size: int) -> Iterator[bool]:
        """Exclude a write's range from concurrent write-backs. Yield whether pages in it may need dropping."""
        pages, written = _pages_of(offset, size), range(offset, offset + size)
        are_cached = offset < self.read_until if self._read is None else not self._read.isdisjoint(pages)
        if self._read:
            self._read.difference_update(pages)
        self._newer.append(written)
        for pieces in self._write_backs.values():
            pieces[:] = _without(written, pieces)
        try:
            yield are_cached
        finally:
            self._newer.remove(written)

    def note_write(self, offset: int, size: int, *, is_cached: bool) -> None:
        """Record an application's write. *is_cached* tells whether it went through the page cache."""
        self._is_bypassed = not is_cached
        if is_cached:
            self.until = max(self.until, offset + size)
            for end, start in self._starts.items():
                if offset < end and start < offset + size:
                    self._starts[end] = min(end, offset + size)

    @contextmanager
    def dropping(self) -> Iterator[None]:
        """Mark all pages as dropped, unless the block raises OSError. Pages read meanwhile count as cached."""
        until, read_until = self.until, self.read_until
        self.until = self.read_until = 0
        try:
            yield
        except OSError:
            self.until, self.read_until = max(self.until, until), max(self.read_until, read_until)
            raise

    @contextmanager
    def writing_back(self, offset: int, data: bytes) -> Iterator[list[tuple[int, bytes]]]:
        """Yield the valid pieces of a write-back. A `write` that starts during the block is cut out of them."""
        key = object()
        self._write_backs[key] = self._strip(offset, data)
        try:
            yield self._write_backs[key]
        finally:
            del self._write_backs[key]

    def _strip(self, offset: int, data: bytes) -> list[tuple[int, bytes]]:
        """Split a write-back into (offset, data) pieces, excluding padding and the ranges of newer writes."""
        pieces, position, stop = [], offset, offset + len(data)
        for end, start in sorted(self._starts.items()):
            if offset <= start < min(end, stop):
                stored = data[start - offset : end - offset].rstrip(b"\0")
                self._starts[end] = start + len(stored)
                pieces.append((position, data[position - offset : start - offset] + stored))
                position = end
        pieces.append((position, data[position - offset :]))
        if self._is_bypassed:  # the kernel clears the rest of the page, and may not know the new size yet
            self._begin_at(min(stop, self._starts.get(_end_of_page(stop), stop)))
        for written in self._newer:
            pieces = _without(written, pieces)
        return [piece for piece in pieces if piece[1]]

    def _begin_at(self, start: int) -> None:
        if start % PAGESIZE:
            self._starts.pop(_end_of_page(start), None)
            self._starts[_end_of_page(start)] = start
        if len(self._starts) > PAGES_MAX:
            del self._starts[next(iter(self._starts))]


def _pages_of(offset: int, size: int) -> range:
    return range(offset // PAGESIZE, _end_of_page(offset + size) // PAGESIZE)


def _without(left_out: range, pieces: list[tuple[int, bytes]]) -> list[tuple[int, bytes]]:
    return [part for piece in pieces for part in _around(left_out, *piece) if part[1]]


def _around(left_out: range, offset: int, data: bytes) -> list[tuple[int, bytes]]:
    start, stop = max(0, left_out.start - offset), max(0, left_out.stop - offset)
    return [(offset, data[:start]), (offset + stop, data[stop:])]


def _end_of_page(position: int) -> int:
    return position + -position % PAGESIZE
