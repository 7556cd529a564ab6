"""Verifies a migration by comparing the target with the source."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from quorate.redis import rdb
from quorate.redis.engine.commands.hyperloglog import dense_form
from quorate.redis.migration.endpoint import Endpoint
from quorate.redis.migration.fetching import fetch, ignore, libraries_of
from quorate.redis.migration.reading import BATCH_BYTES, Batch, Reading, size_of
from quorate.redis.migration.writing import BatchPool

_NAMES_MAX: Final = 10
"""Maximum number of differing keys reported by name."""
_TOLERANCE: Final = 1000
"""Allowed difference between expiry times, in milliseconds. Some servers report only a relative TTL."""
_KINDS: Final = {bytes: b"string", rdb.List: b"list", rdb.Set: b"set", rdb.Hash: b"hash", rdb.SortedSet: b"zset"}


class Difference(NamedTuple):
    """A key that differs between source and target."""

    database: int
    key: bytes


class Comparison:
    """The running totals of a comparison."""

    def __init__(self) -> None:
        self.keys = 0
        self.expired = 0
        """Number of keys that are missing because they have expired."""
        self.expired_fields = 0
        """Number of fields that are missing from the other keys for that reason."""
        self.libraries = 0
        self.missing_libraries = 0
        self.different = 0
        self.examples: list[Difference] = []
        """The first keys that differ."""

    @property
    def is_equal(self) -> bool:
        """Whether the target has every key and library of the source, unchanged."""
        return not self.different and not self.missing_libraries

    def add(self, key: rdb.Key, other: rdb.Key | None) -> None:
        """Compare a source key with its copy *other*, which is None if the target lacks it."""
        if other and key == other and type(key.value) is type(other.value):  # by far the most common case
            self.keys += 1
            return
        now = time.time_ns() // 1_000_000
        expired_fields = _fields_of(key) - _fields_of(other)
        key = _without_fields_until(key, now + _TOLERANCE)
        other = other and _without_fields_until(other, now + _TOLERANCE)
        has_run_out = isinstance(key.value, rdb.Hash) and not key.value.fields
        if other is None and (has_run_out or (key.deadline is not None and key.deadline <= now + _TOLERANCE)):
            self.expired += 1
            return
        self.keys += 1
        if other is None or not are_equal(key, other):
            self.different += 1
            self.examples += [Difference(key.database, key.name)][: _NAMES_MAX - len(self.examples)]
        else:
            self.expired_fields += max(0, expired_fields)


def _fields_of(key: rdb.Key | None) -> int:
    return len(key.value.fields) if key is not None and isinstance(key.value, rdb.Hash) else 0


def _without_fields_until(key: rdb.Key, time: int) -> rdb.Key:
    """Leave out the fields that may have expired between reading the source and reading the target."""
    return key._replace(value=key.value.after(time)) if isinstance(key.value, rdb.Hash) else key


def are_equal(key: rdb.Key, other: rdb.Key) -> bool:
    """Whether two keys have the same value and the same deadline."""
    if (key.deadline is None) != (other.deadline is None):
        return False
    is_in_time = key.deadline is None or abs(key.deadline - (other.deadline or 0)) <= _TOLERANCE
    is_same_string = type(key.value) is bytes and key.value == other.value
    return is_in_time and (is_same_string or _comparable(key.value) == _comparable(other.value))


def _comparable(value: rdb.Value) -> object:
    """Normalize what may differ between servers: set order, consumers' seen times and HyperLogLog encoding."""
    match value:
        case bytes():
            return dense_form(value) or value
        case rdb.Set(members):
            return set(members)
        case rdb.Stream():
            groups = {group.name: group._replace(consumers=dict.fromkeys(group.consumers, 0)) for group in value.groups}
            return value._replace(groups=[groups[name] for name in sorted(groups)])
    return value


async def compare_all(reading: Reading, endpoint: Endpoint, tell: Callable[[int, float], None]) -> Comparison:
    """Read the source again and compare it with *endpoint*, reporting progress to *tell*."""
    comparison = Comparison()
    codes = set(await libraries_of(endpoint))

    async def compare(batch: Batch) -> None:
        for key, other in await _pairs(batch, endpoint):
            comparison.add(key, other)
        tell(len(batch.items), batch.done)

    pool = BatchPool()
    try:
        async for batch in reading.batches():
            libraries = [item for item in batch.items if isinstance(item, rdb.Library)]
            comparison.libraries += len(libraries)
            comparison.missing_libraries += sum(library.code not in codes for library in libraries)
            await pool.add(2 * batch.size, compare(batch))
        await pool.finish()
    finally:
        await pool.stop()
    return comparison


async def _pairs(batch: Batch, endpoint: Endpoint) -> Iterator[tuple[rdb.Key, rdb.Key | None]]:
    keys = [item for item in batch.items if isinstance(item, rdb.Key)]
    if not keys:
        return iter(())
    names = [key.name for key in keys]
    large = {key.name for key in keys if type(key.value) is not bytes and size_of(key.value) > BATCH_BYTES}
    expected = {key.name: kind for key in keys if key.name not in large and (kind := _KINDS.get(type(key.value)))}
    copies = await fetch(endpoint, keys[0].database, names, ignore, large=large, expected=expected)
    found = {key.name: key for key in copies}
    return ((key, found.get(key.name)) for key in keys)
