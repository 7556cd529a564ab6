"""Paged storage for large values, so that the cost of a write depends on the change and not on the value's size.

An unpaged value is copied, hashed and written in full at the checkpoint after each change. Since state format 3, a
value that has grown large is split at its next change (`splitting`), and stays split. Its key then holds only a value
number. The contents are rows of another table: one head, and pages of a few elements.

Commands modify the value in place, in memory. Each change marks its page dirty and adds a step to an undo log. A
checkpoint writes the dirty pages to the table and clears the log. The log serves to roll back to the latest checkpoint,
or to the start of an aborted script.

The page layout must depend only on the commands: never on checkpoint timing, on changes that were rolled back, or on
whether the value was loaded from its pages.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from operator import attrgetter
from typing import Any, ClassVar, Final, Self

import msgspec

from quorate.messages.tree import Path
from quorate.redis.engine.journal import Journal, Step
from quorate.redis.engine.work import Work
from quorate.state import Shape, Table

SHAPE: Final = Shape(bits=6, levels=3)
"""Tree shape of the page table.

A changed leaf is rewritten in full, so this tree has four times the key table's leaves, and pages seldom share one.
"""

MOST_STEPS = 100_000
"""Maximum length of the undo log, outside scripts and transactions.

A longer log is discarded, and the changed values must then be reloaded after `revert`. No result depends on this limit.
"""

_NUMBER_BYTES: Final = 7
_LAST_NUMBER: Final = b""
"""Key of the row that holds the last allocated value number."""
_decode_leaf: Final = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode
_decode_key: Final = msgspec.msgpack.Decoder(bytes).decode


class PageCodec:
    """The identity codec for pages. Rows are immutable, and share their elements with the value in memory."""

    def simplify(self, part: Any) -> Any:
        """Raise TypeError: pages hold only plain data, which needs no conversion."""
        raise TypeError(f"a page cannot hold a {type(part).__name__}")

    def restore(self, data: Any) -> Any:
        """Return a decoded row unchanged."""
        return data

    def copy(self, value: Any) -> Any:
        """Return the row itself, as rows are immutable."""
        return value


class Pages:
    """The page store: the rows of all large values, and their changes since the latest checkpoint."""

    def __init__(self, table: Table[Any], work: Work, journal: Journal) -> None:
        self._journal = journal
        self._has_all_steps = True
        self.table = table
        """The page table, written only at checkpoints."""
        self.work = work
        self.steps: list[Step] = []
        """The undo log since the latest checkpoint. It is applied in reverse."""
        self.changed: dict[int, Paged] = {}
        self._last_number = 0

    def new_number(self, value: Paged) -> int:
        """Allocate the number that identifies a new paged value in the page table."""
        self.steps.append((self._take_number_back,))
        self._last_number += 1
        self.changed[self._last_number] = value
        return self._last_number

    def _take_number_back(self) -> None:
        del self.changed[self._last_number]
        self._last_number -= 1

    def undo(self, kept: int) -> None:
        """Undo all changes but the first *kept*."""
        steps = self.steps
        while len(steps) > kept:
            function, *arguments = steps.pop()
            function(*arguments)

    def limit_steps(self) -> None:
        """Discard the undo log if it is too long and no script or transaction needs it."""
        if len(self.steps) > MOST_STEPS and self._journal.level is None:
            self.steps.clear()
            self._has_all_steps = False

    def revert(self) -> set[int]:
        """Roll back to the latest checkpoint. Return the numbers of the values that the caller must reload."""
        if self._has_all_steps:
            self.undo(0)
        outdated = set() if self._has_all_steps else set(self.changed)
        self.table.revert()
        self._last_number = self.table.get(_LAST_NUMBER) or 0
        self._forget_changes()
        return outdated

    def write(self) -> None:
        """Flush all changes to the table, and clear the undo log."""
        put, delete = self.table.put, self.table.delete
        for number, value in self.changed.items():
            name = number.to_bytes(_NUMBER_BYTES)
            if value.is_kept:
                put(name, value.head())
            else:
                delete(name)
                value.dirty.update(value.page_numbers())
            for page in value.dirty:
                contents = value.page(page) if value.is_kept else None
                if contents is None:
                    delete(name + page.to_bytes(_NUMBER_BYTES))
                else:
                    put(name + page.to_bytes(_NUMBER_BYTES), contents)
        if self.changed:
            put(_LAST_NUMBER, self._last_number)
        self._forget_changes()

    def _forget_changes(self) -> None:
        for value in self.changed.values():
            value.dirty.clear()
        self.changed.clear()
        self.steps.clear()
        self._has_all_steps = True

    def installed(self, leaves: Mapping[Path, bytes], prefix: int) -> set[int]:
        """Resynchronize after state transfer has installed *leaves*, of which those under *prefix* are this table's.

        Return the numbers of the values with rows in them. This includes values that lost a page, as their heads
        changed.
        """
        self._last_number = self.table.get(_LAST_NUMBER) or 0
        own = (_decode_leaf(leaf) for path in leaves if path[:1] == (prefix,) and (leaf := leaves[path]))
        return {int.from_bytes(_decode_key(key)[:_NUMBER_BYTES]) for leaf in own for key in leaf[::2]}

    def row(self, number: int, page: int | None = None) -> Any:
        """Return a value's page, or its head if *page* is None, as of the latest checkpoint."""
        row = self.table.get(number.to_bytes(_NUMBER_BYTES) + (b"" if page is None else page.to_bytes(_NUMBER_BYTES)))
        if row is None:
            raise KeyError(f"the large value {number} lacks its {'head' if page is None else f'page {page}'}")
        return row


class Paged:
    """Base class of paged values, and of their components that have pages of their own.

    Every change must call `_note`, except for undo steps.
    """

    kind: ClassVar[type]
    """The corresponding unpaged type."""
    element_bytes: int | None = None
    """Total size of the elements. None until `memory` first counts it, then updated with each change."""

    def __init__(self, store: Pages, number: int = 0) -> None:
        self.store = store
        self.number = number or store.new_number(self)
        self.dirty: set[int] = set()
        """The pages changed or deleted since the latest checkpoint."""
        self.is_kept = True
        """Whether a key holds the value. If not, the next checkpoint removes its rows."""

    @classmethod
    def split(cls, store: Pages, whole: Any) -> Self:
        """Create a paged value from the unpaged *whole*, which is not modified."""
        value = cls(store)
        value._take_over(whole)
        value.dirty.update(value.page_numbers())
        return value

    @classmethod
    def load(cls, store: Pages, number: int) -> Self:
        """Load the value with this number from the table."""
        value = cls(store, number)
        value._read(store.row(number))
        return value

    def keep(self, is_kept: bool) -> None:
        """Set whether a key references this value and its parts."""
        for part in self.parts():
            part._note((setattr, part, "is_kept", part.is_kept))
            part.is_kept = is_kept

    def _note(self, reverse: Step, page: int | None = None) -> None:
        """Log the undo step *reverse* before a change, and mark the head and *page* dirty."""
        store = self.store
        store.steps.append(reverse)
        store.changed[self.number] = self
        if len(store.steps) > MOST_STEPS:
            store.limit_steps()
        if page is not None:
            self.dirty.add(page)

    def parts(self) -> Iterator[Paged]:
        """Yield this value and its separately paged parts."""
        yield self

    def numbers(self) -> list[int]:
        """Return the ids of all `parts`."""
        return [part.number for part in self.parts()]

    def head(self) -> Any:
        """Return the head row: the metadata needed to load the pages, as immutable plain data."""
        raise NotImplementedError

    def page_numbers(self) -> Iterable[int]:
        """Return the numbers of all existing pages."""
        return ()

    def page(self, number: int) -> Any:
        """Return a page as immutable plain data, or None if it does not exist."""
        return None

    def copy(self) -> Any:
        """Return an unpaged copy, of type `kind`."""
        raise NotImplementedError

    def _take_over(self, whole: Any) -> None:
        raise NotImplementedError

    def _read(self, head: Any) -> None:
        raise NotImplementedError


def in_head(name: str) -> Any:
    """Return a property, backed by the attribute *name* of a `Paged`, whose setter logs an undo step."""

    def assign(value: Paged, contents: object) -> None:
        value._note((setattr, value, name, getattr(value, name)))
        setattr(value, name, contents)

    return property(attrgetter(name), assign)


def same_as(name: str) -> Any:
    """Return a read-only property that is an alias of the attribute *name*."""
    return property(attrgetter(name))
