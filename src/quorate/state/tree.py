"""The Merkle tree over a table's partitions: immutable, so that checkpoints share what did not change."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Generator, Iterable, Mapping
from hashlib import sha256
from struct import Struct

from quorate.errors import require
from quorate.messages.tree import DIGEST_SIZE, EMPTY, Path, inner_digest

_first_number = Struct(">I").unpack_from
_put_digest = Struct(f"{DIGEST_SIZE}s").pack_into
"""Writes a digest into a node's buffer. A slice assignment would copy the digest first."""


class Shape:
    """The shape of a table's tree: `levels` levels of inner nodes with 2**bits children each.

    The default of 256 x 256 was tuned for a thousand to a million entries of 100 bytes. Fewer leaves make each changed
    leaf costlier to hash, and more leaves add inner nodes to hash.
    """

    __slots__ = ("_shifts", "bits", "fanout", "leaves", "levels")

    def __init__(self, bits: int = 8, levels: int = 2) -> None:
        require(0 < bits * levels <= 32, "a table has at most 2**32 partitions")
        self.bits = bits
        self.levels = levels
        self.fanout = 1 << bits
        self.leaves = 1 << bits * levels
        self._shifts = [bits * level for level in reversed(range(levels))]

    def leaf_of(self, key: bytes) -> int:
        """The number of the leaf that holds *key*.

        A cryptographic hash, because clients choose the keys: they are spread evenly however they look, and equally
        in every process.
        """
        return self.leaves_of((key,))[0]

    def leaves_of(self, keys: Iterable[bytes]) -> list[int]:
        """Return the leaf number of each key."""
        count = self.leaves
        return [_first_number(sha256(key).digest())[0] % count for key in keys]

    def path_of(self, leaf: int) -> Path:
        """The path from the root to leaf number *leaf*."""
        return self.paths_below(())(leaf)

    def paths_below(self, prefix: Path) -> Callable[[int], Path]:
        """Return a function from a leaf's number to its path, in a tree whose root is at *prefix*."""
        mask, bits, shifts = self.fanout - 1, self.bits, self._shifts
        if self.levels == 2:
            return lambda leaf: (*prefix, leaf >> bits, leaf & mask)
        return lambda leaf: (*prefix, *[leaf >> shift & mask for shift in shifts])

    def leaves_below(self, path: Path) -> range:
        """The numbers of the leaves at or below *path*."""
        span = self.bits * (self.levels - len(path))
        first = (self.number_of(path) or 0) << span
        return range(first, first + (1 << span))

    def number_of(self, path: Path) -> int | None:
        """The number of the node at *path* among those of its level, None when there is no such node."""
        number = 0
        for child in path:
            if not 0 <= child < self.fanout:
                return None
            number = number << self.bits | child
        return number if len(path) <= self.levels else None


class HashTree:
    """An immutable Merkle tree over a table's leaf digests. `updated` returns a new tree that shares the unchanged
    nodes."""

    __slots__ = ("_levels", "digest", "prefix", "shape")

    def __init__(self, shape: Shape, prefix: Path = (), levels: tuple[dict[int, bytes], ...] = ()) -> None:
        self.shape = shape
        self.prefix = prefix
        """The path of this tree's root in the tree that it is part of."""
        self._levels = levels or tuple({} for _ in range(shape.levels))
        """For each level from the root on: node number -> its children's digests; empty subtrees are left out."""
        self.digest = inner_digest(prefix, self._levels[0].get(0, b""))

    def node(self, path: Path) -> bytes:
        """Return the bytes of the inner node at *path* within this tree, or b"" if its subtree is empty."""
        number = self.shape.number_of(path)
        return self._levels[len(path)].get(number, b"") if number is not None else b""

    def damage(self, path: Path) -> bool:
        """For tests: flip a bit of a node's digest in its parent. Return whether the parent exists."""
        nodes, number = self._levels[len(path) - 1], self.shape.number_of(path[:-1])
        if number not in nodes:
            return False
        node = bytearray(nodes[number])
        node[path[-1] * DIGEST_SIZE] ^= 1
        nodes[number] = bytes(node)
        return True

    def leaf_digest(self, leaf: int) -> bytes:
        """The digest of leaf number *leaf*."""
        node = self._levels[-1].get(leaf >> self.shape.bits)
        if node is None:
            return EMPTY
        start = (leaf & self.shape.fanout - 1) * DIGEST_SIZE
        return node[start : start + DIGEST_SIZE]

    def updated(self, leaves: Mapping[int, bytes]) -> HashTree:
        """Return a new tree with the given digests, keyed by leaf number."""
        update = self.updating(leaves)
        while True:
            try:
                next(update)
            except StopIteration as end:
                tree: HashTree = end.value
                return tree

    def updating(self, leaves: Mapping[int, bytes]) -> Generator[None, None, HashTree]:
        """A generator version of `updated`, which yields after each inner node."""
        if not leaves:
            return self
        levels = list(self._levels)
        digests = leaves
        for level in reversed(range(self.shape.levels)):
            levels[level], digests = yield from self._updating_level(level, digests)
        return HashTree(self.shape, self.prefix, tuple(levels))

    def _updating_level(
        self, level: int, children: Mapping[int, bytes]
    ) -> Generator[None, None, tuple[dict[int, bytes], dict[int, bytes]]]:
        """Apply the new digests of *children* to a level. Return its nodes, and the digests of those that changed."""
        bits, fanout, put = self.shape.bits, self.shape.fanout, _put_digest
        mask = fanout - 1
        by_parent: defaultdict[int, list[int]] = defaultdict(list)
        for child in children:
            by_parent[child >> bits].append(child)
        nodes = dict(self._levels[level])
        digests = {}
        for parent, changed in by_parent.items():
            node = bytearray(nodes.get(parent) or EMPTY * fanout)
            for child in changed:
                put(node, (child & mask) * DIGEST_SIZE, children[child])
            digests[parent] = inner_digest(self._full_path(level, parent), node_bytes := bytes(node))
            if digests[parent] == EMPTY:
                nodes.pop(parent, None)
            else:
                nodes[parent] = node_bytes
            yield
        return nodes, digests

    def _full_path(self, level: int, number: int) -> Path:
        bits, mask = self.shape.bits, self.shape.fanout - 1
        return self.prefix + tuple(number >> bits * above & mask for above in reversed(range(level)))
