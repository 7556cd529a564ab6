"""The key-value interface under a store, and an in-memory implementation."""

from __future__ import annotations

from collections.abc import Mapping
from heapq import nsmallest
from typing import Protocol

Changes = Mapping[bytes, bytes]
"""New values by their keys. An empty value removes the key."""


class Unreadable(Exception):
    """The database's own structure is damaged. Writing single values again would not mend it."""


class Engine(Protocol):
    """A key-value storage engine. It may return corrupt values, so the caller verifies them.

    One thread reads while another one writes. Each method may raise Unreadable, or OSError if the disk refuses."""

    def get(self, key: bytes) -> bytes | None:
        """Return the value of *key*, or None."""

    def keys_after(self, key: bytes, count: int) -> list[bytes]:
        """Return up to *count* keys after *key*, in order."""

    def write(self, changes: Changes) -> None:
        """Apply the changes atomically and durably."""

    def renew(self) -> None:
        """Replace the database by an empty one. No write may be in progress."""

    def close(self) -> None:
        """Close the database."""


class MemoryEngine:
    """An engine for a store without a disk."""

    def __init__(self, values: Changes | None = None) -> None:
        self.values = dict(values or {})
        self.stored_bytes = sum(map(len, self.values.values()))

    def get(self, key: bytes) -> bytes | None:
        """Return the value of *key*, or None."""
        return self.values.get(key)

    def keys_after(self, key: bytes, count: int) -> list[bytes]:
        """Return up to *count* keys after *key*, in order."""
        return nsmallest(count, (other for other in self.values if other > key))

    def write(self, changes: Changes) -> None:
        """Apply the changes. An empty value deletes its key."""
        for key, value in changes.items():
            self.stored_bytes += len(value or b"") - len(self.values.get(key, b""))
            if value:
                self.values[key] = value
            else:
                self.values.pop(key, None)

    def renew(self) -> None:
        """Delete all values."""
        self.values.clear()
        self.stored_bytes = 0

    def close(self) -> None:
        """There is nothing to close."""
