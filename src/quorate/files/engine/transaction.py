"""Typed tables and atomic transactions on top of a `Store`."""

from __future__ import annotations

from typing import Any, Final, Generic, TypeVar

import msgspec

from quorate.store import Store

T = TypeVar("T")

SHARED_ROWS_MAX: Final = 512
"""Number of rows that queries keep for each other. Most are tiny, and none exceeds 64 KiB."""

_encode = msgspec.msgpack.Encoder().encode


class Transaction:
    """Caches one call's reads and buffers its writes until `commit`.

    Transactions with *shares_rows* use one cache until the state changes. They must not write. Nor may they be part of
    an ordered call, which is charged for each row that it reads, or of a watch, which depends on each.
    """

    def __init__(self, store: Store, *, is_disk_full: bool = False, shares_rows: bool = False) -> None:
        self.store: Final = store
        self.is_disk_full: Final = is_disk_full
        self.rows: Final[dict[bytes, Any]] = store.tree.memo if shares_rows else {}
        """Cache of decoded rows; None marks a missing row."""
        if len(self.rows) > SHARED_ROWS_MAX:
            self.rows.clear()
        self.changed: Final[dict[bytes, Any]] = {}
        self.conflicts: Final[set[int]] = set()
        """The volumes in which the call conflicts with the delegations of other leases."""
        self._blocks: dict[int, bytes] = {}

    def read_block(self, number: int) -> bytes:
        """Read a block, including uncommitted writes."""
        return self._blocks[number] if number in self._blocks else self.store.read_block(number)

    def block_digest(self, number: int) -> bytes:
        """Return a block's digest, including uncommitted writes."""
        written = self._blocks.get(number)
        return self.store.block_digest(number) if written is None else Store.digest_of(number, written)

    def write_block(self, number: int, data: bytes) -> None:
        """Replace a block."""
        self._blocks[number] = data

    def commit(self) -> None:
        """Write the changes."""
        for key, value in self.changed.items():
            if value is None:
                self.store.delete(key)
            else:
                self.store.put(key, _encode(value))
        for number, data in self._blocks.items():
            self.store.write_block(number, data)


class Table(Generic[T]):
    """A typed namespace of rows. Values are shared, so replace them instead of mutating them."""

    def __init__(self, name: str, kind: type[T], empty: T | None = None) -> None:
        self._name = name
        self._decode = msgspec.msgpack.Decoder(kind).decode
        self._empty = empty

    def find(self, tx: Transaction, *key: int | bytes) -> T | None:
        """Return a row, or None if it is missing."""
        encoded = _encode((self._name, *key))
        if encoded not in tx.rows:
            data = tx.store.get(encoded)
            tx.rows[encoded] = None if data is None else self._decode(data)
        value: T | None = tx.rows[encoded]
        return value

    def get(self, tx: Transaction, *key: int | bytes) -> T:
        """Return a row, or the table's empty value if it is missing. Raises KeyError if there is no empty value."""
        value = self.find(tx, *key)
        if value is not None:
            return value
        if self._empty is None:
            raise KeyError((self._name, *key))
        return self._empty

    def put(self, tx: Transaction, value: T | None, *key: int | bytes) -> None:
        """Replace a row. None and the empty value remove it."""
        encoded = _encode((self._name, *key))
        tx.rows[encoded] = tx.changed[encoded] = None if value == self._empty else value


_COUNTERS: Final = Table("counter", int, 0)


def next_number(tx: Transaction, counter: bytes) -> int:
    """Increment a named counter and return it. The first value is 1."""
    number = _COUNTERS.get(tx, counter) + 1
    _COUNTERS.put(tx, number, counter)
    return number


class Stack:
    """A stack of numbers, in rows of bounded size."""

    _PAGE: Final = 128

    def __init__(self, name: str) -> None:
        self._length = Table(name, int, 0)
        self._pages = Table(f"{name} page", list[int], [])

    def is_empty(self, tx: Transaction) -> bool:
        """Whether there is nothing to pop."""
        return not self._length.get(tx)

    def push(self, tx: Transaction, number: int) -> None:
        """Add a number."""
        length = self._length.get(tx)
        page = length // self._PAGE
        self._pages.put(tx, [*self._pages.get(tx, page), number], page)
        self._length.put(tx, length + 1)

    def pop(self, tx: Transaction) -> int:
        """Remove and return the most recently pushed number."""
        length = self._length.get(tx) - 1
        page = length // self._PAGE
        *rest, number = self._pages.get(tx, page)
        self._pages.put(tx, rest, page)
        self._length.put(tx, length)
        return number
