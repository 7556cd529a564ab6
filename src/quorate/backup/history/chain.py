"""Merges a full backup with the changes of the increments after it (BACKUP-6).

All files are in path order and are read as streams, so no state is held in memory. Nothing is executed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from heapq import merge
from itertools import groupby, repeat, zip_longest
from typing import Final

from quorate.backup.file import WRONG_CHECKSUM, BackupReader, matches_checksum
from quorate.backup.gathering import Node
from quorate.backup.history.changes import Change, Form, applied, children_of
from quorate.backup.history.increment import changes_in
from quorate.backup.history.parts import Part, open_part
from quorate.errors import BackupRefused
from quorate.messages.tree import EMPTY, NodeKind, Path, kind_of_node

_Expected = dict[Path, dict[int, tuple[bytes, bytes]]]
"""By path and by the index of a file: the node's digests before and after that file."""


@contextmanager
def open_chain(span: Sequence[Part]) -> Iterator[Chain]:
    """Open the state at the end of *span*, whose last file must have one, for a single pass."""
    parts = span[max(at for at, part in enumerate(span) if part.is_full) :]
    with open_part(parts[0].path) as base:
        yield Chain(base, parts)


class Chain:
    """A full backup and its increments. Raises BackupRefused if a file is damaged."""

    def __init__(self, base: BackupReader, parts: Sequence[Part]) -> None:
        self._base: Final = base
        self._parts: Final = parts
        streams = (zip(repeat(at), changes_in(part.path, part.changes_at)) for at, part in enumerate(parts) if at)
        groups = groupby(merge(*streams, key=_path_of), _path_of)
        self._groups: Final = ((path, list(group)) for path, group in groups)
        self._next = next(self._groups, None)

    def node(self, path: Path, *, with_leaves: bool = True) -> Node:
        """Return the last version of a node, unverified. Paths must ascend. It is stale unless its parent names it."""
        while self._next is not None and self._next[0] < path:
            self._next = next(self._groups, None)
        changes = [change for _, change in self._next[1]] if self._next is not None and self._next[0] == path else []
        if not with_leaves and changes and changes[-1].form is not Form.CHILDREN:
            return Node(path, NodeKind.LEAF, b"")
        return applied(Node(path, *self._base.seek_node(path, with_leaves)), changes)

    def nodes(self, *, with_leaves: bool = True) -> Iterator[Node]:
        """Yield the verified nodes of the last state, in path order."""
        last = self._parts[-1]
        unread: list[tuple[Path, bytes]] = [] if last.root == EMPTY else [((), last.root)]
        while unread:
            path, digest = unread.pop()
            node = self.node(path, with_leaves=with_leaves)
            if with_leaves or node.kind is NodeKind.INNER:
                if kind_of_node(path, node.data, digest) is not node.kind:
                    if matches_checksum(self._parts[0].path):
                        raise BackupRefused(not_signed(last))
                    raise self._base.refused(WRONG_CHECKSUM)
                yield node
                unread += reversed([((*path, at), one) for at, one in enumerate(children_of(node)) if one != EMPTY])

    def check(self, first: int, take: Callable[[int, Node], None]) -> int:
        """Check the state at the end of each file from the index *first* on, given that the one before is right.
        *take* gets each index and changed node. Returns the index of the first wrong file, or the number of files.

        One pass is enough: a file must change exactly the nodes whose digests have changed, up to its root."""
        parts, end = self._parts, len(self._parts)
        roots = {at: (parts[at - 1].root, parts[at].root) for at in range(first, end) if parts[at].root != EMPTY}
        expected: _Expected = {(): roots}
        while self._next is not None:
            (path, group), self._next = self._next, next(self._groups, None)
            digests = expected.pop(path, {})
            if later := [(at, change) for at, change in group if first <= at < end]:
                node = Node(path, *self._base.seek_node(path, True))
                node = applied(node, (change for at, change in group if at < first))
            for at, change in later:
                before, node = node, applied(node, [change])
                old, new = digests.pop(at, (EMPTY, EMPTY))
                if new == EMPTY or kind_of_node(path, node.data, new) is not node.kind:
                    end = at
                    break
                take(at, node)
                pairs = zip_longest(children_of(before) if old != EMPTY else (), children_of(node), fillvalue=EMPTY)
                for child, pair in enumerate(pairs):
                    if pair[1] not in (pair[0], EMPTY):
                        expected.setdefault((*path, child), {})[at] = pair
            end = min([end, *digests])
        return min([end, *(at for digests in expected.values() for at in digests)])


def not_signed(part: Part) -> str:
    """Say that the merged state at the end of a file is wrong."""
    return f"{part.path}: with the files before it, it does not make the state that the replicas signed"


def _path_of(entry: tuple[int, Change]) -> Path:
    return entry[1].path
