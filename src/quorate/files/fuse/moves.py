"""Handles lookups that race with this mount's own renames.

The kernel revalidates each cached name with a lookup, without holding a lock. If that returns ENOENT after a rename,
the kernel treats the directory as removed under its new name too: `getcwd` fails in it, and mounts below it are
detached. Such a lookup is therefore answered as if it preceded the rename. Lookups of uncached names cannot race, as
they wait for the rename's lock.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

Name = tuple[int, bytes]
"""A directory, and a name in it."""


@dataclass(eq=False)
class Race:
    """A lookup in progress, and the name's destination if it is renamed meanwhile."""

    moved_to: Name | None = None


class Moves:
    """The lookups and renames that are under way."""

    def __init__(self) -> None:
        self._lookups: dict[Name, set[Race]] = {}
        self._renames: dict[Name, asyncio.Event] = {}

    @contextmanager
    def looking_up(self, name: Name) -> Iterator[Race]:
        """Track a lookup of *name*, yielding a record of any rename that happens during the block."""
        self._lookups.setdefault(name, set()).add(race := Race())
        try:
            yield race
        finally:
            self._lookups[name].remove(race)
            if not self._lookups[name]:
                del self._lookups[name]

    def rename_of(self, name: Name) -> asyncio.Event | None:
        """Return an event that is set when the current rename of *name* ends, or None if there is none."""
        return self._renames.get(name)

    @contextmanager
    def renaming(self, names: list[Name]) -> Iterator[None]:
        """Mark *names* as being renamed for the duration of the block."""
        ended = asyncio.Event()
        self._renames.update(dict.fromkeys(names, ended))
        try:
            yield
        finally:
            ended.set()
            for name in names:
                if self._renames.get(name) is ended:
                    del self._renames[name]

    def note(self, name: Name, moved_to: Name) -> None:
        """Record a rename in the pending lookups of *name*, before the kernel gets its reply."""
        for race in self._lookups.get(name, ()):
            race.moved_to = race.moved_to or moved_to
