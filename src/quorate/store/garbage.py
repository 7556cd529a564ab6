"""Incremental garbage collection of store nodes.

A digest covers its path, so a node is garbage if no retained tree has it at that path; no reference counts are needed.
This is checked just before removal, so it is always safe to mark a node as a *suspect*.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from quorate.messages.tree import EMPTY, Path, child_digests
from quorate.store.layout import is_in_tree, is_leaf, node_of
from quorate.store.nodes import Nodes

SUSPECTS_MAX: Final = 1 << 16
"""Maximum number of subtrees queued as possible garbage. An overflow schedules a full sweep."""
_KEYS_A_LOOK: Final = 256


class Garbage:
    """The garbage collector of a store.

    Its candidates are the nodes of dropped trees. A sweep checks every node on disk, which finds the orphans of crashes
    and interrupted transfers.
    """

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._suspects: list[tuple[Path, bytes]] = []
        self._swept: bytes | None = None
        """The last key that the sweep has seen; None: there is no sweep."""
        self._is_sweep_wanted = False

    @property
    def is_collected(self) -> bool:
        """Whether garbage collection is done."""
        return not self._suspects and self._swept is None and not self._is_sweep_wanted

    def suspect(self, path: Path, digest: bytes) -> None:
        """Queue a subtree as possible garbage."""
        if len(self._suspects) >= SUSPECTS_MAX:
            self.sweep()
        elif digest != EMPTY:
            self._suspects.append((path, digest))

    def sweep(self) -> None:
        """Schedule a scan of the whole store."""
        self._is_sweep_wanted = True

    def collect_one(self, roots: Collection[bytes], leaves: Mapping[Path, bytes]) -> None:
        """Delete one garbage candidate, unless it is reachable from *roots* or is in *leaves*. Raises StoreDamaged."""
        if not self._suspects:
            self._sweep_on()
            return
        nodes, (path, digest) = self._nodes, self._suspects.pop()
        if is_in_tree(path):
            kept = {nodes.digest_at(root, path) for root in roots}
            if digest in kept or digest == leaves.get(path):
                return
            if not is_leaf(path):
                self._suspect_children(path, digest, kept)
        nodes.remove(path, digest)

    def _suspect_children(self, path: Path, digest: bytes, kept: Collection[bytes]) -> None:
        needed = {part for other in kept for part in child_digests(self._nodes.inner(path, other))}
        # The node may be gone already, as two dropped trees may share it.
        for child, part in enumerate(child_digests(self._nodes.find(path, digest) or b"")):
            if part not in needed:
                self.suspect((*path, child), part)

    def _sweep_on(self) -> None:
        if self._swept is None:
            self._swept, self._is_sweep_wanted = b"" if self._is_sweep_wanted else None, False
            return
        keys = self._nodes.keys_after(self._swept, _KEYS_A_LOOK)
        self._suspects += map(node_of, keys)
        self._swept = keys[-1] if keys and keys[-1] > self._swept else None  # corrupt keys may be out of order
