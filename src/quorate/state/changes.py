"""A table's key index, and its undo log between two checkpoints."""

from __future__ import annotations

import sys
from bisect import bisect_left
from collections.abc import Iterator
from itertools import chain, islice
from typing import Generic

from quorate.state.codec import Value
from quorate.state.tree import Shape

Keys = tuple[bytes, ...]


class Index:
    """The sorted keys of each leaf. It may list deleted keys, so readers must look each key up.

    Keys are added when changes are grouped, and removed when their leaf is hashed, which keeps `put` cheap. They are
    stored in tuples of bytes, which the garbage collector skips; otherwise its pauses would grow with the table.
    """

    __slots__ = ("_bits", "_groups", "hidden", "shape")

    def __init__(self, shape: Shape) -> None:
        self.shape = shape
        self._bits = shape.bits
        self._groups: list[dict[int, Keys]] = [{} for _ in range(shape.leaves >> shape.bits)]
        """Leaves grouped by parent, so that existing ones can be listed in order without visiting all."""
        self.hidden: dict[int, Keys] = {}
        """Emptied leaves that are not hashed yet. They are set aside so that scans skip them."""

    def keys(self, leaf: int) -> Keys:
        """The keys of a leaf in ascending order."""
        return self._groups[leaf >> self._bits].get(leaf) or self.hidden.get(leaf, ())

    def hide(self, leaf: int) -> None:
        """Leave an existing leaf out of `all_keys` and `leaves_from`, until it changes or is shown again."""
        self.hidden[leaf] = self._groups[self._group_of(leaf)].pop(leaf)

    def show(self, leaf: int) -> None:
        """Undo `hide`, because one of the leaf's keys may exist again."""
        if leaf in self.hidden:
            self._groups[self._group_of(leaf)][leaf] = self.hidden.pop(leaf)

    def add(self, leaf: int, key: bytes) -> None:
        """Note that *leaf* holds *key*."""
        if self.hidden:
            self.show(leaf)
        group = self._groups[self._group_of(leaf)]
        keys = group.get(leaf, ())
        position = bisect_left(keys, key)
        if position == len(keys) or keys[position] != key:
            group[leaf] = (*keys[:position], key, *keys[position:])

    def replace(self, leaf: int, keys: Keys) -> None:
        """Set the keys of *leaf*. They must be in ascending order."""
        self.hidden.pop(leaf, None)
        group = self._groups[self._group_of(leaf)]
        if keys:
            group[leaf] = keys
        else:
            group.pop(leaf, None)

    def all_keys(self) -> Iterator[bytes]:
        """The keys of all leaves in order."""
        return chain.from_iterable(group[leaf] for group in self._groups if group for leaf in sorted(group))

    def leaves_from(self, leaf: int) -> list[int]:
        """Return the next few existing leaves in order, starting at *leaf*. Empty only if none is left."""
        for group in islice(self._groups, min(self._group_of(leaf), len(self._groups)), None):
            if group and (leaves := sorted(number for number in group if number >= leaf)):
                return leaves
        return []

    def _group_of(self, leaf: int) -> int:
        return leaf >> self._bits


class Changes(Generic[Value]):
    """The keys that changed in one interval, each with the value that it had before (None: it was absent)."""

    __slots__ = ("_leaves", "_pending", "_seen", "before")

    def __init__(self) -> None:
        self.before: dict[bytes, Value | None] = {}
        """The previous value of each changed key. Append-only: a key is added at its first change in the interval."""
        self._leaves: dict[int, Keys] = {}
        self._seen = 0
        self._pending: list[bytes] = []
        """Keys taken from `before` that are not yet grouped by leaf."""

    def group_some(self, index: Index, keys: int) -> bool:
        """Group up to *keys* changed keys by leaf, and add new ones to *index*. Return whether all are grouped."""
        before, leaves, pending = self.before, self._leaves, self._pending
        if self._seen < len(before):
            pending += islice(reversed(before), len(before) - self._seen)
            self._seen = len(before)
        start = max(len(pending) - keys, 0)
        chosen = pending[start:]
        for key, leaf in zip(chosen, index.shape.leaves_of(chosen), strict=True):
            leaves[leaf] = (*leaves[leaf], key) if leaf in leaves else (key,)
            if before[key] is None:
                index.add(leaf, key)
        del pending[start:]
        return not pending

    def sorted_of(self, leaf: int) -> Keys:
        """The changed keys of a leaf that have been grouped so far."""
        return self._leaves.get(leaf, ())

    def by_leaf(self, index: Index) -> dict[int, Keys]:
        """The changed keys of each leaf. The cost is that of the keys that are new since the last call."""
        self.group_some(index, sys.maxsize)
        return self._leaves
