"""What a store needs of a database, and the simplest one: a dictionary."""

from __future__ import annotations

from collections.abc import Mapping
from heapq import nsmallest
from typing import Protocol

Changes = Mapping[bytes, bytes]
"""New values by their keys. An empty value removes the key."""


class Unreadable(Exception):
    """The database's own structure is damaged. Writing single values again would not mend it."""


class Engine(Protocol):
    """Keeps values by their keys. It may return wrong ones: its caller checks them.

    One thread reads while another one writes. Each method may raise Unreadable, or OSError if the disk refuses."""

    def get(self, key: bytes) -> bytes | None:
        """The value; None: there is none."""

    def keys_after(self, key: bytes, count: int) -> list[bytes]:
        """Up to so many of the next keys, in order."""

    def write(self, changes: Changes) -> None:
        """Make all changes or none. They are on disk when this returns."""

    def renew(self) -> None:
        """Begin again with an empty database. Nothing is being written meanwhile."""

    def close(self) -> None:
        """Use the database no more."""


class MemoryEngine:
    """An engine for a store without a disk."""

    def __init__(self, values: Changes | None = None) -> None:
        self.values = dict(values or {})

    def get(self, key: bytes) -> bytes | None:
        """The value; None: there is none."""
        return self.values.get(key)

    def keys_after(self, key: bytes, count: int) -> list[bytes]:
        """Up to so many of the next keys, in order."""
        return nsmallest(count, (other for other in self.values if other > key))

    def write(self, changes: Changes) -> None:
        """Make the changes."""
        for key, value in changes.items():
            if value:
                self.values[key] = value
            else:
                self.values.pop(key, None)

    def renew(self) -> None:
        """Forget everything."""
        self.values.clear()

    def close(self) -> None:
        """There is nothing to close."""
