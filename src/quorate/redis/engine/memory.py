"""Memory accounting and eviction (`maxmemory`).

Real memory use differs between replicas, but all must evict the same keys. So a key's size is estimated from its
contents alone. While there is a limit, changed keys are recounted whenever the total is read, so a script that changes
one key many times counts it only twice. Since state format 3 the total includes the bytes of every element.

`lru` and `lfu` count only writes. Reads are not ordered, so replicas could not agree on a key's last read.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from itertools import chain, islice
from typing import TYPE_CHECKING, Any, Final

from quorate import features
from quorate.redis.engine.choice import Choices
from quorate.redis.engine.clock import Clock
from quorate.redis.engine.frequency import Frequencies
from quorate.redis.engine.paged.large_records import LargeHash
from quorate.redis.engine.paged.pages import Paged
from quorate.redis.engine.settings import MEMORY, POLICY, SAMPLES, SharedSettings
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.stream import Stream
from quorate.redis.engine.values import KEYS_SHAPE, MemberSet, kind_of
from quorate.redis.engine.work import UNLIMITED, Work

if TYPE_CHECKING:
    from quorate.redis.engine.database import Database
    from quorate.redis.engine.deadlines import Deadlines

OUT_OF_MEMORY: Final = "OOM command not allowed when used memory > 'maxmemory'."
GROWING: Final = frozenset(
    {
        *("append", "bitfield", "bitop", "blmove", "brpoplpush", "copy", "decr", "decrby", "function|load"),
        *("function|restore", "geoadd", "georadius", "georadiusbymember", "geosearchstore", "getset", "hincrby"),
        *("hincrbyfloat", "hmset", "hset", "hsetnx", "incr", "incrby", "incrbyfloat", "linsert", "lmove", "lpush"),
        *("lpushx", "lset", "mset", "msetnx", "pfadd", "pfmerge", "psetex", "restore", "rpoplpush", "rpush", "rpushx"),
        *("sadd", "sdiffstore", "set", "setbit", "setex", "setnx", "setrange", "sinterstore", "sort", "sunionstore"),
        *("xadd", "xsetid", "zadd", "zdiffstore", "zincrby", "zinterstore", "zrangestore", "zunionstore"),
        *("hsetex", "msetex"),
    }
)
"""The commands that can increase memory use, and so are refused when `maxmemory` is reached."""

_KEY: Final = 350
_CONTAINER: Final = 450
_ELEMENTS: Final[dict[type, int]] = {deque: 80, MemberSet: 120, dict: 180, SortedSet: 250, Stream: 450}
"""Overhead in bytes per key, container and element, as measured on Python replicas."""
_GROUP: Final = 1000
_IN_A_GROUP: Final = 300
"""Overhead in bytes per consumer group, and per consumer or pending entry."""
_EXPIRING_HASH: Final = 2200
_DEADLINE: Final = 130
"""Further overhead in bytes of a hash with fields that expire, and of each deadline."""
_A_COUNTED_ELEMENT: Final = 50
_A_COUNTED_GROUP: Final = 300
"""Work cost of measuring a value's size."""
_LOOKED_AT: Final = 5
"""Number of elements sampled to estimate a value's size, as in Redis's MEMORY USAGE."""

_LOOKED_AT_IN_ALL: Final = 256
"""Number of keys sampled to estimate a database's size when there is no limit."""

COUNTED_A_STEP: Final = 5_000
"""Number of existing keys counted per batch after `maxmemory` is turned on."""

REMOVED_AN_OPERATION: Final = 10_000
"""Maximum number of keys evicted after one operation (about 0.1 seconds). The next operation evicts more."""
REMOVED_AT_ONCE: Final = 64
MOST_SAMPLES: Final = 64
"""Upper limit to which `maxmemory-samples` is clamped."""
_SEARCHED: Final = 16
"""Keys scanned per sample to find keys with a TTL. If none has one, the next key to expire is evicted."""
MOST_LOOKS: Final = 20_000
"""Maximum eviction candidates compared per operation, since format 3. Further victims are the next to expire, or
random."""


def size_of(key: bytes, value: Any) -> int:
    """Estimate the bytes of a key and its value from a sample of elements."""
    kind = kind_of(value)
    if kind is bytes:
        return _KEY + len(key) + len(value)
    count = len(value)
    seen = [sum(map(len, element)) for element in islice(_elements(value), _LOOKED_AT)]
    sampled = count * sum(seen) // max(len(seen), 1) + _size_of_deadlines(value)
    return _KEY + _CONTAINER + len(key) + count * _ELEMENTS[kind] + sampled


def _size_of_deadlines(value: Any) -> int:
    return _EXPIRING_HASH + _DEADLINE * len(value.deadlines) if type(value) is LargeHash and value.deadlines else 0


def counted_size_of(key: bytes, value: Any) -> int:
    """Like `size_of`, but count every element. With sampling, one large element at the head of a long list would get
    every key evicted."""
    kind = kind_of(value)
    if kind is bytes:
        return size_of(key, value)
    counted = value.element_bytes if isinstance(value, Paged) else None
    if counted is None:
        counted = sum(map(len, chain.from_iterable(_elements(value))))
        if isinstance(value, Paged):
            value.element_bytes = counted
    if type(value) is LargeHash:
        counted += _size_of_deadlines(value)
    elif kind is Stream:
        counted += sum(_GROUP + _IN_A_GROUP * (len(one.pending) + len(one.consumers)) for one in value.groups.values())
    return _KEY + _CONTAINER + len(key) + len(value) * _ELEMENTS[kind] + counted


def _work_of_counting(value: Any) -> int:
    """Return the work of `counted_size_of`. A paged value caches its size."""
    work = _A_COUNTED_GROUP * len(value.groups) if isinstance(value, Stream) else 0
    if isinstance(value, bytes | Paged):
        return work
    return work + _A_COUNTED_ELEMENT * (sum(map(len, value.entries.values())) if type(value) is Stream else len(value))


def _elements(value: Any) -> Iterable[Iterable[bytes]]:
    """Yield each collection element's byte strings."""
    match value:
        case dict() | LargeHash():
            return value.items()
        case SortedSet():
            return ((member,) for _, member in value.ordered)
        case Stream():
            return (value.entries[identity] for identity in value.ids)
        case MemberSet():
            return ((member,) for member in value.members)
    return ((element,) for element in value)


def _estimate(database: Database) -> int:
    seen = database.table.sample(0, _LOOKED_AT_IN_ALL)
    sizes = [size_of(key, entry.value) for key in seen if (entry := database.table.get(key)) is not None]
    return len(database.table) * sum(sizes) // max(len(sizes), 1)


class Memory:
    """Tracks the memory use of all databases, and evicts keys. Without a limit nothing is counted."""

    def __init__(self, tables: list[Database], deadlines: Deadlines[Database], clock: Clock, work: Work) -> None:
        self._clock = clock
        self._work = work
        self._tables = tables
        self._deadlines = deadlines
        self.limit = 0
        """`maxmemory` in bytes, or 0 for no limit."""
        self._policy = b"noeviction"
        self._samples = 0
        self._sizes = [0] * len(tables)
        """Estimated bytes per database table."""
        self._changed: dict[tuple[Database, bytes], int] = {}
        """The keys changed since the last count, with their previous sizes."""
        self.counts_all = False
        """Whether sizes come from `counted_size_of` rather than from sampling."""
        self.cursor: list[int] | None = None
        """The table and leaf from which existing keys are not counted yet, or None if all are."""
        self.frequencies: Frequencies | None = None
        """Recent write counts per key, under an LFU policy."""

    def apply(self, settings: SharedSettings) -> None:
        """Apply the current `maxmemory` settings."""
        self.settle()
        had_limit, self.limit = bool(self.limit), int(settings.get(MEMORY))
        self._policy = settings.get(POLICY)
        self._samples = min(int(settings.get(SAMPLES)), MOST_SAMPLES)
        if not self.limit:
            self.cursor = None
        elif not had_limit:
            self._count_anew()
        if not (self.limit and self._policy.endswith(b"lfu")):
            self.frequencies = None
        elif self.frequencies is None:
            self.frequencies = Frequencies()

    def follow_format(self) -> None:
        """Recompute all key sizes if the state has been upgraded to format 3, which counts instead of sampling."""
        if self.limit and not self.counts_all and self._clock.state_format >= features.STRICT_MAXMEMORY:
            self._count_anew()

    def _count_anew(self) -> None:
        self.counts_all = self._clock.state_format >= features.STRICT_MAXMEMORY
        self._sizes, self.cursor = [0] * len(self._tables), [0, 0]
        self.count_some()
        while self.cursor is not None and self._clock.state_format < features.INCREMENTAL_MEMORY_COUNT:
            self.count_some()

    def count_some(self) -> None:
        """Add the sizes of the next `COUNTED_A_STEP` uncounted keys, if there are any."""
        self.settle()
        left, size = COUNTED_A_STEP, counted_size_of if self.counts_all else size_of
        while self.cursor is not None and left > 0:
            number, leaf = self.cursor
            table = self._tables[number].table
            leaf, keys = table.scan(leaf, left)
            self._sizes[number] += sum(size(key, entry.value) for key in keys if (entry := table.get(key)) is not None)
            left -= len(keys)
            if not leaf:
                number += 1
            self.cursor = [number, leaf] if number < len(self._tables) else None

    def note(self, database: Database, key: bytes) -> None:
        """Record a key's size before it is changed or removed."""
        if self.limit and (database, key) not in self._changed:
            self._changed[database, key] = self._count(database, key)

    def settle(self) -> None:
        """Update memory usage for changed keys. Call only between changes."""
        for (database, key), size in self._changed.items():
            self._sizes[database.number] += self._count(database, key) - size
        self._changed.clear()

    def _count(self, database: Database, key: bytes) -> int:
        entry = database.table.get(key)
        if entry is None or (self.cursor is not None and [database.number, KEYS_SHAPE.leaf_of(key)] >= self.cursor):
            return 0
        if not self.counts_all:
            return size_of(key, entry.value)
        self._work.owe(_work_of_counting(entry.value))
        return counted_size_of(key, entry.value)

    @property
    def plain(self) -> list[Any] | None:
        """The accounting state as plain data for a checkpoint, or None without a limit."""
        self.settle()
        frequencies = None if self.frequencies is None else self.frequencies.plain
        more = [True, *(self.cursor or ())] if self.counts_all else []
        return [self._sizes.copy(), frequencies, *more] if self.limit else None

    def restore(self, plain: list[Any] | None) -> None:
        """Load the accounting state from a checkpoint."""
        sizes, frequencies, *more = plain or ([0] * len(self._tables), None)
        self.counts_all, self.cursor = bool(more), more[1:] or None
        self.limit = int(plain is not None)  # `apply` sets the real limit
        self._sizes = list(sizes)
        self._changed.clear()
        self.frequencies = None if frequencies is None else Frequencies(frequencies)

    @property
    def used(self) -> int:
        """The memory of the keys counted so far. Only known if there is a limit."""
        self.settle()
        return sum(self._sizes)

    def estimate(self) -> int:
        """Estimate the memory use of all keys, by sampling unless all are counted."""
        return self.used if self.limit and self.cursor is None else sum(map(_estimate, self._tables))

    @property
    def is_full(self) -> bool:
        """Whether the limit is exceeded and no key can be evicted."""
        return 0 < self.limit < self.used and not self._may_remove

    @property
    def has_to_remove(self) -> bool:
        """Whether the limit is exceeded and keys can be evicted."""
        return 0 < self.limit < self.used and self._may_remove

    @property
    def _may_remove(self) -> bool:
        if self._policy.startswith(b"allkeys"):
            return any(len(database.table) for database in self._tables)
        return self._policy != b"noeviction" and any(database.deadlines for database in self._tables)

    def forget(self, database: Database) -> None:
        """Reset a database's size before it is flushed."""
        self.settle()
        self._sizes[database.number] = 0

    def make_room(self, seed: bytes, operation: int) -> None:
        """Evict keys until the limit holds, up to `REMOVED_AN_OPERATION`."""
        choices = Choices(seed + b"memory", operation)
        left, looks = REMOVED_AN_OPERATION, MOST_LOOKS if self.counts_all else UNLIMITED
        while left > 0 and self.has_to_remove:
            average = self.used // sum(len(database.table) for database in self._tables)
            excess = self.used - self.limit
            doomed, looked_at = self._choose(choices, min(excess // average + 1, REMOVED_AT_ONCE, left), looks)
            for database, key in doomed:
                database.evict(key)
            left, looks = left - len(doomed), looks - looked_at

    def _choose(self, choices: Choices, wanted: int, looks: int) -> tuple[list[tuple[Database, bytes]], int]:
        """Return up to *wanted* keys to evict (at least one), and the number examined out of the budget *looks*."""
        is_random, needs_deadline = self._policy.endswith(b"random") or looks <= 0, self._policy.startswith(b"volatile")
        if self._policy == b"volatile-ttl" or (needs_deadline and looks <= 0):
            return [self._expiring_next()], 0
        samples = 1 if is_random else self._samples
        database = self._choose_database(choices, needs_deadline)
        neighbours = min(wanted * samples * (_SEARCHED if needs_deadline else 1), max(looks, wanted))
        found = database.table.sample(choices.below(1 << 64), neighbours)
        looked_at = len(found)
        if needs_deadline:
            found = [key for key in found if key in database.deadlines]
        if not found:
            return [self._expiring_next()], looked_at
        if not is_random:
            found.sort(key=lambda key: self._use_of(database, key))
        return [(database, key) for key in found[: min(len(found) // samples + 1, wanted)]], looked_at

    def _choose_database(self, choices: Choices, needs_deadline: bool) -> Database:
        """Pick a random database, weighted by its number of evictable keys."""
        counts = [len(each.deadlines if needs_deadline else each.table) for each in self._tables]
        place = choices.below(sum(counts))
        for database, count in zip(self._tables, counts, strict=True):
            if place < count:
                return database
            place -= count
        return self._tables[0]

    def _use_of(self, database: Database, key: bytes) -> tuple[int, int, bytes]:
        """Return the eviction sort key: least used first."""
        entry = database.table.get(key)
        frequency = 0 if self.frequencies is None else self.frequencies.of(key)
        return frequency, 0 if entry is None else entry.version, key

    def _expiring_next(self) -> tuple[Database, bytes]:
        number, key = self._deadlines.first()
        return self._tables[number], key
