"""The zeros with which the kernel fills a page up where it takes a file to end. Pure.

An append goes around the kernel's cache, so the file may grow while such a page stays. If a mapping has changed that
page, the kernel writes all of it back, and its zeros would replace what was appended. They are left out.
"""

from __future__ import annotations

from mmap import PAGESIZE
from typing import Final

PAGES_MAX: Final = 64
"""Of so many pages of a file the padding is remembered: those in which it has ended last."""


class Padding:
    """Where the zeros begin in the cached pages of one file."""

    def __init__(self) -> None:
        self._starts: dict[int, int] = {}
        """By the end of each such page."""
        self._is_bypassed = False
        """Whether the last write of a program went around the cache."""

    def note_read(self, offset: int, size: int) -> None:
        """The kernel has got so many bytes to fill pages with."""
        self._starts = {end: start for end, start in self._starts.items() if not offset < end <= offset + size}
        self._begin_at(offset + size)

    def note_write(self, offset: int, size: int, *, is_cached: bool) -> None:
        """A program writes so many bytes."""
        self._is_bypassed = not is_cached
        for end, start in self._starts.items():
            if is_cached and offset < end and start < offset + size:
                self._starts[end] = min(end, offset + size)

    def strip(self, offset: int, data: bytes) -> list[tuple[int, bytes]]:
        """The pieces of pages that are written back, with their offsets, and without their padding."""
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
        return [piece for piece in pieces if piece[1]]

    def _begin_at(self, start: int) -> None:
        if start % PAGESIZE:
            self._starts.pop(_end_of_page(start), None)
            self._starts[_end_of_page(start)] = start
        if len(self._starts) > PAGES_MAX:
            del self._starts[next(iter(self._starts))]


def _end_of_page(position: int) -> int:
    return position + -position % PAGESIZE
