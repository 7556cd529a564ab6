"""Simulated storage for store-backed services. Writes take time, and unfinished ones are lost in a crash."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from random import Random
from typing import Any, Final

from quorate.messages.records import CheckpointRecord, Record, StableRecord
from quorate.messages.tree import EMPTY
from quorate.store.engine import Changes, MemoryEngine
from quorate.store.layout import key_of
from quorate.store.nodes import Nodes, StoreDamaged
from quorate.store.tree import Tree

_LOOKS_MAX: Final = 12
"""Maximum number of polls before a write completes."""


class SimulatedEngine(MemoryEngine):
    """An in-memory storage engine that can simulate a full disk and bit rot."""

    def __init__(self) -> None:
        super().__init__()
        self.is_full = False
        self.has_refused = False
        """Whether a write of the current process awaits disk space."""

    def write(self, changes: Changes) -> None:
        """Make the changes. Raises OSError while the disk is full."""
        self.has_refused = self.is_full
        if self.is_full:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        super().write(changes)

    @property
    def size(self) -> int:
        """Total size of all nodes, in bytes."""
        return sum(map(len, self.values.values()))

    def rot(self, at: int) -> bool:
        """Flip a bit of the byte at offset *at*. Return whether that byte exists."""
        for key, data in self.values.items():
            if at < len(data):
                self.values[key] = data[:at] + bytes([data[at] ^ 1 << at % 8]) + data[at + 1 :]
                return True
            at -= len(data)
        return False


class _Writing:
    def __init__(self, write: Callable[[], None], looks: int) -> None:
        self._write = write
        self._looks = looks

    def result(self, timeout: float) -> None:
        self._looks -= 1
        if self._looks > 0:
            raise TimeoutError
        try:
            self._write()
        except OSError as error:  # the real writer retries indefinitely
            raise TimeoutError from error


def open_on(tree: Tree, engine: MemoryEngine, records: list[Record], random: Random) -> None:
    """Open *tree* at the stable checkpoint in *records*, as at startup, and give its writes random delays."""
    stable = next((record.sequence_number for record in records if isinstance(record, StableRecord)), 0)
    roots = {one.sequence_number: one.service_digest for one in records if isinstance(one, CheckpointRecord)}
    tree.open(engine, stable, roots.get(stable, EMPTY))

    def writer(changes: Changes) -> _Writing:
        return _Writing(lambda: tree.nodes.write(changes), random.randint(1, _LOOKS_MAX))

    tree.nodes.writer = writer


def rot_node(engine: MemoryEngine, root: bytes, place: float) -> bool:
    """Corrupt a node of the tree with this root. Return False if the tree is empty or already corrupt."""
    keys = _keys_of(engine, root)
    if keys:
        key = keys[int(place * len(keys))]
        engine.values[key] = engine.values[key][:-1]
    return bool(keys)


def is_whole_on(engine: MemoryEngine, root: bytes) -> bool:
    """Whether the tree with this root is intact on disk. The check is invisible to the replica."""
    return root == EMPTY or bool(_keys_of(engine, root))


def _keys_of(engine: MemoryEngine, root: bytes) -> list[bytes]:
    try:
        return [key_of(path, digest) for path, digest, _ in Nodes(engine).walk(root)]
    except StoreDamaged:
        return []


class WatchedTree:
    """A tree proxy that calls back after adopting a checkpoint."""

    def __init__(self, tree: Tree, when_adopted: Callable[[int], None]) -> None:
        self._tree = tree
        self._when_adopted = when_adopted

    def __getattr__(self, name: str) -> Any:
        return getattr(self._tree, name)

    def adopt(self, sequence_number: int) -> None:
        """Make the fetched tree the current state, and call back."""
        self._tree.adopt(sequence_number)
        self._when_adopted(sequence_number)
