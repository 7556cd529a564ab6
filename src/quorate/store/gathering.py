"""Fetches another replica's tree onto disk. Nodes already there are verified instead of fetched.

So a transfer resumes after a crash. The walk is depth first, and keeps only the inner nodes yet to be expanded. Parents
are written first, so a node's presence does not imply its children's.
"""

from __future__ import annotations

from heapq import heappop, heappush
from typing import Final, NamedTuple

from quorate.messages.tree import EMPTY, Path, child_digests
from quorate.store.layout import END, child_of, is_before, is_leaf
from quorate.store.nodes import NODE_COST, Nodes

MISSING_MAX: Final = 2048
"""Number of outstanding nodes at which the search for more pauses."""
COST_A_CALL: Final = 2 << 20


class Whole(NamedTuple):
    """A tree whose nodes before path `place` are all on disk, except those found damaged."""

    place: Path
    root: bytes


class Gathering:
    """One tree transfer in progress. Subtrees shared with the *known* trees are skipped."""

    def __init__(self, nodes: Nodes, root: bytes, known: list[Whole]) -> None:
        self.root: Final = root
        self._nodes = nodes
        self._known = known
        self._missing: dict[Path, bytes] = {}
        self._unseen: list[tuple[Path, bytes]] = []
        """A heap of inner nodes with unscanned children, and their bytes."""
        self._is_begun = False

    @property
    def is_complete(self) -> bool:
        """Whether every node was added or found."""
        return self._is_begun and not self._missing and not self._unseen

    @property
    def may_look(self) -> bool:
        """Whether `look` can scan more nodes."""
        return not self._is_begun or (bool(self._unseen) and len(self._missing) < MISSING_MAX)

    def known(self) -> list[Whole]:
        """Return the partial trees that a later transfer can reuse: this one and the two most complete others."""
        paths = [*self._missing, *(path for path, _ in self._unseen[:1])]
        own = Whole(min(paths, default=END) if self._is_begun else (), self.root)
        return [*sorted(self._known)[-2:], own]

    def look(self) -> dict[Path, bytes]:
        """Scan more nodes. Return the paths and digests of those to fetch."""
        lacking: dict[Path, bytes] = {}
        cost = 0
        if not self._is_begun:
            self._is_begun = True
            if self.root != EMPTY and (Whole(END, self.root) not in self._known or self._nodes.damaged):
                self._look_at((), self.root, lacking)
        while self.may_look and cost < COST_A_CALL:
            cost += self._look_below(*heappop(self._unseen), lacking)
        return lacking

    def add(self, path: Path, digest: bytes, data: bytes) -> None:
        """Store a received node that the caller has verified against *digest*."""
        if self._missing.get(path) == digest:
            del self._missing[path]
            self._nodes.add(path, digest, data)
            if not is_leaf(path):
                heappush(self._unseen, (path, data))

    def _look_below(self, path: Path, data: bytes, lacking: dict[Path, bytes]) -> int:
        others = [(place, self._node_in(root, path)) for place, root in self._known]
        cost = NODE_COST
        for child, digest in enumerate(child_digests(data)):
            below = (*path, child)
            is_known = any(child_of(node, child) == digest and is_before(below, place) for place, node in others)
            if digest != EMPTY and (not is_known or below in self._nodes.damaged):
                cost += self._look_at(below, digest, lacking)
        return cost

    def _look_at(self, path: Path, digest: bytes, lacking: dict[Path, bytes]) -> int:
        data = self._nodes.find(path, digest)
        if data is None:
            lacking[path] = self._missing[path] = digest
        elif not is_leaf(path):
            heappush(self._unseen, (path, data))
        return NODE_COST + len(data or b"")

    def _node_in(self, root: bytes, path: Path) -> bytes:
        """Return an inner node of a known tree. Empty if it or an ancestor is lost, as its subtree may be lost too."""
        if any(path[:length] in self._nodes.lost for length in range(len(path) + 1)):
            return b""
        data = self._nodes.peek((), root)
        for depth, child in enumerate(path, 1):
            data = self._nodes.peek(path[:depth], child_of(data, child))
        return data
