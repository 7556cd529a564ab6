"""Makes room for a tree that is being fetched, by removing every node that is not part of it (ST-8)."""

from __future__ import annotations

from collections import deque
from typing import Final

from quorate.messages.tree import EMPTY, Path
from quorate.store.gathering import Gathering
from quorate.store.layout import child_of, is_in_tree, is_leaf, node_of
from quorate.store.nodes import Nodes

_KEYS_A_STEP: Final = 512


class Pruning(Gathering):
    """Scans the keys after *after*, and deletes the nodes that are not in the target tree.

    It fetches only the inner nodes needed to judge the next key, so it frees space faster than it uses it.
    """

    def __init__(self, nodes: Nodes, root: bytes, after: bytes = b"") -> None:
        super().__init__(nodes, root, [])
        self.after = after
        self.is_done = False
        self._keys: deque[bytes] = deque()

    def step(self) -> dict[Path, bytes] | None:
        """Prune the next few nodes. Return the paths and digests of inner nodes to fetch, or None while waiting for the
        disk or for peers."""
        if not self._nodes.is_written(0):
            return None
        if not self._keys:
            found = self._nodes.keys_after(self.after, _KEYS_A_STEP)
            self._keys.extend(key for key in found if key > self.after)  # corrupt keys may be out of order
            self.is_done = not self._keys
        while self._keys and self._prune(*node_of(self._keys[0])):
            self.after = self._keys.popleft()
        self._nodes.flush()
        if not self._keys:
            return {}
        return self.look() if self.may_look else None

    def _prune(self, path: Path, digest: bytes) -> bool:
        """Remove a node unless the target tree has it. Returns False if an inner node must be fetched first."""
        if not is_in_tree(path):
            return True
        wanted = self.root
        for depth, child in enumerate(path):
            parent = self._nodes.peek(path[:depth], wanted)
            if not parent and wanted != EMPTY:
                return self.is_complete  # the parent was corrupted after its fetch, so the node stays
            wanted = child_of(parent, child)
        if digest != wanted:
            self._nodes.remove(path, digest)
        return True

    def _look_at(self, path: Path, digest: bytes, lacking: dict[Path, bytes]) -> int:
        return 0 if is_leaf(path) else super()._look_at(path, digest, lacking)
