"""`Store`: what a service sees of its state on disk."""

from __future__ import annotations

from array import array
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final
from zlib import crc32

from quorate.contract.budget import new_budget
from quorate.contract.call_log import WRITE, CallLog
from quorate.contract.tracking import Tracker
from quorate.messages.tree import leaf_digest
from quorate.store import layout
from quorate.store.changes import NetChanges
from quorate.store.tree import Tree

_BLOCK: Final = b"block %d"
_ACCESS_WORK: Final = 25_000
_BYTE_WORK: Final = 5
"""What an access costs (`quorate.contract.budget`), whether its leaf is in memory or on disk."""
_NESTED_CALLS: Final = 32
"""No method of a store nests its calls deeper."""


class Store:
    """Rows and numbered blocks of bytes, on disk. Together they may be larger than memory.

    A `StoreService` has one as `self.store`. A wrong type raises `TypeError`, and a wrong size or number
    `ValueError`, before anything is changed."""

    KEY_BYTES: Final = 1024
    """The longest key of a row."""
    BLOCK_BYTES: Final = 65536
    """The largest block, and the largest value of a row."""
    BLOCKS: Final = layout.BLOCKS
    """The number of blocks: 2**30."""

    def __init__(self) -> None:
        self.tree: Final = Tree()
        self.checksums: Final = array("I", [0])
        self.is_asked = False
        self.budget: Final = new_budget()
        self.tracker: Final = Tracker()
        self.call_log: CallLog | None = None

    def get(self, key: bytes) -> bytes | None:
        """The value of a row; None: there is none."""
        _check_key(key)
        value = layout.decode_bucket(self.tree.read(layout.path_of_row(key))).get(key)
        self._note_read(key, value or b"")
        return value

    def __contains__(self, key: bytes) -> bool:
        return self.get(key) is not None

    def put(self, key: bytes, value: bytes) -> None:
        """Add a row, or replace its value."""
        _check_key(key)
        _check_bytes("a value", value, self.BLOCK_BYTES)
        self._change_row(key, value)

    def delete(self, key: bytes) -> bool:
        """Remove a row. Returns whether it was there."""
        _check_key(key)
        return self._change_row(key, None)

    def read_block(self, number: int) -> bytes:
        """A block as it was written. One that was never written is empty."""
        _check_number(number)
        block = self.tree.read(layout.path_of_block(number))
        self._note_read(_BLOCK % number, block)
        return block

    def block_digest(self, number: int) -> bytes:
        """The same as `digest_of(number, read_block(number))`, but the block is not read."""
        _check_number(number)
        self._note_read(_BLOCK % number, b"")
        return self.tree.digest_of_leaf(layout.path_of_block(number))

    @staticmethod
    def digest_of(number: int, data: bytes) -> bytes:
        """The digest of a block. With it a client can check the bytes that a single replica gives."""
        return leaf_digest(layout.path_of_block(number), data)

    def write_block(self, number: int, data: bytes) -> None:
        """Replace a block. An empty one takes no room."""
        _check_number(number)
        _check_bytes("a block", data, self.BLOCK_BYTES)
        self._note_change(b"", _BLOCK % number, data)
        self.tree.write(layout.path_of_block(number), data)

    @contextmanager
    def operation(self) -> Iterator[None]:
        """Charge for one operation and its net changes, unless each access is charged. A service's cache may save
        reads, redundant writes and nested operations at some replicas only, so these are free."""
        if self.tree.deterministic_access or self.tree.operation_changes is not None:
            yield
            return
        changes = self.tree.operation_changes = NetChanges()
        try:
            yield
        finally:
            self.tree.operation_changes = None
            self.budget[0] -= _ACCESS_WORK * (1 + len(changes.sizes)) + _BYTE_WORK * sum(changes.sizes.values())

    def _change_row(self, key: bytes, value: bytes | None) -> bool:
        self._note_change(b"delete " if value is None else b"put ", key, value or b"")
        path = layout.path_of_row(key)
        rows = layout.decode_bucket(self.tree.read(path))
        was_there = rows.pop(key, None) is not None
        if value is not None:
            rows[key] = value
        if was_there or value is not None:
            self.tree.write(path, layout.encode_bucket(rows))
        return was_there

    def _note_change(self, verb: bytes, key: bytes, data: bytes) -> None:
        """DISK-7: a replay has to write the same."""
        what = verb + key
        if self.is_asked:
            raise RuntimeError(f"`only_reads` says that this operation changes nothing, but it does: {what!r}")
        self.checksums[0] = crc32(data, crc32(what, self.checksums[0]))
        if self.tree.deterministic_access:
            self.budget[0] -= _ACCESS_WORK + _BYTE_WORK * len(data)
        if self.call_log is not None:
            self.call_log.add(WRITE, key, data)
        if self.tracker.watched:
            self.tracker.change_key(key)

    def _note_read(self, key: bytes, data: bytes) -> None:
        if self.tree.deterministic_access:
            self.budget[0] -= _ACCESS_WORK + _BYTE_WORK * len(data)
        if self.tracker.reads:
            self.tracker.read_key(key)


def _check_key(key: bytes) -> None:
    _check_bytes("a key", key, Store.KEY_BYTES)
    _nest(_NESTED_CALLS)


def _check_number(number: int) -> None:
    if not isinstance(number, int):
        raise TypeError(f"the number of a block is an int, not {type(number).__name__}")
    if not 0 <= number < Store.BLOCKS:
        raise ValueError(f"blocks have the numbers 0 to {Store.BLOCKS - 1}")
    _nest(_NESTED_CALLS)


def _check_bytes(what: str, data: bytes, size_max: int) -> None:
    if type(data) is not bytes:
        raise TypeError(f"{what} of a store is bytes, not {type(data).__name__}: encode it, or call bytes() on it")
    if len(data) > size_max:
        raise ValueError(f"{what} of a store has at most {size_max} bytes, not {len(data)}: split it, or hash a key")


def _nest(calls: int) -> None:
    """GUARD-5: how deep a method nests its calls depends on what this replica has in memory. So a service that is near
    Python's limit gets its RecursionError here, at all replicas alike."""
    if calls:
        _nest(calls - 1)
