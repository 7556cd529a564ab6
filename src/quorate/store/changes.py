"""The leaves that changed since a checkpoint, and the new tree that they make."""

from __future__ import annotations

from collections.abc import Generator, Mapping
from typing import Any, Final

from quorate.messages.tree import DIGEST_SIZE, Path, inner_digest, leaf_digest
from quorate.store.layout import NO_CHILDREN
from quorate.store.nodes import NODE_COST, Nodes

_LEAF_BYTES: Final = 256
"""Memory overhead per changed leaf."""
_DISK_OVERHEAD: Final = 1024
"""Disk overhead per changed leaf, mostly for the inner nodes above it."""


class ChangedLeaves:
    """The leaves changed since a checkpoint. Each is either buffered in `contents` or hashed in `digests`."""

    def __init__(self) -> None:
        self.contents: dict[Path, bytes] = {}
        self.size = 0
        """Memory used by `contents`."""
        self.digests: dict[Path, bytes] = {}
        """The digests of the changed leaves already added to `Nodes`."""
        self.charged: dict[Path, int] = {}
        """Growth charged so far, by leaf."""
        self.originals: dict[Path, bytes] = {}
        """Each changed leaf's digest at the last checkpoint. It is recorded only if growth is counted by net
        changes."""
        self.memo: dict[bytes, Any] = {}

    def __len__(self) -> int:
        return len(self.contents) + len(self.digests)

    def put(self, path: Path, data: bytes) -> bytes | None:
        """Buffer a leaf's new contents. Returns the digest that this replaces in `digests`, if any."""
        self.memo.clear()
        before = self.contents.get(path)
        self.size += len(data) + (_LEAF_BYTES if before is None else -len(before))
        self.contents[path] = data
        return self.digests.pop(path, None)

    def charge(self, path: Path, length: int) -> int:
        """Record a write of *length* bytes to a leaf, and return the additional disk growth. A changed leaf counts in
        full, because checkpoints keep its old version."""
        size, before = length + _DISK_OVERHEAD if length else 0, self.charged.get(path, 0)
        self.charged[path] = size
        return size - before

    def add_one_to(self, nodes: Nodes) -> int:
        """Move one buffered leaf to *nodes*, keeping its digest. Returns the work done, in bytes hashed."""
        path, data = next(reversed(self.contents.items()))
        digest = leaf_digest(path, data)
        nodes.add(path, digest, data)
        self.digests[path] = digest
        self.contents.popitem()  # only now, so that a lack of memory loses nothing
        self.size -= len(data) + _LEAF_BYTES
        return len(data) + NODE_COST


def rebuild(nodes: Nodes, root: bytes, digests: Mapping[Path, bytes]) -> Generator[int, None, bytes]:
    """Build the tree that results from replacing subtrees of *root* with *digests*, and add its inner nodes to *nodes*.
    Yield the cost of each step, and return the new root digest. The subtrees must not overlap."""
    levels: dict[int, dict[Path, dict[int, bytes]]] = {}

    def note(path: Path, digest: bytes) -> None:
        levels.setdefault(len(path) - 1, {}).setdefault(path[:-1], {})[path[-1]] = digest

    for path, digest in digests.items():
        note(path, digest)
        yield NODE_COST // 8
    while levels:
        for path, children in levels.pop(max(levels)).items():
            node = bytearray(nodes.inner(path, nodes.digest_at(root, path)) or NO_CHILDREN)
            for child, digest in children.items():
                node[child * DIGEST_SIZE : (child + 1) * DIGEST_SIZE] = digest
            data = bytes(node)
            digest = inner_digest(path, data)
            nodes.add(path, digest, data)
            if not path:
                return digest
            note(path, digest)
            yield len(data) + NODE_COST
    return root
