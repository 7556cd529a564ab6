"""Find the leaves of a service's state that changed since they were written last, and their contents."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Protocol

from quorate.contract.hooks import hooks_of
from quorate.core.ports import Service
from quorate.errors import require
from quorate.messages.rows import Change, RowChanges
from quorate.messages.tree import EMPTY, NodeKind, Path, child_digests, kind_of_node

Leaves = dict[Path, bytes]


class ChangedLeaves(Protocol):
    """Finds the leaves that changed."""

    def begin(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Set the baseline for finding changes: a checkpoint with these *leaves* that is already on disk."""

    def search(self, sequence_number: int, root: bytes) -> Iterator[None]:
        """Find the leaves that changed up to the checkpoint with digest *root*, yielding after each node."""

    def take(self) -> Mapping[Path, Change]:
        """Return and clear the changed leaves. The caller must write them."""


def changed_leaves_of(service: Service) -> ChangedLeaves:
    """Return a change tracker for *service*.

    It uses the `record_changes` hook if there is one, as in `quorate.state.Table` and `Forest`, which record the
    changed rows while hashing. Otherwise it searches the tree.
    """
    record = hooks_of(service).record_changes
    return SearchedLeaves(service) if record is None else RecordedLeaves(record)


class RecordedLeaves:
    """Change tracker for a service with a `record_changes` hook."""

    def __init__(self, record: Callable[[Leaves], None]) -> None:
        self._changed = RowChanges()
        record(self._changed)

    def begin(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Discard the changes up to this checkpoint, which is already on disk."""
        self._changed.clear()

    def search(self, sequence_number: int, root: bytes) -> Iterator[None]:
        """Do nothing: no search is needed."""
        return iter(())

    def take(self) -> Mapping[Path, Change]:
        """Return and clear the changed leaves."""
        taken = dict(self._changed)
        self._changed.clear()
        return taken


class LeafSizes:
    """Counts the stored bytes of a service whose checkpoints are not written. It needs the `record_changes` hook."""

    def __init__(self, service: Service) -> None:
        self._changed = RowChanges()
        self._sizes: dict[Path, int] = {}
        self._total = 0
        if (record := hooks_of(service).record_changes) is not None:
            record(self._changed)

    def live_bytes(self) -> int:
        """The size of the newest checkpoint's leaves. Call it often: the changed leaves are kept until then."""
        for path, change in self._changed.items():
            size = change[1] if isinstance(change, tuple) else len(change)
            self._total += size - self._sizes.pop(path, 0)
            if size:
                self._sizes[path] = size
        self._changed.clear()
        return self._total


class SearchedLeaves:
    """Finds changed leaves by comparing digests with the last written tree, in time proportional to the changes."""

    def __init__(self, service: Service) -> None:
        self._fetch = service.fetch
        self._nodes: dict[Path, bytes] = {}
        """The inner nodes of the version that was written last."""
        self._changed: Leaves = {}

    def begin(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Cache the inner nodes of the baseline checkpoint."""
        unread: list[Path] = [()] if leaves and () not in leaves else []
        while unread:
            path = unread.pop()
            self._nodes[path] = data = self._fetch(sequence_number, path) or b""
            children = [(*path, child) for child, digest in enumerate(child_digests(data)) if digest != EMPTY]
            unread += [child for child in children if child not in leaves]

    def search(self, sequence_number: int, root: bytes) -> Iterator[None]:
        """Walk the subtrees whose digests changed, yielding after each node."""
        unread: list[tuple[Path, bytes]] = [((), root)]
        while unread:
            path, digest = unread.pop()
            if digest == EMPTY:
                self._remove(path)
            else:
                unread += self._compare(sequence_number, path, digest)
            yield

    def take(self) -> Leaves:
        """Return and clear the changed leaves."""
        changed, self._changed = self._changed, {}
        return changed

    def _compare(self, sequence_number: int, path: Path, digest: bytes) -> list[tuple[Path, bytes]]:
        """Compare a node with its last written version. Record a leaf as changed; for an inner node, return the paths
        and digests of its changed children."""
        data = self._fetch(sequence_number, path) or b""
        kind = kind_of_node(path, data, digest)
        require(kind is not None, f"the node {path} of the state in memory has its digest")
        if kind is NodeKind.LEAF:
            self._changed[path] = data
            return []
        present = child_digests(data)
        before = child_digests(self._nodes.get(path, b"")) or [EMPTY] * len(present)
        require(len(before) == len(present), f"the node {path} has as many children as before")
        self._nodes[path] = data
        return [((*path, child), part) for child, part in enumerate(present) if part != before[child]]

    def _remove(self, path: Path) -> None:
        """Note that the leaves below this node are gone."""
        node = self._nodes.pop(path, None)
        if node is None:
            self._changed[path] = b""
            return
        for child, part in enumerate(child_digests(node)):
            if part != EMPTY:
                self._remove((*path, child))
