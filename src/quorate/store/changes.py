"""The leaves that changed since a checkpoint, and the new tree that they make."""

from __future__ import annotations

from collections.abc import Generator, Mapping
from typing import Final

from quorate.messages.tree import DIGEST_SIZE, Path, inner_digest, leaf_digest
from quorate.store.layout import NO_CHILDREN
from quorate.store.nodes import NODE_COST, Nodes

_LEAF_BYTES: Final = 256
"""What a changed leaf takes of memory besides its contents."""
_DISK_OVERHEAD: Final = 1024
"""What it takes on disk besides, mostly for the inner nodes above it."""


class ChangedLeaves:
    """A leaf is in one of the two tables."""

    def __init__(self) -> None:
        self.contents: dict[Path, bytes] = {}
        self.size = 0
        """The memory that these take."""
        self.digests: dict[Path, bytes] = {}
        """The leaves that are among the nodes already."""
        self.charged: dict[Path, int] = {}
        """By leaf, the growth that was counted for it."""
        self.originals: dict[Path, bytes] = {}
        """By leaf, its digest at the checkpoint. It is known only where net changes are counted."""

    def __len__(self) -> int:
        return len(self.contents) + len(self.digests)

    def put(self, path: Path, data: bytes) -> bytes | None:
        """Change a leaf. Returns the digest of the node that it was before, if that was added."""
        before = self.contents.get(path)
        self.size += len(data) + (_LEAF_BYTES if before is None else -len(before))
        self.contents[path] = data
        return self.digests.pop(path, None)

    def charge(self, path: Path, length: int) -> int:
        """The growth that a write causes. A changed leaf counts in full, because checkpoints keep its old version."""
        size, before = length + _DISK_OVERHEAD if length else 0, self.charged.get(path, 0)
        self.charged[path] = size
        return size - before

    def add_one_to(self, nodes: Nodes) -> int:
        """Hash a leaf, and keep only its digest. Returns what that has cost."""
        path, data = next(reversed(self.contents.items()))
        digest = leaf_digest(path, data)
        nodes.add(path, digest, data)
        self.digests[path] = digest
        self.contents.popitem()  # only now, so that a lack of memory loses nothing
        self.size -= len(data) + _LEAF_BYTES
        return len(data) + NODE_COST


def rebuild(nodes: Nodes, root: bytes, digests: Mapping[Path, bytes]) -> Generator[int, None, bytes]:
    """Add the inner nodes of the tree that differs from *root* in these subtrees, and return its root. Yields the
    cost of each step. No subtree may lie in another."""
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
