"""Collects the data that a migration skips, for the final report."""

from __future__ import annotations

from typing import Final

from quorate.redis import rdb

NAMED_MAX: Final = 10_000


class RefusedLibrary(rdb.Skipped):
    """A function library that the target has refused."""

    __slots__ = ()


class Omissions:
    """Counts the items that a migration skips, and keeps the first `NAMED_MAX` for the report."""

    def __init__(self) -> None:
        self.count = 0
        self.libraries = 0
        """Number of function libraries that the target refused."""
        self.named: list[rdb.Skipped] = []

    def add(self, skipped: rdb.Skipped) -> None:
        """Record a skipped item. Satisfies `fetching.Skip`."""
        self.count += 1
        self.libraries += isinstance(skipped, RefusedLibrary)
        if len(self.named) < NAMED_MAX:
            self.named.append(skipped)

    def lines(self) -> list[str]:
        """Return a report line for each remembered item, and one for the number of others."""
        more = self.count - len(self.named)
        return [f"  {skipped}" for skipped in self.named] + ([f"  and {more:,} more"] if more else [])
