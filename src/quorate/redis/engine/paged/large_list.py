"""Large lists, stored as a linked list of pages. A page is split when it overflows, and unlinked when it is empty."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice
from operator import indexOf
from typing import Any, Final

from quorate.redis.engine.paged.pages import Paged

ELEMENTS_A_PAGE = 32
_NO_PAGE: Final = 0
_A_REMOVED_PAGE: Final = 1500
"""Cost of unlinking a page."""

Page = tuple[bytes, ...]


class LargeList(Paged):
    """A paged list with the `deque` methods that commands use. *at* is always a page's index in the chain."""

    kind = deque

    def _begin(self, last_number: int) -> None:
        self._chain: deque[int] = deque()
        self._pages: dict[int, Page] = {}
        self._following: dict[int, int] = {}
        """Each page's successor. The table stores these links, so a change touches only neighbouring pages."""
        self._last_number = last_number
        self._length = 0
        self.element_bytes = None

    # Reading

    def __len__(self) -> int:
        return self._length

    def __iter__(self) -> Iterator[bytes]:
        return chain.from_iterable(map(self._pages.__getitem__, self._chain))

    def __reversed__(self) -> Iterator[bytes]:
        return chain.from_iterable(map(reversed, map(self._pages.__getitem__, reversed(self._chain))))

    def __getitem__(self, place: int) -> bytes:
        if place in (0, -1):
            return self._pages[self._chain[place]][place]
        at, offset = self._find(place)
        return self._pages[self._chain[at]][offset]

    def index(self, element: bytes) -> int:
        """Return the index of the first occurrence of *element*. Raises ValueError if it is absent."""
        return indexOf(self, element)

    def between(self, start: int, stop: int) -> list[bytes]:
        """Return the elements at indexes [start, stop)."""
        if start >= stop:
            return []
        at, offset = self._find(start)
        found, number = list(self._pages[self._chain[at]][offset:]), self._chain[at]
        while len(found) < stop - start and (number := self._following[number]) != _NO_PAGE:
            found += self._pages[number]
        return found[: stop - start]

    @property
    def page_count(self) -> int:
        """The number of pages."""
        return len(self._chain)

    @property
    def is_dense(self) -> bool:
        """Whether all pages but the first and the last are full, so that indexing needs no scan."""
        inner, pages = len(self._chain) - 2, self._pages
        ends = len(pages[self._chain[0]]) + len(pages[self._chain[-1]]) if inner > 0 else 0
        return inner <= 0 or self._length == ends + inner * ELEMENTS_A_PAGE

    def _find(self, place: int) -> tuple[int, int]:
        """Convert an element's index to its page's index in the chain and its offset in that page."""
        place += self._length if place < 0 else 0
        first = len(self._pages[self._chain[0]])
        if place < first:
            return 0, place
        if self.is_dense:
            return divmod(place - first + ELEMENTS_A_PAGE, ELEMENTS_A_PAGE)
        from_tail = 2 * place > self._length
        left = self._length - 1 - place if from_tail else place
        numbers = reversed(self._chain) if from_tail else self._chain
        for passed, size in enumerate(map(len, map(self._pages.__getitem__, numbers))):
            if left < size:
                return (len(self._chain) - 1 - passed, size - 1 - left) if from_tail else (passed, left)
            left -= size
        raise IndexError(place)

    # Changes

    def append(self, element: bytes) -> None:
        """Add an element at the tail."""
        if self._chain and len(page := self._pages[self._chain[-1]]) < ELEMENTS_A_PAGE:
            self._write(self._chain[-1], (*page, element))
        else:
            self._add_page(len(self._chain), (element,))

    def appendleft(self, element: bytes) -> None:
        """Add an element at the head."""
        if self._chain and len(page := self._pages[self._chain[0]]) < ELEMENTS_A_PAGE:
            self._write(self._chain[0], (element, *page))
        else:
            self._add_page(0, (element,))

    def extend(self, elements: Sequence[bytes]) -> None:
        """Add elements at the tail."""
        room = ELEMENTS_A_PAGE - len(self._pages[self._chain[-1]]) if self._chain else 0
        if room:
            self._write(self._chain[-1], (*self._pages[self._chain[-1]], *elements[:room]))
        for start in range(room, len(elements), ELEMENTS_A_PAGE):
            self._add_page(len(self._chain), tuple(elements[start : start + ELEMENTS_A_PAGE]))

    def extendleft(self, elements: Sequence[bytes]) -> None:
        """Add elements at the head one by one, which reverses their order."""
        room = ELEMENTS_A_PAGE - len(self._pages[self._chain[0]]) if self._chain else 0
        if room:
            self._write(self._chain[0], (*elements[:room][::-1], *self._pages[self._chain[0]]))
        for start in range(room, len(elements), ELEMENTS_A_PAGE):
            self._add_page(0, tuple(elements[start : start + ELEMENTS_A_PAGE][::-1]))

    def pop(self) -> bytes:
        """Remove and return the last element."""
        page = self._pages[self._chain[-1]]
        self._shorten(len(self._chain) - 1, page[:-1])
        return page[-1]

    def popleft(self) -> bytes:
        """Remove and return the first element."""
        page = self._pages[self._chain[0]]
        self._shorten(0, page[1:])
        return page[0]

    def remove_from_end(self, count: int, from_left: bool) -> None:
        """Remove *count* elements from one end. The list must have at least that many."""
        self.store.work.owe(_A_REMOVED_PAGE * (count // ELEMENTS_A_PAGE))
        while count > 0:
            at = 0 if from_left else len(self._chain) - 1
            page = self._pages[self._chain[at]]
            self._shorten(at, page[count:] if from_left else page[:-count])
            count -= len(page)

    def __setitem__(self, place: int, element: bytes) -> None:
        at, offset = self._find(place)
        page = self._pages[number := self._chain[at]]
        self._write(number, (*page[:offset], element, *page[offset + 1 :]))

    def insert(self, place: int, element: bytes) -> None:
        """Insert an element before index *place*, splitting its page if that overflows."""
        if place == self._length:
            self.append(element)
            return
        at, offset = self._find(place)
        page = self._pages[number := self._chain[at]]
        page = (*page[:offset], element, *page[offset:])
        kept = len(page) if len(page) <= ELEMENTS_A_PAGE else len(page) // 2
        self._write(number, page[:kept])
        if page[kept:]:
            self._add_page(at + 1, page[kept:])

    def remove_equal(self, element: bytes, count: int) -> int:
        """Remove occurrences of *element*, with *count* as in LREM. Return the number removed."""
        step, wanted, removed = -1 if count < 0 else 1, abs(count) or self._length, 0
        shortened: list[tuple[int, Page]] = []
        for passed, number in enumerate(reversed(self._chain) if count < 0 else self._chain):
            if element in self._pages[number]:
                kept = list(self._pages[number][::step])
                for _ in range(min(kept.count(element), wanted - removed)):
                    kept.remove(element)
                    removed += 1
                shortened.append((len(self._chain) - 1 - passed if count < 0 else passed, tuple(kept[::step])))
                if removed == wanted:
                    break
        self.store.work.owe(len(shortened) * (_A_REMOVED_PAGE + len(self._chain) // 4 * (len(shortened) > 1)))
        for at, page in sorted(shortened, reverse=True):
            self._shorten(at, page)
        return removed

    def _shorten(self, at: int, page: Page) -> None:
        number = self._chain[at]
        if page:
            self._write(number, page)
            return
        self._note((self._link, at, number, self._pages[number]), number)
        if at:
            self.dirty.add(self._chain[at - 1])
        self._unlink(at)

    def _write(self, number: int, page: Page) -> None:
        self._note((self._assign, number, self._pages[number]), number)
        self._assign(number, page)

    def _add_page(self, at: int, page: Page) -> None:
        self._last_number += 1
        self._note((self._take_page_back, at), self._last_number)
        if at:
            self.dirty.add(self._chain[at - 1])
        self._link(at, self._last_number, page)

    # Changes that bypass the undo log

    def _assign(self, number: int, page: Page) -> None:
        self._count(self._pages[number], -1)
        self._count(page, 1)
        self._pages[number] = page

    def _link(self, at: int, number: int, page: Page) -> None:
        self._following[number] = self._chain[at] if at < len(self._chain) else _NO_PAGE
        if at:
            self._following[self._chain[at - 1]] = number
        self._chain.insert(at, number)
        self._pages[number] = page
        self._count(page, 1)

    def _unlink(self, at: int) -> None:
        number = self._chain[at]
        del self._chain[at]
        following = self._following.pop(number)
        if at:
            self._following[self._chain[at - 1]] = following
        self._count(self._pages.pop(number), -1)

    def _count(self, page: Page, sign: int) -> None:
        self._length += sign * len(page)
        if self.element_bytes is not None:
            self.element_bytes += sign * sum(map(len, page))

    def _take_page_back(self, at: int) -> None:
        self._unlink(at)
        self._last_number -= 1

    # Pages

    def head(self) -> Any:
        """Return the first page's number, the last allocated page number, and the length."""
        return self._chain[0] if self._chain else _NO_PAGE, self._last_number, self._length

    def page_numbers(self) -> Iterable[int]:
        """Return the numbers of all pages, in list order."""
        return self._chain

    def page(self, number: int) -> Any:
        """Return a page as (next page number, elements)."""
        return (self._following[number], self._pages[number]) if number in self._pages else None

    def copy(self) -> deque[bytes]:
        """Return an unpaged copy."""
        return deque(self)

    def _take_over(self, whole: deque[bytes]) -> None:
        self._begin(0)
        elements = iter(whole)
        while page := tuple(islice(elements, ELEMENTS_A_PAGE)):
            self._last_number += 1
            self._link(len(self._chain), self._last_number, page)

    def _read(self, head: Any) -> None:
        number, last_number, length = head
        self._begin(last_number)
        while self._length < length:
            following, page = self.store.row(self.number, number)
            self._link(len(self._chain), number, tuple(page))
            number = following
