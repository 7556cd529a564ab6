"""`Store`: a service's interface to its on-disk state."""

from __future__ import annotations

from array import array
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from hashlib import sha256
from typing import Final, NamedTuple
from zlib import crc32

from quorate import features
from quorate.contract.budget import new_budget
from quorate.contract.call_log import WRITE, CallLog
from quorate.contract.tracking import Tracker
from quorate.messages.tree import Path, leaf_digest
from quorate.store import layout
from quorate.store.tree import Tree

_BLOCK: Final = b"block %d"
_ACCESS_WORK: Final = 25_000
_BYTE_WORK: Final = 5
"""Budget units charged per access and per byte (`quorate.contract.budget`), whether the leaf is in memory or on
disk."""
_NESTED_CALLS: Final = 32
"""Upper bound on the call depth of any store method."""
_NO_ACCOUNTING: Final = nullcontext()


class _Original(NamedTuple):
    """The digests of a leaf before the current operation wrote to it. The contents are not kept, as they may not fit
    into memory."""

    digest: bytes
    rows: dict[bytes, bytes]
    """The digests of the former values of the rows that were written."""
    block: bytes | None
    """The block's name in the call log, or None if the leaf holds rows."""


class Store:
    """Rows and numbered blocks of bytes, on disk. Together they may be larger than memory.

    A `StoreService` has one as `self.store`. A wrong type raises `TypeError`, and a wrong size or number
    `ValueError`, before anything is changed."""

    KEY_BYTES: Final = 1024
    """Maximum key length."""
    BLOCK_BYTES: Final = 65536
    """Maximum size of a block, or of a row's value."""
    BLOCKS: Final = layout.BLOCKS
    """The number of blocks: 2**30."""

    def __init__(self) -> None:
        self.tree: Final = Tree()
        self.checksums: Final = array("I", [0])
        self.is_asked = False
        self.budget: Final = new_budget()
        self.tracker: Final = Tracker()
        self.call_log: CallLog | None = None
        self.deterministic_access = False
        self._originals: dict[Path, _Original] | None = None
        self._logs_net_changes = False

    def get(self, key: bytes) -> bytes | None:
        """Return the value of the row *key*, or None if there is none."""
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
        """Return the contents of block *number*. A block that was never written is empty."""
        _check_number(number)
        block = self.tree.read(layout.path_of_block(number))
        self._note_read(_BLOCK % number, block)
        return block

    def block_digest(self, number: int) -> bytes:
        """Return the digest of block *number* without reading it. It equals `digest_of(number, read_block(number))`."""
        _check_number(number)
        self._note_read(_BLOCK % number, b"")
        return self.tree.digest_of_leaf(layout.path_of_block(number))

    @staticmethod
    def digest_of(number: int, data: bytes) -> bytes:
        """Return the digest of block *number* with contents *data*, to verify bytes from a single replica."""
        return leaf_digest(layout.path_of_block(number), data)

    def write_block(self, number: int, data: bytes) -> None:
        """Replace the contents of block *number* by *data*, of at most `BLOCK_BYTES`. An empty block takes no space."""
        _check_number(number)
        _check_bytes("a block", data, self.BLOCK_BYTES)
        self._note_change(b"", _BLOCK % number, data)
        self._write(layout.path_of_block(number), data, _BLOCK % number)

    def operation(self, state_format: int = 1) -> AbstractContextManager[None]:
        """Context manager that charges one operation for its net changes rather than per access, unless
        `deterministic_access` is set. A service's cache may avoid reads, redundant writes and nested operations at some
        replicas only, so these must not count."""
        if self.deterministic_access or self._originals is not None:
            return _NO_ACCOUNTING
        return self._charging_net_changes(state_format)

    @contextmanager
    def _charging_net_changes(self, state_format: int) -> Iterator[None]:
        originals = self._originals = {}
        self._logs_net_changes = state_format >= features.NET_CHANGES
        try:
            yield
        finally:
            self._originals = None
            self.budget[0] -= _ACCESS_WORK
            for path in sorted(originals):
                self._account_for(path, originals[path])

    def _account_for(self, path: Path, original: _Original) -> None:
        """Add the net change of a leaf to the budget, the growth, the checksum and the call log."""
        leaf = self.tree.read(path)
        if (digest := leaf_digest(path, leaf)) == original.digest:
            return
        self.budget[0] -= _ACCESS_WORK + _BYTE_WORK * len(leaf)
        self.tree.count_net_growth(path, len(leaf), original.digest, digest)
        if not self._logs_net_changes:
            return
        if original.block is not None:
            self._log(b"", original.block, leaf)
            return
        rows = layout.decode_bucket(leaf)
        for key, before in sorted(original.rows.items()):
            if _row_digest(value := rows.get(key)) != before:
                self._log(_verb(value), key, value or b"")

    def _change_row(self, key: bytes, value: bytes | None) -> bool:
        self._note_change(_verb(value), key, value or b"")
        path = layout.path_of_row(key)
        rows = layout.decode_bucket(self.tree.read(path))
        before = rows.pop(key, None)
        if value is not None:
            rows[key] = value
        if before is not None or value is not None:
            self._write(path, layout.encode_bucket(rows))
            if self._originals is not None:
                self._originals[path].rows.setdefault(key, _row_digest(before))
        return before is not None

    def _write(self, path: Path, leaf: bytes, block: bytes | None = None) -> None:
        if self.deterministic_access:
            self.tree.count_growth(path, len(leaf))
        elif self._originals is None:  # outside of an operation, as in `__init__`
            self.tree.count_net_growth(path, len(leaf), self.tree.digest_of_leaf(path), leaf_digest(path, leaf))
        elif path not in self._originals:
            self._originals[path] = _Original(self.tree.digest_of_leaf(path), {}, block)
        self.tree.write(path, leaf)

    def _note_change(self, verb: bytes, key: bytes, data: bytes) -> None:
        if self.is_asked:
            raise RuntimeError(f"`only_reads` says that this operation changes nothing, but it does: {verb + key!r}")
        if self.deterministic_access:
            self.budget[0] -= _ACCESS_WORK + _BYTE_WORK * len(data)
        if self._originals is None or not self._logs_net_changes:
            self._log(verb, key, data)
        self.tracker.change_key(key)

    def _log(self, verb: bytes, key: bytes, data: bytes) -> None:
        """Add a write to the batch's checksum and call log, which a replay must reproduce (DISK-7)."""
        self.checksums[0] = crc32(data, crc32(verb + key, self.checksums[0]))
        if self.call_log is not None:
            self.call_log.add(WRITE, key, data)

    def _note_read(self, key: bytes, data: bytes) -> None:
        if self.deterministic_access:
            self.budget[0] -= _ACCESS_WORK + _BYTE_WORK * len(data)
        if self.tracker.reads:
            self.tracker.read_key(key)


def _verb(value: bytes | None) -> bytes:
    return b"delete " if value is None else b"put "


def _row_digest(value: bytes | None) -> bytes:
    return b"" if value is None else sha256(value).digest()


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
    """GUARD-5: recurse *calls* deep, so that a service near the recursion limit fails here on every replica.

    The real call depth of a store method depends on what this replica has cached.
    """
    if calls:
        _nest(calls - 1)
