"""Lookups that race with this mount's own renames.

The kernel checks each name that it knows by a lookup, and holds no lock meanwhile. If that answer says "gone" after a
rename, the kernel takes the directory for removed under its new name too: `getcwd` fails in it, and what is mounted
below it is detached. So such a lookup counts as before the rename. It cannot be one for a name that the kernel does not
know, as those wait for the rename's lock.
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
    """One lookup."""

    moved_to: Name | None = None


class Moves:
    """The lookups and renames that are under way."""

    def __init__(self) -> None:
        self._lookups: dict[Name, set[Race]] = {}
        self._renames: dict[Name, asyncio.Event] = {}

    @contextmanager
    def looking_up(self, name: Name) -> Iterator[Race]:
        """The race learns where the name is moved during the block."""
        self._lookups.setdefault(name, set()).add(race := Race())
        try:
            yield race
        finally:
            self._lookups[name].remove(race)
            if not self._lookups[name]:
                del self._lookups[name]

    def rename_of(self, name: Name) -> asyncio.Event | None:
        """What is set when the rename that is under way has ended."""
        return self._renames.get(name)

    @contextmanager
    def renaming(self, names: list[Name]) -> Iterator[None]:
        """The block may move these names."""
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
        """The kernel is about to learn of a rename."""
        for race in self._lookups.get(name, ()):
            race.moved_to = race.moved_to or moved_to
