"""Paged storage for large strings that are modified in place, such as bitmaps. SET alone never pages a string."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from quorate.redis.engine.paged.pages import Paged

BYTES_A_PAGE = 1024
_A_REPLACED_BYTE: Final = 4
"""Cost per byte of a replaced page. A script retains these pages for undo, so the work budget must bound them."""


class LargeString(Paged):
    """A paged string, in which all pages but the last are full. Slicing returns bytes."""

    kind = bytes
    _pages: list[bytes]

    def __len__(self) -> int:
        return (len(self._pages) - 1) * BYTES_A_PAGE + len(self._pages[-1]) if self._pages else 0

    def __getitem__(self, places: slice) -> bytes:
        start, stop, _ = places.indices(len(self))
        first, offset = divmod(start, BYTES_A_PAGE)
        return b"".join(self._pages[first : -(-stop // BYTES_A_PAGE)])[offset : offset + max(stop - start, 0)]

    def write(self, offset: int, part: bytes) -> None:
        """Overwrite the bytes from *offset* on. If the string is too short for that, zeros are added first."""
        self._grow(offset + len(part))
        done = 0
        while done < len(part):
            number, start = divmod(offset + done, BYTES_A_PAGE)
            page, new = self._pages[number], part[done : done + BYTES_A_PAGE - start]
            self._write(number, page[:start] + new + page[start + len(new) :])
            done += len(new)

    def _grow(self, length: int) -> None:
        if length <= len(self):
            return
        count = len(self._pages)
        if count:
            self._write(count - 1, self._pages[-1].ljust(min(length - (count - 1) * BYTES_A_PAGE, BYTES_A_PAGE), b"\0"))
        if length > len(self):
            full, rest = divmod(length - len(self), BYTES_A_PAGE)
            self._note((self._pages.__delitem__, slice(count, None)))
            self._pages += [bytes(BYTES_A_PAGE)] * full + [bytes(rest)] * (rest > 0)
            self.dirty.update(range(count, len(self._pages)))

    def _write(self, number: int, page: bytes) -> None:
        self.store.work.owe(_A_REPLACED_BYTE * len(page))
        self._note((self._pages.__setitem__, number, self._pages[number]), number)
        self._pages[number] = page

    def head(self) -> Any:
        """Return the header: the page count."""
        return len(self._pages)

    def page_numbers(self) -> Iterable[int]:
        """Return the numbers of all pages."""
        return range(len(self._pages))

    def page(self, number: int) -> Any:
        """Return a page's bytes, or None if it does not exist."""
        return self._pages[number] if number < len(self._pages) else None

    def copy(self) -> bytes:
        """Return the whole string as bytes."""
        return b"".join(self._pages)

    def _take_over(self, whole: bytes) -> None:
        self._pages = [whole[start : start + BYTES_A_PAGE] for start in range(0, len(whole), BYTES_A_PAGE)]

    def _read(self, head: int) -> None:
        self._pages = [self.store.row(self.number, page) for page in range(head)]


Text = bytes | LargeString
"""A Redis string, plain or paged. `text[:]` returns its contents as bytes."""
