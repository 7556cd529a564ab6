"""A test service that uses the whole service contract: a store, a cache, deadlines and every optional method."""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import sha256
from random import Random
from typing import Final

from quorate.core.ports import Context
from quorate.messages.tree import Path
from quorate.services.store import StoreService

_DEADLINE: Final = b"deadline"
_EVENTS: Final = b"events"
_DELAY: Final = 5_000
"""Delay from the operation `later` to the tick that it schedules, in microseconds."""


class CachedStore(StoreService):
    """A cached key-value store with operations `VERB KEY VALUE`. Each optional method changes the state, so a missed
    call changes the digest."""

    def __init__(self) -> None:
        self._written: dict[bytes, bytes] = {}

    def sample_operation(self, random: Random) -> bytes:
        """Draw an operation. There are few values, so that many writes are redundant."""
        verb = random.choice(("set", "set", "get", "delete", "later"))
        return f"{verb} k{random.randrange(3)} {random.randrange(2)}".encode()

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Apply an operation, and return the key's value before it."""
        verb, key, value = operation.split(b" ")
        before = self.store.get(key)
        if verb == b"set" and self._written.get(key) != value:
            self.store.put(key, value)
            self._written[key] = value
        elif verb == b"delete":
            self.store.delete(key)
            self._written.pop(key, None)
        elif verb == b"later":
            self.store.put(_DEADLINE, b"%d" % (context.time + _DELAY))
        return before or b""

    def only_reads_in(self, operation: bytes, state_format: int) -> bool:
        """Whether the operation is read-only. Only `get` is."""
        return operation.startswith(b"get ")

    def runs_on_full_disk(self, operation: bytes) -> bool:
        """Whether the operation is allowed on a full disk. Only `delete` is."""
        return operation.startswith(b"delete ")

    def next_deadline(self) -> int | None:
        """Return the deadline set by the operation `later`, or None."""
        return None if (deadline := self.store.get(_DEADLINE)) is None else int(deadline)

    def tick(self, context: Context) -> None:
        """Clear the deadline."""
        self.store.delete(_DEADLINE)

    def skip_tick(self, context: Context) -> None:
        """Clear the deadline, and record the skip."""
        self.store.delete(_DEADLINE)
        self._record(b"skipped %d" % context.sequence_number)

    def time_set_back(self, microseconds: int) -> None:
        """Record in the state that the agreed time was set back."""
        self._record(b"set back %d" % microseconds)

    def promised_disk_bytes(self) -> int:
        """Return a size larger than any simulated disk, so that replicas report their disk capacity."""
        return 1 << 50

    def fit_to_disks(self, capacity: int) -> None:
        """Record the agreed disk capacity in the state."""
        self._record(b"capacity %d" % capacity)

    def revert(self) -> None:
        """Roll back, and drop the cache."""
        self._written.clear()
        super().revert()

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Install a state, and drop the cache."""
        self._written.clear()
        super().install(sequence_number, leaves)

    def _record(self, event: bytes) -> None:
        self.store.put(_EVENTS, sha256((self.store.get(_EVENTS) or b"") + event).digest())
