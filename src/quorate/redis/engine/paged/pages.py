"""Large values are stored in pages, so that a write costs what it changes and not what the key holds.

A value that is stored whole is copied, hashed and written to disk whole at each checkpoint before which it has changed.
Since format 3 of the state, a value that has grown large is split at its next change (`splitting`), and stays split.
Its key then holds only a number. The contents are rows of another table: one head, and pages of a few elements.

Commands change such a value in memory and in place. It notes two things with each change: which page has changed, and
the reverse of the change. A checkpoint writes the noted pages to the table and forgets the notes. The reverse changes
take the value back to the newest checkpoint, or to the beginning of a script that is ended.

Which element is on which page follows from the commands alone. It must never depend on when checkpoints are taken, on
changes that were taken back, or on whether the value was loaded from its pages.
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
"""A leaf is written whole. There are four times as many as for keys, so that a page seldom shares its leaf."""

MOST_STEPS = 100_000
"""Beyond so many reverse changes they are forgotten, unless a script or transaction needs them. `revert` then leaves
the changed values to be loaded anew. No result depends on it."""

_NUMBER_BYTES: Final = 7
_LAST_NUMBER: Final = b""
"""The key of the row that says how many numbers were given out."""
_decode_leaf: Final = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode
_decode_key: Final = msgspec.msgpack.Decoder(bytes).decode


class PageCodec:
    """Rows are plain data that never change. They share their elements with the value in memory."""

    def simplify(self, part: Any) -> Any:
        """See `Codec`."""
        raise TypeError(f"a page cannot hold a {type(part).__name__}")

    def restore(self, data: Any) -> Any:
        """See `Codec`."""
        return data

    def copy(self, value: Any) -> Any:
        """See `Codec`."""
        return value


class Pages:
    """The rows of all large values, and what has changed since the newest checkpoint."""

    def __init__(self, table: Table[Any], work: Work, journal: Journal) -> None:
        self._journal = journal
        self._has_all_steps = True
        self.table = table
        """Changes only at checkpoints."""
        self.work = work
        self.steps: list[Step] = []
        """What undoes the changes since the newest checkpoint, if it is done from the last to the first."""
        self.changed: dict[int, Paged] = {}
        self._last_number = 0

    def new_number(self, value: Paged) -> int:
        """The number for a value that has no rows yet."""
        self.steps.append((self._take_number_back,))
        self._last_number += 1
        self.changed[self._last_number] = value
        return self._last_number

    def _take_number_back(self) -> None:
        del self.changed[self._last_number]
        self._last_number -= 1

    def undo(self, kept: int) -> None:
        """Take back all changes but the first *kept* ones."""
        steps = self.steps
        while len(steps) > kept:
            function, *arguments = steps.pop()
            function(*arguments)

    def limit_steps(self) -> None:
        """Bound the memory that reverse changes take."""
        if len(self.steps) > MOST_STEPS and self._journal.level is None:
            self.steps.clear()
            self._has_all_steps = False

    def revert(self) -> set[int]:
        """Go back to the newest checkpoint. Returns the numbers of the values that have to be loaded anew for that."""
        if self._has_all_steps:
            self.undo(0)
        outdated = set() if self._has_all_steps else set(self.changed)
        self.table.revert()
        self._last_number = self.table.get(_LAST_NUMBER) or 0
        self._forget_changes()
        return outdated

    def write(self) -> None:
        """Put what has changed into the table. It cannot be taken back any more."""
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
        """Take over a table in which *leaves* were installed, those whose path begins with *prefix*. Returns the
        numbers of the values that have rows in them. A value that has lost a page has another head too."""
        self._last_number = self.table.get(_LAST_NUMBER) or 0
        own = (_decode_leaf(leaf) for path, leaf in leaves.items() if leaf and path[:1] == (prefix,))
        return {int.from_bytes(_decode_key(key)[:_NUMBER_BYTES]) for leaf in own for key in leaf[::2]}

    def row(self, number: int, page: int | None = None) -> Any:
        """A page of a value, or its head, as it was at the newest checkpoint."""
        row = self.table.get(number.to_bytes(_NUMBER_BYTES) + (b"" if page is None else page.to_bytes(_NUMBER_BYTES)))
        if row is None:
            raise KeyError(f"the large value {number} lacks its {'head' if page is None else f'page {page}'}")
        return row


class Paged:
    """A value that is stored in pages, or a part of one that has pages of its own.

    Whatever changes it has to call `_note`. The reverse change notes nothing."""

    kind: ClassVar[type]
    """The class of such values while they are stored whole."""
    element_bytes: int | None = None
    """The bytes of all its elements, which each change keeps up to date once `memory` has counted them."""

    def __init__(self, store: Pages, number: int = 0) -> None:
        self.store = store
        self.number = number or store.new_number(self)
        self.dirty: set[int] = set()
        """The pages that have changed since the newest checkpoint. They may be gone."""
        self.is_kept = True
        """Whether a key holds the value. If not, the next checkpoint removes its rows."""

    @classmethod
    def split(cls, store: Pages, whole: Any) -> Self:
        """A new value with the contents of *whole*, which stays as it is."""
        value = cls(store)
        value._take_over(whole)
        value.dirty.update(value.page_numbers())
        return value

    @classmethod
    def load(cls, store: Pages, number: int) -> Self:
        """The value that has this number in the table."""
        value = cls(store, number)
        value._read(store.row(number))
        return value

    def keep(self, is_kept: bool) -> None:
        """Say whether a key holds the value."""
        for part in self.parts():
            part._note((setattr, part, "is_kept", part.is_kept))
            part.is_kept = is_kept

    def _note(self, reverse: Step, page: int | None = None) -> None:
        """The head is about to change, and this page."""
        store = self.store
        store.steps.append(reverse)
        store.changed[self.number] = self
        if len(store.steps) > MOST_STEPS:
            store.limit_steps()
        if page is not None:
            self.dirty.add(page)

    def parts(self) -> Iterator[Paged]:
        """The value, and all parts of it that have numbers of their own."""
        yield self

    def numbers(self) -> list[int]:
        """The numbers of all its parts."""
        return [part.number for part in self.parts()]

    def head(self) -> Any:
        """What is needed to find the pages, as plain data that never change."""
        raise NotImplementedError

    def page_numbers(self) -> Iterable[int]:
        """The pages that there are."""
        return ()

    def page(self, number: int) -> Any:
        """A page as plain data that never change. None: there is no such page."""
        return None

    def copy(self) -> Any:
        """The contents as a value of the class `kind`."""
        raise NotImplementedError

    def _take_over(self, whole: Any) -> None:
        raise NotImplementedError

    def _read(self, head: Any) -> None:
        raise NotImplementedError


def in_head(name: str) -> Any:
    """An attribute of a `Paged` that commands assign to. It is kept in the attribute *name*."""

    def assign(value: Paged, contents: object) -> None:
        value._note((setattr, value, name, getattr(value, name)))
        setattr(value, name, contents)

    return property(attrgetter(name), assign)


def same_as(name: str) -> Any:
    """Another name for an attribute, under which commands read it."""
    return property(attrgetter(name))
