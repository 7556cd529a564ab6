"""A B+ tree from bytes to integers, with one row per node. Node 0 is the root.

Nodes are removed when they are empty, and never merged. The height is logarithmic in the number of insertions.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import Any, Final

import msgspec

from quorate.objects.rows import Rows, encode
from quorate.objects.values.order import is_incomparable

FANOUT: Final = 48
END: Final = b"\xff"
"""Greater than every key."""


class _Node(msgspec.Struct, array_like=True, gc=False):
    is_leaf: bool
    keys: list[bytes]
    """In an inner node, the lower bound of each child. That of the first child is ignored."""
    values: list[int]
    """In an inner node, the numbers of the children."""

    def child_for(self, key: bytes) -> int:
        return bisect_right(self.keys, key, 1) - 1


_read_node: Final = msgspec.msgpack.Decoder(_Node).decode


class BTree:
    """A tree in the rows that begin with *prefix*. The caller stores *allocated*, the next free node number.

    It caches its nodes, so nothing else may change these rows while it is in use."""

    def __init__(self, rows: Rows, prefix: bytes, allocated: int = 1) -> None:
        self._rows, self.prefix, self.allocated = rows, prefix, allocated
        self._nodes: dict[int, _Node] = {}

    def insert(self, key: bytes, value: int) -> None:
        """Add a key that is absent."""
        for number, node, position in self._path_up(key):
            position += not node.is_leaf
            node.keys.insert(position, key)
            node.values.insert(position, value)
            if len(node.keys) <= FANOUT:
                self._put(number, node)
                return
            half = FANOUT // 2
            key, value = node.keys[half], self._new_node(_Node(node.is_leaf, node.keys[half:], node.values[half:]))
            del node.keys[half:], node.values[half:]
            self._put(number, node if number else _Node(False, [b"", key], [self._new_node(node), value]))

    def discard(self, key: bytes) -> None:
        """Remove a key if it is present. An empty tree has no rows."""
        for number, node, position in self._path_up(key):
            if node.is_leaf and node.keys[position : position + 1] != [key]:
                return
            del node.keys[position], node.values[position]
            self._put(number, node)
            if node.keys:
                return

    def scan(self, low: bytes, high: bytes, reverse: bool, number: int = 0) -> Iterator[tuple[bytes, int]]:
        """Yield the items with `low <= key < high`. The tree must not change meanwhile."""
        node, step = self._get(number), -1 if reverse else 1
        if node.is_leaf:
            span = slice(bisect_left(node.keys, low), bisect_left(node.keys, high))
            yield from zip(node.keys[span][::step], node.values[span][::step], strict=True)
        else:
            for child in node.values[node.child_for(low) : node.child_for(high) + 1][::step]:
                yield from self.scan(low, high, reverse, child)

    def first(self, low: bytes, high: bytes) -> bytes | None:
        """Return the least key with `low <= key < high`, if there is one."""
        return next(self.scan(low, high, False), (None,))[0]

    def _path_up(self, key: bytes) -> list[tuple[int, _Node, int]]:
        """Return the nodes from the key's leaf to the root, each with its number and the key's position."""
        path, number = [], 0
        while not (node := self._get(number)).is_leaf:
            path.append((number, node, position := node.child_for(key)))
            number = node.values[position]
        return [(number, node, bisect_left(node.keys, key)), *reversed(path)]

    def _new_node(self, node: _Node) -> int:
        self._put(self.allocated, node)
        self.allocated += 1
        return self.allocated - 1

    def _get(self, number: int) -> _Node:
        if (node := self._nodes.get(number)) is None:
            row = self._rows.get(self.prefix + encode(number))
            node = self._nodes[number] = _Node(True, [], []) if row is None else _read_node(row)
        return node

    def _put(self, number: int, node: _Node) -> None:
        self._nodes[number] = node if node.keys else _Node(True, [], [])
        self._rows.put(self.prefix + encode(number), encode(node) if node.keys else None)


def remainder(low: bytes, high: bytes, last: bytes, reverse: bool) -> tuple[bytes, bytes]:
    """Narrow a range of index keys to those that a scan visits after *last*."""
    return (low, min(high, last)) if reverse else (max(low, last + b"\0"), high)


def refuse_incomparable(key: Any, tree: BTree, title: str) -> None:
    """Raise TypeError if Python could not compare a key or a bound with the keys in *tree*."""
    if is_incomparable(key, tree.first):
        remedy = "use their types, and a time zone only if they have one"
        raise TypeError(f"a key or bound cannot be compared with the keys of {title}: {remedy}")
