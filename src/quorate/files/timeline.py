"""Finds the batches from which a removed tree can be restored, and counts what it lacks before each.

A history does not show which removals were the mistake. So every batch is named with all that speaks against it.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from enum import IntEnum
from typing import Final, NamedTuple

from quorate.core.ports import Context
from quorate.text.wording import counted


class Event(IntEnum):
    """What has happened to a name."""

    ADDED = 0
    CHANGED = 1
    REMOVED = 2


class _Moment(NamedTuple):
    """A tree just before a batch that removes some of it."""

    batch: int
    removals: int
    """Those before the batch."""
    pause: int
    """Microseconds since the last of those."""
    additions: int
    """Those from the batch on."""
    changes: int
    """Those from the batch on, including the additions."""

    @property
    def lacks(self) -> int:
        return self.removals + self.changes

    def __str__(self) -> str:
        seconds = f"{self.pause / 1e6:,.3f}".rstrip("0").rstrip(".")
        lacks = [f"{counted(self.removals, 'name')} removed until {seconds} s earlier"] if self.removals else []
        lacks += [counted(self.changes, "later change")] if self.changes else []
        return f"before batch {self.batch}" + (f"; {' and '.join(lacks)} would be missing" if lacks else "")


class Timeline:
    """The events in each directory, in a table of *database*.

    A removed directory leaves its events to its parent. So once a directory is empty, it has those of its whole tree.
    """

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database: Final = database
        database.executescript(
            "CREATE TABLE events (directory, name, inode, event, batch, time);"
            "CREATE INDEX events_by_directory ON events (directory, batch);"
            "CREATE INDEX events_by_inode ON events (inode)"
        )

    def note(self, directory: int, name: bytes, inode: int, event: Event, context: Context) -> None:
        """Record an event of the entry *name* in *directory*."""
        row = directory, name, inode, event, context.sequence_number, context.time
        self._database.execute("INSERT INTO events VALUES (?, ?, ?, ?, ?, ?)", row)

    def forget(self, inode: int) -> None:
        """Drop the events of a file that has turned out to be no data."""
        self._database.execute("DELETE FROM events WHERE inode = ?", (inode,))

    def has_seen(self, directory: int, name: bytes) -> bool:
        """Whether anything has happened to this entry."""
        query = "SELECT 1 FROM events WHERE directory = ? AND name = ? ORDER BY batch DESC LIMIT 1"
        return self._database.execute(query, (directory, name)).fetchone() is not None

    def hand_up(self, directory: int, parent: int) -> None:
        """Give the events of a removed directory to its parent."""
        self._database.execute("UPDATE events SET directory = ? WHERE directory = ?", (parent, directory))

    def describe(self, directory: int, batch: int) -> str:
        """Name up to three batches for a directory that *batch* removes."""
        moments = self._moments(directory)
        after_additions = after_changes = fullest = next(moments, _Moment(batch, 0, 0, 0, 0))
        for moment in moments:
            if moment.additions < after_additions.additions:
                after_additions = moment
            if moment.changes < after_changes.changes:
                after_changes = moment
            if moment.lacks <= fullest.lacks:
                fullest = moment
        # The fullest comes last, since it may lie before an intended shrink, such as that of `git gc`.
        best = [*sorted((after_changes, after_additions), key=lambda moment: moment.lacks), fullest]
        return "restore " + ", or ".join(map(str, dict.fromkeys(best)))

    def _moments(self, directory: int) -> Iterator[_Moment]:
        sums = f"sum(event = {Event.ADDED:d}), sum(event != {Event.REMOVED:d}), sum(event = {Event.REMOVED:d})"
        query = f"SELECT batch, max(time), {sums} FROM events WHERE directory = ?"
        *_, additions, changes, _ = self._database.execute(query, (directory,)).fetchone()
        removals = last_time = 0
        batches = self._database.execute(f"{query} GROUP BY batch ORDER BY batch", (directory,))
        for batch, time, added, changed, removed in batches:
            if removed:
                yield _Moment(batch, removals, time - last_time, additions, changes)
                removals, last_time = removals + removed, time
            additions, changes = additions - added, changes - changed
