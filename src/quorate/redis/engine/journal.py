"""The undo log for scripts and transactions that Quorate has to abort.

A key's entry is saved when it first changes. Containers change in place and may be large, so they are not copied:
commands get a proxy (`recording`) that logs the inverse of each change.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol, cast

from quorate.state import Table

Step = tuple[Any, ...]
"""An undo step: a function and its arguments."""


class _Restorable(Protocol):
    """A database or table that can be rolled back."""

    def restore(self, key: bytes, value: Any, /) -> None:
        """Restore a key's saved value, or delete the key for None."""


class Level:
    """The undo records of one script or transaction."""

    __slots__ = ("entries", "ordered", "outer", "steps")

    def __init__(self, outer: Level | None) -> None:
        self.outer = outer
        """The enclosing level: the transaction around a script."""
        self.entries: dict[tuple[_Restorable, bytes], object] = {}
        self.steps: list[Step] = []
        """Undo steps for in-place changes, to be run in reverse order."""
        self.ordered: set[int] = set()
        """Ids of the hashes whose field order is already saved."""


class Journal:
    """A stack of undo levels. Nothing is recorded unless one is open."""

    __slots__ = ("level",)

    def __init__(self) -> None:
        self.level: Level | None = None

    def around(self, table: Table[Any]) -> Table[Any]:
        """Wrap a table so that its writes can be undone. Its values must never change in place."""
        return cast("Table[Any]", _JournaledTable(table, self))

    def open(self) -> Level:
        """Start a nested undo level."""
        self.level = Level(self.level)
        return self.level

    def keep(self, level: Level) -> None:
        """Commit a level, merging its undo records into the outer level if there is one."""
        outer = self.level = level.outer
        if outer is not None:
            for name, entry in level.entries.items():
                outer.entries.setdefault(name, entry)
            outer.steps += level.steps

    def undo(self, level: Level) -> None:
        """Roll back a level."""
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
        """Set a key, saving its old value for undo."""
        if self._journal.level is not None:
            self._remember(self._journal.level, key)
        self._table.put(key, value)

    def delete(self, key: bytes) -> bool:
        """Delete a key, saving its old value for undo."""
        if self._journal.level is not None:
            self._remember(self._journal.level, key)
        return self._table.delete(key)

    def _remember(self, level: Level, key: bytes) -> None:
        if (self, key) not in level.entries:
            level.entries[self, key] = self.get(key)

    def restore(self, key: bytes, value: object) -> None:
        """Restore a key's saved value, or delete the key for None."""
        if value is None:
            self._table.delete(key)
        else:
            self._table.put(key, value)
