"""`TableService`: the base class for a service of your own, whose state is one table.

    from quorate import TableService

    class Hits(TableService):
        def execute(self, operation, context):
            if operation != b"get":
                self.table.put(operation, (self.table.get(operation) or 0) + 1)
            return b"%d" % len(self.table)

        def only_reads(self, operation):
            return operation == b"get"

Two methods have to be written: `execute` and `only_reads`. Others may be: `runs_on_full_disk`, `query`, `tick` and
`next_deadline`. The rest of `quorate.Service` (checkpoints, state transfer) is here, and the same for everybody.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import lru_cache, partial
from threading import get_ident
from typing import Any, Final, Self

from quorate.contract.headroom import Headroom, new_headroom
from quorate.contract.tracking import Tracker, has_own_state
from quorate.core.ports import Context
from quorate.messages.leaves import pieces_of
from quorate.messages.tree import Path
from quorate.state import HASHED_A_CALL, ImmutableCodec, Shape, Table

_SLICE_MIN: Final = 200
"""Minimum number of keys that one `digest` call hashes. It takes more if many wait, so a busy replica keeps up."""


class _NeedsOrder(BaseException):
    """Raised when a query reads context that only ordered operations have. It is no `Exception`, so that a service
    which catches those does not take it for an error of its own."""


class _QueryContext(Context):
    """The context of a query. A query is not ordered, so it has no time, seed or sequence number. If the service
    looks at one of these, the operation is ordered instead."""

    __slots__ = ()

    @property
    def time(self) -> int:
        raise _NeedsOrder

    @property
    def seed(self) -> bytes:
        raise _NeedsOrder

    @property
    def sequence_number(self) -> int:
        raise _NeedsOrder


@lru_cache(maxsize=1)
def _query_context(context: Context, thread: int) -> _QueryContext:
    """Return the same object for consecutive queries of a client, so that they share the native fast path's setup,
    which belongs to one thread."""
    return _QueryContext(*context)


class TableService:
    """A service whose whole state is `self.table`. Derive from it, and write `execute` and `only_reads`.

    State in other places, for example in an attribute, is not part of checkpoints. It is lost when a replica
    restarts, and then the replicas' answers differ."""

    shape = Shape()
    """The number of parts into which the table is divided for checkpoints. The default suits tables with up to
    millions of keys."""

    table: Table[Any]
    """The state: `get(key)`, `put(key, value)`, `delete(key)`, `key in table`, `len(table)`, `for key in table`.

    Its values are bytes, text, numbers, and tuples of these."""

    disk_headroom: Headroom

    _hashed_at_once = 1000
    """Maximum number of changed keys that `checkpoint` hashes itself. A client's reply waits for that."""

    def __new__(cls, *arguments: object, **named: object) -> Self:
        """Create the instance and its table. This is done in `__new__` so that subclasses need not call
        `super().__init__()`."""
        service = super().__new__(cls)
        service.table = Table(ImmutableCodec(), cls.shape)
        service.disk_headroom = new_headroom()
        service.table.count_growth(service.disk_headroom)
        return service

    # Methods to override

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Apply *operation* and return its result as bytes. Subclasses must implement this deterministically."""
        raise NotImplementedError(f"{type(self).__name__} has no method `execute(self, operation, context)`")

    def only_reads(self, operation: bytes) -> bool:
        """Return whether *operation* is read-only in every state. The default is False."""
        return False

    def runs_on_full_disk(self, operation: bytes) -> bool:
        """Whether a write is executed while the disks are nearly full. Return True for those that delete, or that check
        `context.is_disk_full` themselves. The others fail with `DiskFull`."""
        return False

    def query(self, operation: bytes, context: Context) -> bytes | None:
        """Execute a read-only *operation* on the current state without ordering it, and return its result.

        Returns None, so that it is ordered instead, if it is not read-only or uses the context's time, seed or sequence
        number.
        """
        return self._asked(operation, context) if self.only_reads(operation) else None

    def _asked(self, operation: bytes, context: Context) -> bytes | None:
        self.table.is_asked = True
        try:
            return self.execute(operation, _query_context(context, get_ident()))
        except _NeedsOrder:
            return None
        finally:
            self.table.is_asked = False

    def next_deadline(self) -> int | None:
        """Return when `tick` is next due, in microseconds since 1970, or None. Compute it from the table."""
        return None

    def tick(self, context: Context) -> None:
        """Run the work that is due once the agreed time reaches `next_deadline`. It must advance that deadline."""

    # Checkpoints and hooks, shared by all subclasses

    @property
    def read_tracker(self) -> Tracker | None:
        """Tracks the keys that watches read (`quorate.contract.tracking`). None if a subclass keeps state outside the
        table."""
        return None if has_own_state(self, TableService) else self.table.tracker

    def stored_row_count(self) -> int:
        """The number of keys, from which a replica estimates how much memory is left."""
        return len(self.table)

    def checkpoint(self, sequence_number: int) -> bytes | None:
        """Freeze the table under *sequence_number*. Returns its digest, or None if there is much to hash."""
        self.table.freeze(sequence_number)
        return self.table.digest(sequence_number) if self.table.unhashed <= self._hashed_at_once else None

    def digest(self, sequence_number: int) -> bytes | None:
        """The digest of a held checkpoint; None if there is more to hash. Each call hashes a little."""
        is_hashed = self.table.is_hashed or self.table.hash_some(min(_SLICE_MIN + self.table.unhashed, HASHED_A_CALL))
        return self.table.digest(sequence_number) if is_hashed else None

    def revert(self) -> None:
        """Roll back to the newest checkpoint."""
        self.table.revert()

    def release(self, keep: Collection[int]) -> None:
        """Discard all checkpoints but the newest and those whose sequence numbers are in *keep*."""
        self.table.release(keep)

    def fetch(self, sequence_number: int, path: Path) -> bytes | None:
        """The bytes of a node of a held checkpoint."""
        return self.table.fetch(sequence_number, path)

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Replace the contents with those of another replica's checkpoint."""
        for piece in pieces_of(leaves, partial(self.table.fetch, sequence_number)):
            self.table.install(sequence_number, piece)

    def record_changes(self, into: dict[Path, bytes]) -> None:
        """From now on put what changes into *into*, for the state log. See `Table.record_changes`."""
        self.table.record_changes(into)


def keys_in_leaf(path: Path, leaf: bytes) -> int:
    """Return the number of keys in a table's leaf. Only the msgpack array header is read, so the rest need not be
    valid."""
    if not leaf:
        return 0
    match leaf[0]:
        case 0xDC:
            return int.from_bytes(leaf[1:3], "big") // 2
        case 0xDD:
            return int.from_bytes(leaf[1:5], "big") // 2
        case first:
            return (first & 0x0F) // 2
