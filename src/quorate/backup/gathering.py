"""Assembles a checkpoint's tree from untrusted nodes that arrive in any order. No I/O.

Each node is verified against the digest in its parent, so a faulty replica can only cause delay. Nodes are emitted in
file order: by path, parents before children.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from heapq import heappop, heappush
from typing import Final, NamedTuple

from quorate.contract.service import Service
from quorate.contract.service import digest_of as digest_of
from quorate.errors import BackupRefused
from quorate.messages.protocol import BACKUP_PATHS_MAX
from quorate.messages.tree import EMPTY, NodeKind, Path, child_digests, kind_of_node

AHEAD_BYTES: Final = 32 << 20
"""Limit on buffered out-of-order nodes. Above it, only requests that unblock the output are made."""


class Node(NamedTuple):
    """A verified tree node."""

    path: Path
    kind: NodeKind
    data: bytes


class Gathering:
    """Tracks which nodes of a tree are missing, requested and received. *earlier* returns the inner nodes of
    an earlier tree, or no bytes: subtrees that it has too are left out."""

    def __init__(self, service_digest: bytes, earlier: Callable[[Path], bytes] = lambda path: b"") -> None:
        self._earlier = earlier
        self._wanted: list[Path] = []
        self._vouched: dict[Path, bytes] = {}
        """The expected digest of each missing node."""
        self._order: list[Path] = []
        """Min-heap of the paths not yet emitted."""
        self._here: dict[Path, Node] = {}
        self._waiting_bytes = 0
        self._want((), service_digest)

    @property
    def is_complete(self) -> bool:
        """Whether all tree nodes have arrived."""
        return not self._vouched

    def take(self, count: int) -> tuple[Path, ...]:
        """Return up to *count* paths to request next. Empty if there is nothing to request now."""
        is_far_ahead = self._waiting_bytes > AHEAD_BYTES
        if is_far_ahead and self._wanted and self._wanted[0] != self._order[0]:
            return ()
        taken: list[Path] = []
        while self._wanted and len(taken) < count:
            path = heappop(self._wanted)
            if path in self._vouched:
                taken.append(path)
        return tuple(taken)

    def give_back(self, paths: Sequence[Path]) -> None:
        """Requeue those of *paths* that are still missing."""
        for path in paths:
            if path in self._vouched:
                heappush(self._wanted, path)

    def put(self, path: Path, data: bytes) -> bool:
        """Verify and store a received node. Returns False if its digest is wrong. Duplicates are ignored."""
        digest = self._vouched.get(path)
        if digest is None:
            return True
        kind = kind_of_node(path, data, digest)
        if kind is None:
            return False
        del self._vouched[path]
        self._here[path] = Node(path, kind, data)
        self._waiting_bytes += len(data)
        if kind is NodeKind.INNER:
            known = dict(enumerate(child_digests(self._earlier(path))))
            for child, part in enumerate(child_digests(data)):
                if part != known.get(child):
                    self._want((*path, child), part)
        return True

    def come_out(self) -> Iterator[Node]:
        """Yield and remove the received nodes that are next in file order."""
        while self._order and self._order[0] in self._here:
            node = self._here.pop(heappop(self._order))
            self._waiting_bytes -= len(node.data)
            yield node

    def _want(self, path: Path, digest: bytes) -> None:
        if digest != EMPTY:
            self._vouched[path] = digest
            heappush(self._wanted, path)
            heappush(self._order, path)


def nodes_of(service: Service, sequence_number: int, service_digest: bytes) -> Iterator[Node]:
    """The nodes of a checkpoint that a service holds. Raises BackupRefused if they do not make this digest."""
    gathering = Gathering(service_digest)
    while paths := gathering.take(BACKUP_PATHS_MAX):
        for path in paths:
            if not gathering.put(path, service.fetch(sequence_number, path) or b""):
                raise BackupRefused("its state is not the one that was signed")
        yield from gathering.come_out()
