"""Buffers directory listings for open directory handles. Pure."""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from quorate.files.protocol.operations import Opened, ReadDirectory
from quorate.files.protocol.results import Entry, Listing

PAGE_ENTRIES: Final = 512
"""Entries per page. Even with the longest names and attributes, a page fits into the reply to a READ (RO-8)."""
PAGES_MAX: Final = 64


def page_query(directory: int, cookie: int = 0, until: int | None = None) -> ReadDirectory:
    """The query for one page of a directory."""
    return ReadDirectory(directory, cookie, PAGE_ENTRIES, opened=Opened.YES, until=until)


class Listings:
    """Buffers the current page of each handle, as the kernel takes it in smaller parts."""

    def __init__(self) -> None:
        self.ends: Final[dict[int, int]] = {}
        """The directory's last cookie when each listing began, keyed by handle."""
        self._pages: dict[int, tuple[int, Listing]] = {}
        """Each handle's buffered (start cookie, page), oldest first."""

    def buffered(self, handle: int, cookie: int) -> list[Entry] | None:
        """Return the buffered entries after *cookie*, or None if they must be fetched, as after `rewinddir`."""
        if not cookie or handle not in self._pages:
            return None
        start, page = self._pages[handle]
        entries = page.entries[bisect_right(page.entries, cookie, key=lambda entry: entry.cookie) :]
        return entries if start <= cookie and (entries or page.is_complete) else None

    def add(self, handle: int, cookie: int, page: Listing) -> None:
        """Buffer the page that follows a cookie."""
        self.close(handle)
        self.ends[handle], self._pages[handle] = page.last_cookie, (cookie, page)
        if len(self._pages) > PAGES_MAX:
            del self._pages[next(iter(self._pages))]

    def close(self, handle: int) -> None:
        """Forget a handle."""
        self.ends.pop(handle, None)
        self._pages.pop(handle, None)
