"""Versions of absent keys, so that WATCH notices removals.

EXEC compares the versions that the watched keys had at WATCH with those that they have now. A key that is absent has no
entry, and so no version of its own. If its version were always 0, nobody would notice a key that came and went: while A
watches a free `lock`, B takes the lock, sells the last piece and gives the lock back, and A sells the last piece again.

Remembering every key that ever existed would take memory without end. So the keys are divided into 4096 groups, and
each group remembers the operation that last removed one of its keys. An absent key has the version of its group. The
price: a transaction is sometimes refused although only another key of the group was removed. Its client tries again, as
it has to in any case. With a thousand removals a second and ten milliseconds from WATCH to EXEC, that happens to one
transaction in 400.
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

from quorate.state import Table

GROUPS: Final = 4096
_DATABASE_STEP: Final = 256
"""Hash offset per database, so that the same key falls into different buckets in different databases."""
_names: Final = [number.to_bytes(2, "big") for number in range(GROUPS)]


class Removals:
    """The version of the last removal in each hash bucket of keys, for WATCH. It is kept in a table of the checkpointed
    state, so that all replicas decide alike. It takes 36 KiB at most."""

    __slots__ = ("_table",)

    def __init__(self, table: Table[int]) -> None:
        self._table = table

    def note(self, database: int, key: bytes, version: int) -> None:
        """Record that operation *version* removed the key."""
        self._table.put(_names[(crc32(key) + _DATABASE_STEP * database) % GROUPS], version)

    def count(self, event: bytes, number: int = 1) -> None:
        """Count expired or evicted keys, or expired fields."""
        self._table.put(b"count " + event, self.total(event) + number)

    def total(self, event: bytes) -> int:
        """Return the number of expired or evicted keys, counted since state format 3."""
        return self._table.get(b"count " + event) or 0

    def note_all(self, database: int, version: int) -> None:
        """Record that operation *version* flushed the database."""
        self._table.put(b"%c" % database, version)

    def note_exchange(self, database: int, version: int) -> None:
        """Record that operation *version* swapped the database (SWAPDB). Watched keys in both databases count as
        changed."""
        self._table.put(b"exchanged %c" % database, version)

    def exchange(self, database: int) -> int:
        """Return the version of the database's last SWAPDB, or 0."""
        return self._table.get(b"exchanged %c" % database) or 0

    def version(self, database: int, key: bytes) -> int:
        """Return the version that WATCH uses for an absent key: that of its bucket's last removal or flush, or 0."""
        get = self._table.get
        return max(get(_names[(crc32(key) + _DATABASE_STEP * database) % GROUPS]) or 0, get(b"%c" % database) or 0)
