"""Expiry heaps: one of all keys with a TTL, and one of all hashes with fields that expire."""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from typing import TYPE_CHECKING, Generic, TypeVar

from quorate.redis.engine.clock import Clock

if TYPE_CHECKING:
    from quorate.redis.engine.database import Database
    from quorate.redis.engine.fields import ExpiringHashes

Index = TypeVar("Index", "Database", "ExpiringHashes")

_VOID_DEADLINES = 1000
"""Number of stale heap entries tolerated, plus one per valid entry."""
_CLEANED_AN_ADDITION = 4


class Deadlines(Generic[Index]):
    """All keys that expire, in the order of their deadlines. They are the same at all replicas."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._databases: list[Index] = []
        self._heap: list[tuple[int, int, bytes]] = []
        """Heap of (deadline, table, key). Entries may be stale: the database has the valid deadline."""
        self._old: list[tuple[int, int, bytes]] = []
        """The previous heap, during incremental compaction. Its valid entries move to `_heap` a few at a time."""
        self._most = _VOID_DEADLINES
        """Heap size that triggers compaction."""

    def __bool__(self) -> bool:
        return bool(self._heap or self._old)

    def watch(self, databases: list[Index]) -> None:
        """Rebuild the heap from these databases."""
        self._databases = databases
        self.rebuild()

    def add(self, deadline: int, database: int, key: bytes) -> None:
        """Schedule a key's expiry."""
        heappush(self._heap, (deadline, database, key))
        if self._old:
            for _ in range(min(_CLEANED_AN_ADDITION, len(self._old))):
                self._clean_one()
        elif len(self._heap) > self._most:
            self._most = 2 * sum(len(each.deadlines) for each in self._databases) + _VOID_DEADLINES
            if len(self._heap) > self._most:
                self._old, self._heap = self._heap, []

    def _clean_one(self) -> None:
        entry = heappop(self._old)
        is_duplicate = bool(self._old) and self._old[0] == entry
        if not is_duplicate and self._holds(*entry):
            heappush(self._heap, entry)

    def next(self) -> int | None:
        """The earliest deadline in milliseconds."""
        heap = self._heap
        while heap and not self._holds(*heap[0]):
            heappop(heap)
        while self._old and (not heap or self._old[0] < heap[0]):
            self._clean_one()
        return heap[0][0] if heap else None

    def first(self) -> tuple[int, bytes]:
        """Return (table number, key) of the next key to expire. There must be one."""
        self.next()
        _, database, key = self._heap[0]
        return database, key

    @property
    def is_behind(self) -> bool:
        """Whether some keys have expired and are not removed yet."""
        deadline = self.next()
        return deadline is not None and deadline < self._clock.milliseconds

    def purge(self: Deadlines[Database], most: int) -> None:
        """Remove up to *most* expired keys, oldest first."""
        for _ in range(most):
            deadline = self.next()
            if deadline is None or deadline >= self._clock.milliseconds:
                return
            _, database, key = heappop(self._heap)
            self._databases[database].expire(key)

    def settle(self: Deadlines[Database]) -> None:
        """Remove all keys that expired."""
        self.purge(len(self._heap) + len(self._old))

    def _holds(self, deadline: int, database: int, key: bytes) -> bool:
        return self._databases[database].deadlines.get(key) == deadline

    def rebuild(self) -> None:
        """Remove outdated deadlines from the heap."""
        self._heap = [
            (deadline, database.number, key)
            for database in self._databases
            for key, deadline in database.deadlines.items()
        ]
        heapify(self._heap)
        self._old = []
        self._most = 2 * len(self._heap) + _VOID_DEADLINES
