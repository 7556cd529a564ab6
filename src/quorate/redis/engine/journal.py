"""Remembers how to undo what a script or a transaction does, in case Quorate has to end it.

A key's entry is remembered when it first changes. A container is changed in place and may be large, so it is not
copied: commands get a stand-in (`recording`) that notes the reverse of each change.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol, cast

from quorate.state import Table

Step = tuple[Any, ...]
"""A function and its arguments."""


class _Place(Protocol):
    """A database or another table."""

    def restore(self, key: bytes, value: Any, /) -> None:
        """Give a key the value that was remembered. None: it had none."""


class Level:
    """What one script or transaction has changed."""

    __slots__ = ("entries", "ordered", "outer", "steps")

    def __init__(self, outer: Level | None) -> None:
        self.outer = outer
        """The transaction around a script."""
        self.entries: dict[tuple[_Place, bytes], object] = {}
        self.steps: list[Step] = []
        """What undoes the changes in place, if it is done from the last to the first."""
        self.ordered: set[int] = set()
        """The identities of the hashes whose order a step restores."""


class Journal:
    """Notes nothing unless a level is open."""

    __slots__ = ("level",)

    def __init__(self) -> None:
        self.level: Level | None = None

    def around(self, table: Table[Any]) -> Table[Any]:
        """A table of values that never change in place, such that its changes can be undone."""
        return cast("Table[Any]", _JournaledTable(table, self))

    def open(self) -> Level:
        """Note changes from now on."""
        self.level = Level(self.level)
        return self.level

    def keep(self, level: Level) -> None:
        """The changes stay, unless the outer level is undone."""
        outer = self.level = level.outer
        if outer is not None:
            for name, entry in level.entries.items():
                outer.entries.setdefault(name, entry)
            outer.steps += level.steps

    def undo(self, level: Level) -> None:
        """Take the changes back."""
        self.level = level.outer
        for function, *arguments in reversed(level.steps):
            function(*arguments)
        for (place, key), entry in level.entries.items():
            place.restore(key, entry)


class _JournaledTable:
    def __init__(self, table: Table[Any], journal: Journal) -> None:
        self._table = table
        self._journal = journal
        self.get = table.get

    def __getattr__(self, name: str) -> Callable[..., Any]:
        reading: Callable[..., Any] = getattr(self._table, name)
        return reading

    def put(self, key: bytes, value: object) -> None:
        """See `Table.put`."""
        if self._journal.level is not None:
            self._remember(self._journal.level, key)
        self._table.put(key, value)

    def delete(self, key: bytes) -> bool:
        """See `Table.delete`."""
        if self._journal.level is not None:
            self._remember(self._journal.level, key)
        return self._table.delete(key)

    def _remember(self, level: Level, key: bytes) -> None:
        if (self, key) not in level.entries:
            level.entries[self, key] = self.get(key)

    def restore(self, key: bytes, value: object) -> None:
        """See `_Place`."""
        if value is None:
            self._table.delete(key)
        else:
            self._table.put(key, value)
